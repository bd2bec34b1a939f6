// Command module packs the last commit of this repository as a Go module, so that other modules can
// import its packages. It writes two things into a folder:
//
//	proxy/                   a folder for GOPROXY=file://..., with this module alone
//	etcd.alt-VERSION.tar.gz  the same, to copy elsewhere
//
// VERSION is the pseudo-version of the commit: its time and a prefix of its hash.
package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/mod/module"
	"golang.org/x/mod/zip"
)

const path = "etcd.alt"

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: module FOLDER")
		os.Exit(2)
	}
	if err := run(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "module:", err)
		os.Exit(1)
	}
}

func run(folder string) error {
	root, err := git("rev-parse", "--show-toplevel")
	if err != nil {
		return err
	}
	root = strings.TrimSpace(root)
	commit, err := git("log", "-1", "--format=%ct %H")
	if err != nil {
		return err
	}
	seconds, hash, _ := strings.Cut(strings.TrimSpace(commit), " ")
	unix, err := strconv.ParseInt(seconds, 10, 64)
	if err != nil {
		return err
	}
	at := time.Unix(unix, 0).UTC()
	version := module.Version{Path: path, Version: module.PseudoVersion("v0", "", at, hash[:12])}
	files, err := contents(root, hash, version, at)
	if err != nil {
		return err
	}
	proxy := filepath.Join(folder, "proxy")
	if err := os.RemoveAll(proxy); err != nil { // it may hold an older version
		return err
	}
	if err := os.MkdirAll(filepath.Join(proxy, path, "@v"), 0o755); err != nil {
		return err
	}
	for _, f := range files {
		if err := os.WriteFile(filepath.Join(proxy, filepath.FromSlash(f.name)), f.data, 0o644); err != nil {
			return err
		}
	}
	packed := filepath.Join(folder, path+"-"+version.Version+".tar.gz")
	if err := pack(packed, files, at); err != nil {
		return err
	}
	fmt.Printf("%s %s\n%s\n%s\n", path, version.Version, proxy, packed)
	return nil
}

func git(args ...string) (string, error) {
	out, err := exec.Command("git", args...).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("git %s: %s", args[0], bytes.TrimSpace(exit.Stderr))
	}
	return string(out), err
}

type file struct {
	name string
	data []byte
}

// contents returns the files of a module proxy that has one version of the module.
func contents(root, commit string, version module.Version, at time.Time) ([]file, error) {
	mod, err := git("-C", root, "show", commit+":go.mod")
	if err != nil {
		return nil, err
	}
	source, err := archive(root, commit, version)
	if err != nil {
		return nil, err
	}
	info, err := json.Marshal(struct {
		Version string
		Time    time.Time
	}{version.Version, at})
	if err != nil {
		return nil, err
	}
	prefix := path + "/@v/" + version.Version
	return []file{
		{path + "/@latest", info},
		{path + "/@v/list", nil}, // empty, because pseudo-versions are not listed
		{prefix + ".info", info},
		{prefix + ".mod", []byte(mod)},
		{prefix + ".zip", source},
	}, nil
}

// archive returns the zip file of a module, without the modules in its subfolders.
func archive(root, commit string, version module.Version) ([]byte, error) {
	tree, err := os.MkdirTemp("", "module")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(tree)
	packed := filepath.Join(tree, "tree.tar")
	if _, err := git("-C", root, "archive", "--output="+packed, commit); err != nil {
		return nil, err
	}
	source := filepath.Join(tree, "source")
	if err := os.Mkdir(source, 0o755); err != nil {
		return nil, err
	}
	if out, err := exec.Command("tar", "-xf", packed, "-C", source).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("tar: %w: %s", err, out)
	}
	var zipped bytes.Buffer
	err = zip.CreateFromDir(&zipped, version, source)
	return zipped.Bytes(), err
}

// pack writes a reproducible tar.gz of the files, with at as their modification time.
func pack(name string, files []file, at time.Time) error {
	var out bytes.Buffer
	compressed := gzip.NewWriter(&out)
	w := tar.NewWriter(compressed)
	for _, f := range files {
		if err := w.WriteHeader(&tar.Header{Name: "proxy/" + f.name, Mode: 0o644, Size: int64(len(f.data)), ModTime: at}); err != nil {
			return err
		}
		if _, err := w.Write(f.data); err != nil {
			return err
		}
	}
	if err := errors.Join(w.Close(), compressed.Close()); err != nil {
		return err
	}
	return os.WriteFile(name, out.Bytes(), 0o644)
}
