// Package ctl runs the scripts in testdata: etcdctl and etcdutl as a user calls them, against a
// member of this program, and beside Debian's etcdctl and etcd 3.4 if those are installed.
package ctl

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"go.uber.org/zap"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/server"
)

// build builds the tools into a directory, without the race detector, because the scripts start
// them very often.
func build(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	cmd := exec.Command("go", "build", "-ldflags=-w", "-o", dir, "etcd.alt/cmd/etcdctl", "etcd.alt/cmd/etcdutl", "etcd.alt/cmd/etcd")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build the tools: %v\n%s", err, out)
	}
	return dir
}

func TestScripts(t *testing.T) {
	tools := build(t)
	peerTool, noTool := exec.LookPath("etcdctl")
	_, noPeer := exec.LookPath("etcd")
	testscript.Run(t, testscript.Params{
		Dir:                 "testdata",
		RequireExplicitExec: true,
		RequireUniqueNames:  true,
		Setup: func(env *testscript.Env) error {
			env.Setenv("PATH", tools+string(os.PathListSeparator)+env.Getenv("PATH"))
			env.Setenv("ETCD", filepath.Join(tools, "etcd"))
			env.Setenv("PEER_ETCDCTL", peerTool)
			env.Setenv("ETCDCTL_API", "3") // Debian's needs it, this one ignores it
			// The defaults are too short for a busy machine. Scripts with timeouts of their own replace them.
			env.Setenv("ETCDCTL_DIAL_TIMEOUT", "1m")
			env.Setenv("ETCDCTL_COMMAND_TIMEOUT", "1m")
			return nil
		},
		Condition: func(cond string) (bool, error) {
			if cond != "debian" {
				return false, fmt.Errorf("unknown condition %q", cond)
			}
			return noTool == nil && noPeer == nil, nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"member":   startMember,
			"peer":     startPeer,
			"raise":    raiseAlarm,
			"secure":   startSecureDoor,
			"exits":    exits,
			"same":     same,
			"hash":     sameHash,
			"output":   output,
			"id":       memberID,
			"lease":    grantLease,
			"eventual": eventually,
			"token":    logIn,
			"complete": complete,
		},
	})
}

// startMember starts a member and sets ENDPOINT to its address. "member everywhere" also serves
// on unix sockets, SOCKET and SECURE_SOCKET, and over TLS at SECURE, with a generated
// certificate, CERTIFICATE.
func startMember(ts *testscript.TestScript, _ bool, args []string) {
	everywhere := len(args) == 1 && args[0] == "everywhere"
	var m *server.Member
	var err error
	for range 5 { // another process may take the port in between
		address := freeAddress(ts)
		at := []url.URL{{Scheme: "http", Host: address}}
		c := server.Default()
		c.DataDir = filepath.Join(ts.Getenv("WORK"), "member")
		c.ListenClientURLs, c.AdvertiseClientURLs = at, at
		c.ListenPeerURLs = []url.URL{{Scheme: "http", Host: freeAddress(ts)}}
		c.UnsafeNoFsync = true
		c.BcryptCost = 4
		if everywhere {
			c.ListenClientURLs = append(c.ListenClientURLs, elsewhere(ts, c.DataDir)...)
			c.ClientAutoTLS = true
		}
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		m, err = server.Start(ctx, c, zap.NewNop())
		cancel()
		if err == nil {
			ts.Setenv("ENDPOINT", address)
			break
		}
		if !strings.Contains(err.Error(), "address already in use") {
			break
		}
	}
	ts.Check(err)
	ts.Defer(func() {
		if err := m.Close(); err != nil {
			ts.Logf("the member closed with %v", err)
		}
	})
}

// elsewhere returns the additional URLs of a member.
func elsewhere(ts *testscript.TestScript, data string) []url.URL {
	socket, secure, address := filepath.Join(ts.Getenv("WORK"), "socket"), filepath.Join(ts.Getenv("WORK"), "secure"), freeAddress(ts)
	ts.Setenv("SOCKET", socket)
	ts.Setenv("SECURE_SOCKET", secure)
	ts.Setenv("SECURE", address)
	ts.Setenv("CERTIFICATE", filepath.Join(data, "fixtures", "client", "cert.pem"))
	return []url.URL{{Scheme: "unix", Path: socket}, {Scheme: "unixs", Path: secure}, {Scheme: "https", Host: address}}
}

// exits runs a program and checks its exit status: exits 128 etcdctl get.
func exits(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: exits status program [args...]")
	}
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	got := 0
	if err := ts.Exec(args[1], args[2:]...); err != nil {
		var exit *exec.ExitError
		if !errors.As(err, &exit) {
			ts.Fatalf("%v", err)
		}
		got = exit.ExitCode()
	}
	if got != want {
		ts.Fatalf("status %d, want %d", got, want)
	}
}

// same runs a command with both versions of etcdctl. Output and status must be equal.
func same(ts *testscript.TestScript, neg bool, args []string) {
	run := func(program string) (string, int) {
		status := 0
		if err := ts.Exec(program, append([]string{"--endpoints", ts.Getenv("ENDPOINT")}, args...)...); err != nil {
			var exit *exec.ExitError
			if !errors.As(err, &exit) {
				ts.Fatalf("%v", err)
			}
			status = exit.ExitCode()
		}
		return ts.ReadFile("stdout"), status
	}
	theirs, theirStatus := run(ts.Getenv("PEER_ETCDCTL"))
	ours, ourStatus := run("etcdctl")
	if ours != theirs || ourStatus != theirStatus {
		ts.Fatalf("status %d and output\n%s\nDebian's etcdctl has status %d and output\n%s", ourStatus, ours, theirStatus, theirs)
	}
}

// sameHash fails if two endpoints have different keys: hash ENDPOINT ENDPOINT.
func sameHash(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: hash endpoint endpoint")
	}
	var hashes []string
	for _, endpoint := range args {
		ts.Check(ts.Exec("etcdctl", "--endpoints", endpoint, "endpoint", "hashkv"))
		hashes = append(hashes, strings.Split(ts.ReadFile("stdout"), ", ")[1])
	}
	if hashes[0] != hashes[1] {
		ts.Fatalf("%s and %s have the hashes %s", args[0], args[1], hashes)
	}
}

// output compares the whole of stdout with a regular expression.
func output(ts *testscript.TestScript, neg bool, args []string) {
	if len(args) != 1 {
		ts.Fatalf("usage: output pattern")
	}
	got := ts.ReadFile("stdout")
	if regexp.MustCompile(`^(?:`+args[0]+`)\n$`).MatchString(got) == neg {
		ts.Fatalf("stdout is %q", got)
	}
}

// memberID sets a variable to the ID of the member with a name: id VARIABLE name.
func memberID(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: id VARIABLE name")
	}
	ts.Check(ts.Exec("etcdctl", "member", "list"))
	list := ts.ReadFile("stdout")
	m := regexp.MustCompile(`(?m)^([0-9a-f]+), started, ` + args[1] + `,`).FindStringSubmatch(list)
	if m == nil {
		ts.Fatalf("no member %s in\n%s", args[1], list)
	}
	ts.Setenv(args[0], m[1])
}

// grantLease sets a variable to the ID of a new lease: lease VARIABLE ttl.
func grantLease(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: lease VARIABLE ttl")
	}
	grant := []string{"lease", "grant", args[1]}
	if ts.Getenv("ETCDCTL_ENDPOINTS") == "" {
		grant = append(grant, "--endpoints", ts.Getenv("ENDPOINT"))
	}
	ts.Check(ts.Exec("etcdctl", grant...))
	out := ts.ReadFile("stdout")
	m := regexp.MustCompile(`^lease ([0-9a-f]{16}) granted with TTL\(` + args[1] + `s\)\n$`).FindStringSubmatch(out)
	if m == nil {
		ts.Fatalf("stdout is %q", out)
	}
	ts.Setenv(args[0], m[1])
}

// logIn sets a variable to a token of a user: token VARIABLE user password.
func logIn(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 3 {
		ts.Fatalf("usage: token VARIABLE user password")
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	res := &etcdserverpb.AuthenticateResponse{}
	ts.Check(invoke(ctx, ts.Getenv("ENDPOINT"), "/etcdserverpb.Auth/Authenticate", &etcdserverpb.AuthenticateRequest{Name: args[1], Password: args[2]}, res))
	ts.Setenv(args[0], res.Token)
}

// complete runs etcdctl for a shell that completes a command: complete get app/. A shell waits for a second and then
// offers nothing, so a run that takes longer is repeated.
func complete(ts *testscript.TestScript, neg bool, args []string) {
	if neg {
		ts.Fatalf("usage: complete words...")
	}
	for end := time.Now().Add(patience); ; {
		began := time.Now()
		ts.Check(ts.Exec("etcdctl", append([]string{"__complete"}, args...)...))
		if time.Since(began) < time.Second || time.Now().After(end) {
			return
		}
	}
}

// patience is how long anything may take. It needs a small part of it, unless the machine is very busy.
const patience = 2 * time.Minute

// eventually runs a program until it succeeds.
func eventually(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) == 0 {
		ts.Fatalf("usage: eventual program [args...]")
	}
	var err error
	for end := time.Now().Add(patience); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		if err = ts.Exec(args[0], args[1:]...); err == nil {
			return
		}
	}
	ts.Fatalf("%s: %v", strings.Join(args, " "), err)
}
