package packages

import (
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// script runs a script of the package etcd-server on a folder in place of /var/lib/etcd, and returns its output. Programs that would
// change this machine only print their names and arguments. replaced has shell commands for other programs.
func script(t *testing.T, name, folder string, replaced map[string]string, args ...string) string {
	t.Helper()
	text, err := os.ReadFile("../../packaging/debian/" + name)
	require.NoError(t, err)
	bin := t.TempDir()
	programs := map[string]string{}
	for _, program := range []string{"adduser", "deb-systemd-helper", "deb-systemd-invoke", "dpkg-maintscript-helper", "install", "systemctl", "update-rc.d"} {
		programs[program] = `echo ` + program + ` "$@"`
	}
	maps.Copy(programs, replaced)
	for program, commands := range programs {
		require.NoError(t, os.WriteFile(filepath.Join(bin, program), []byte("#!/bin/sh\n"+commands+"\n"), 0o755))
	}
	file := filepath.Join(bin, "script")
	require.NoError(t, os.WriteFile(file, []byte(strings.ReplaceAll(string(text), "/var/lib/etcd", folder)), 0o600))
	cmd := exec.Command("sh", append([]string{file}, args...)...)
	cmd.Env = []string{"PATH=" + bin + ":/usr/bin:/bin"}
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s %v:\n%s", name, args, out)
	return string(out)
}

func TestPostinst_TakesAnEmptyDisk(t *testing.T) {
	folder := filepath.Join(t.TempDir(), "data")
	taken := "install -d -o etcd -g etcd -m 0700 " + folder + "\n"
	require.Contains(t, script(t, "postinst", folder, nil, "configure", ""), taken)
	require.NoError(t, os.MkdirAll(folder+"/lost+found", 0o755))
	require.Contains(t, script(t, "postinst", folder, nil, "configure", ""), taken)
	require.NoError(t, os.Mkdir(folder+"/member", 0o755))
	require.NotContains(t, script(t, "postinst", folder, nil, "configure", ""), taken)
}

func TestPostrm_DeletesOwnDataAlone(t *testing.T) {
	of := func(uid string) map[string]string { return map[string]string{"stat": "echo " + uid} }
	folder := filepath.Join(t.TempDir(), "data")
	require.NoError(t, os.MkdirAll(folder+"/member", 0o755))

	script(t, "postrm", folder, of("0"), "purge") // kubeadm's
	require.DirExists(t, folder+"/member")
	require.Contains(t, script(t, "postrm", folder, of("107"), "remove"), "The data in "+folder+" stays.")
	require.DirExists(t, folder+"/member")

	mounted := of("107")
	mounted["rm"] = "exit 1"
	require.Contains(t, script(t, "postrm", folder, mounted, "purge"), "mount point")
	script(t, "postrm", folder, of("107"), "purge")
	require.NoDirExists(t, folder)
	script(t, "postrm", folder, nil, "purge")
}
