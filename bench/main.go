package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"
)

// options has the command line, and values that follow from it.
type options struct {
	ourBinary, peerBinary string
	scratch               string // the directory for the servers' data
	report                string // path of the JSON
	quick, budget         bool
	part                  string // the only part to measure
	plot                  string // path of the SVG
	samples, keys         int
	minutes               int // of the steady load

	patience time.Duration // total time to wait for a quiet machine

	goal   time.Duration // server CPU time that a sample must reach
	settle time.Duration // pause between a load and the measurement of memory
	kills  int
}

func main() {
	collectSeldom()
	o, err := parse(os.Args[1:])
	if err != nil {
		if errors.Is(err, flag.ErrHelp) {
			return
		}
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	ok, err := run(ctx, o)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
	}
	if err != nil || !ok {
		os.Exit(1)
	}
}

func parse(args []string) (options, error) {
	var o options
	f := flag.NewFlagSet("bench", flag.ContinueOnError)
	f.StringVar(&o.ourBinary, "etcd", "bin/etcd", "our member")
	f.StringVar(&o.peerBinary, "peer", "", "the etcd to compare with")
	f.StringVar(&o.scratch, "dir", "bench/out", "where the servers' data lies while they run; its disk is what puts wait for")
	f.StringVar(&o.report, "json", "bench/out/bench.json", "where everything measured is written to")
	f.BoolVar(&o.quick, "quick", false, "small samples: shows that it works, and nothing to quote")
	f.BoolVar(&o.budget, "budget", false, "hold the results against the budget, and exit 1 when a line is missed")
	f.StringVar(&o.part, "part", "", "measure one part only: one-key, auth, login, watch, lease, kube, cluster, wiped, backup, many-keys, kube-tls, kube-jwt, curves or steady; all but the last four if empty")
	f.StringVar(&o.plot, "plot", "", "the SVG file for the curves of CPU time; without it only -part curves measures them")
	f.IntVar(&o.samples, "samples", 0, "samples of each row (3; 1 with -quick)")
	f.IntVar(&o.keys, "keys", 0, "keys of the rows over many keys (100000; 5000 with -quick)")
	f.IntVar(&o.minutes, "minutes", 60, "duration of -part steady")
	f.DurationVar(&o.patience, "patience", 5*time.Minute, "how long to wait, over the whole run, for other processes to leave the machine alone")
	if err := f.Parse(args); err != nil {
		return o, err
	}
	samples, keys := 3, 100_000
	o.goal, o.settle, o.kills = 2*time.Second, 30*time.Second, 5
	if o.quick {
		samples, keys = 1, 5_000
		o.goal, o.settle, o.kills = 100*time.Millisecond, time.Second, 2
	}
	if o.samples <= 0 {
		o.samples = samples
	}
	if o.keys <= 0 {
		o.keys = keys
	}
	o.keys = max(o.keys, 1000)
	return o, nil
}

// scaled returns n, or a twentieth of n (at least 1) in a quick run.
func (o options) scaled(n int) int {
	if o.quick {
		return max(1, n/20)
	}
	return n
}

// run measures the selected parts and prints the report. ok is false if the budget was requested and missed.
func run(ctx context.Context, o options) (ok bool, err error) {
	b, err := newSuite(ctx, o)
	if err != nil {
		return false, err
	}
	defer os.RemoveAll(b.dir)
	r := report{
		Date: time.Now().UTC().Format(time.DateOnly), Machine: machine(), Peer: b.peer.Name, Commit: version(o.ourBinary, "Git SHA:"),
		Quick: o.quick, Samples: o.samples, Keys: o.keys,
	}
	fmt.Fprintf(b.progress, "%s; %s\n", r.Machine, loadAverage())
	for _, part := range []struct {
		name    string
		measure func(context.Context) (results, error)
	}{{"one-key", b.oneKey}, {"auth", b.users}, {"login", b.logins}, {"watch", b.watches}, {"lease", b.leases}, {"kube", b.kube}, {"cluster", b.clusters}, {"wiped", b.wiped}, {"backup", b.backups}, {"many-keys", b.manyKeys}, {"kube-tls", b.kubeTLS}, {"kube-jwt", b.kubeJWT}, {"curves", b.curves}, {"steady", b.steady}} {
		extra := strings.HasPrefix(part.name, "kube-") || part.name == "steady" || part.name == "curves" && o.plot == ""
		if o.part != "" && o.part != part.name || o.part == "" && extra {
			continue
		}
		got, err := part.measure(ctx)
		if err != nil {
			return false, err
		}
		r.Rows, r.Figures = append(r.Rows, got.Rows...), append(r.Figures, got.Figures...)
		r.Curves = append(r.Curves, got.Curves...)
	}
	lines, ok := judge(b.limits(), r.results)
	if o.budget {
		r.Budget = lines
	}
	r.write(os.Stdout)
	if o.plot != "" && len(r.Curves) > 0 {
		err = os.WriteFile(o.plot, plot(r.Curves), 0o644)
	}
	return ok || !o.budget, errors.Join(err, r.save(o.report))
}

// newSuite creates the directory of the run and builds the echo server's binary.
func newSuite(ctx context.Context, o options) (*suite, error) {
	if _, err := os.Stat(o.ourBinary); err != nil {
		return nil, fmt.Errorf("our member: %w (make build makes it)", err)
	}
	if err := os.MkdirAll(o.scratch, 0o755); err != nil {
		return nil, err
	}
	var fs syscall.Statfs_t
	const tmpfs = 0x01021994
	if err := syscall.Statfs(o.scratch, &fs); err == nil && fs.Type == tmpfs {
		return nil, fmt.Errorf("%s lies in memory, where a sync costs nothing: name another -dir", o.scratch)
	}
	dir, err := os.MkdirTemp(o.scratch, "run-")
	if err != nil {
		return nil, err
	}
	b := &suite{options: o, meter: meter{turns: o.samples, goal: o.goal, patience: o.patience, progress: os.Stderr}, dir: dir}
	echo := filepath.Join(dir, "echo")
	build := exec.CommandContext(ctx, "go", "build", "-o", echo, "etcd.alt/bench/echo")
	build.Stderr = os.Stderr
	if err := build.Run(); err != nil {
		os.RemoveAll(dir)
		return nil, fmt.Errorf("building the echo: %w", err)
	}
	b.ours = etcdKind(ourName, o.ourBinary)
	b.echo, b.twin = echoKind(echoName, echo), echoKind(twinName, echo)
	b.peer = kind{Name: "etcd"}
	if o.peerBinary != "" {
		b.peer = etcdKind("etcd "+version(o.peerBinary, "etcd Version:"), o.peerBinary)
	}
	return b, nil
}

// version returns the text after a label in the output of a binary's --version.
func version(binary, label string) string {
	out, err := exec.Command(binary, "--version").Output()
	if err != nil {
		return "(unknown)"
	}
	_, rest, _ := strings.Cut(string(out), label)
	line, _, _ := strings.Cut(rest, "\n")
	return strings.TrimSpace(line)
}

// machine describes the machine in a line.
func machine() string {
	model := "unknown CPU"
	if b, err := os.ReadFile("/proc/cpuinfo"); err == nil {
		_, rest, _ := strings.Cut(string(b), "model name")
		line, _, _ := strings.Cut(rest, "\n")
		model = strings.TrimLeft(line, "\t :")
	}
	var u syscall.Utsname
	release := ""
	if syscall.Uname(&u) == nil {
		for _, c := range u.Release {
			if c == 0 {
				break
			}
			release += string(rune(c))
		}
	}
	return fmt.Sprintf("%d cores of %s, Linux %s, %s", runtime.NumCPU(), model, release, runtime.Version())
}

func loadAverage() string {
	b, _ := os.ReadFile("/proc/loadavg")
	return "load average " + strings.Join(strings.Fields(string(b))[:3], " ")
}

// report has the results and the conditions of the run.
type report struct {
	Date    string `json:"date"`
	Machine string `json:"machine"`
	Peer    string `json:"peer"`
	Commit  string `json:"commit"`
	Quick   bool   `json:"quick"`
	Samples int    `json:"samples"`
	Keys    int    `json:"keys"`
	results
	Budget []line `json:"budget,omitempty"`
}

func (r report) write(w *os.File) {
	fmt.Fprintf(w, "\n%s, commit %s beside %s; %s\n", r.Date, r.Commit, r.Peer, r.Machine)
	fmt.Fprintf(w, "Medians of %d (lowest..highest). \"ours: CPU x\" is our CPU for each request over theirs; \"others\" is the most of the\nmachine that other processes took in a sample.\n\n", r.Samples)
	r.results.write(w)
	if noise, err := ratio(r.find(getSerializable, twinName), r.find(getSerializable, echoName), sample.perRequest); err == nil {
		fmt.Fprintf(w, "\nNoise: the CPU of two identical echoes differs by a factor of %s.\n", ranged(noise, 1, "%.2f"))
	}
	if r.Budget != nil {
		fmt.Fprintln(w)
		writeBudget(w, r.Budget)
	}
	if r.Quick {
		fmt.Fprintln(w, "\nA quick run: its figures are not to be quoted.")
	}
}

func (r report) save(path string) error {
	b, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return os.WriteFile(path, append(b, '\n'), 0o644)
}
