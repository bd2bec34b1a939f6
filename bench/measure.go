package main

import (
	"context"
	"fmt"
	"io"
	"runtime"
	"strings"
	"time"
)

// load describes the requests of one row of the table.
type load struct {
	id, name, client string
	run              runner
	fixed            int // requests per sample; 0 for enough to reach the CPU goal
	least            int // minimal number of requests in a sample
}

// runner makes n requests to a server. turn is the number of the round, so that a load over many keys
// can use different keys in each round.
type runner func(ctx context.Context, s *server, turn, n int) (sample, error)

// meter takes samples.
type meter struct {
	turns    int
	goal     time.Duration // server CPU time that a sample must reach
	patience time.Duration // remaining time to wait for a quiet machine
	progress io.Writer
}

// row applies the load to every server in turn, several times. A server that fails is skipped in the
// remaining turns, and the row records the reason.
func (m *meter) row(ctx context.Context, l load, servers []*server) row {
	out := row{ID: l.id, Name: l.name, Client: l.client}
	size := make([]int, len(servers))
	for i, s := range servers {
		out.Series = append(out.Series, series{Server: s.Name})
		n, err := m.size(ctx, l, s)
		size[i] = n
		if err != nil {
			out.Series[i].Why = err.Error()
		}
	}
	for turn := 1; turn <= m.turns; turn++ {
		for i, s := range servers {
			to := &out.Series[i]
			if to.Why != "" {
				continue
			}
			x, err := m.sample(ctx, l, s, turn, size[i])
			for err == nil && l.fixed == 0 && x.CPU < m.goal { // the server has become faster: repeat with more requests
				size[i] = scale(size[i], m.goal, x.CPU)
				x, err = m.sample(ctx, l, s, turn, size[i])
			}
			if err != nil {
				to.Why, to.Samples = err.Error(), nil
				continue
			}
			to.Samples = append(to.Samples, x)
			fmt.Fprintf(m.progress, "%s, %s: %s, turn %d: %.1f us of CPU, %.0f/s\n", l.name, l.client, s.Name, turn, x.perRequest()*1e6, x.rate())
		}
	}
	for i, s := range servers {
		if out.Series[i].Why == "" && s.running() == nil {
			s.memory()
			out.Series[i].Peak = s.peak
		}
	}
	for _, s := range out.Series {
		if s.Why != "" {
			fmt.Fprintf(m.progress, "%s, %s: %s not measured: %s\n", l.name, l.client, s.Server, strings.TrimSpace(s.Why))
		}
	}
	return out
}

// size warms the server up, and returns the number of requests for a sample.
func (m *meter) size(ctx context.Context, l load, s *server) (int, error) {
	if l.fixed > 0 {
		_, err := m.sample(ctx, l, s, 0, max(1, l.fixed/10))
		return l.fixed, err
	}
	const enough = 20 * tick
	for n := 2000; ; n *= 4 {
		x, err := m.sample(ctx, l, s, 0, n)
		if err != nil {
			return 0, err
		}
		if x.CPU >= min(enough, m.goal) {
			return max(l.least, scale(n, m.goal, x.CPU)), nil
		}
	}
}

// scale returns the number of requests that use 25% more CPU time than goal, given that n requests used cpu.
func scale(n int, goal, cpu time.Duration) int {
	return int(1.25 * float64(n) * float64(goal) / float64(max(cpu, tick)))
}

// sample runs the load once and records the server's CPU time and the share of the machine that other processes
// used.
func (m *meter) sample(ctx context.Context, l load, s *server, turn, n int) (sample, error) {
	if err := ctx.Err(); err != nil {
		return sample{}, err
	}
	if err := s.running(); err != nil {
		return sample{}, err
	}
	m.quiet(ctx)
	before, err := spentNow(s)
	if err != nil {
		return sample{}, err
	}
	x, err := l.run(s.authorized(ctx), s, turn, n)
	if err != nil {
		return sample{}, err
	}
	after, err := spentNow(s)
	if err != nil {
		return sample{}, err
	}
	x.CPU = after.server - before.server
	x.Others = share(after.machine-before.machine-x.CPU-(after.own-before.own), after.at.Sub(before.at))
	return x, nil
}

// quiet waits while more than 15% of the machine's CPU is busy, for example with a server's
// background work. patience limits the total time of all waits.
func (m *meter) quiet(ctx context.Context) {
	const look, little = 100 * time.Millisecond, 0.15
	for told := false; m.patience > 0 && ctx.Err() == nil; {
		before, err := machineCPU()
		time.Sleep(look)
		after, err2 := machineCPU()
		if err != nil || err2 != nil || share(after.busy-before.busy, look) <= little {
			return
		}
		m.patience -= look
		if !told {
			told = true
			fmt.Fprintln(m.progress, "waiting for a quiet machine")
		}
	}
}

// share returns cpu as a fraction of the capacity of all cores during wall.
func share(cpu, wall time.Duration) float64 {
	return max(0, cpu.Seconds()/(wall.Seconds()*float64(runtime.NumCPU())))
}

// spent has the CPU time used up to a moment: by a server, by this process and its clients, and
// by all processes.
type spent struct {
	at                   time.Time
	server, own, machine time.Duration
}

func spentNow(s *server) (spent, error) {
	p := spent{at: time.Now(), own: ownCPU()}
	var err error
	if p.server, err = s.cpu(); err != nil {
		return p, err
	}
	m, err := machineCPU()
	p.machine = m.busy
	return p, err
}
