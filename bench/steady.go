package main

import (
	"context"
	"fmt"
	"io/fs"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"google.golang.org/grpc"

	"etcd.alt/api/etcdserverpb"
)

// A steady load makes steadyRate calls a second: four tenths update an object, four tenths read one, one tenth
// creates a key, and one tenth deletes a key that was created ten seconds before. One call in steadyPage lists a
// page instead of reading an object.
const (
	steadyRate = 1000
	steadyPage = 200
	steadyLife = 10 * steadyRate

	// slowSync is the duration above which a sync of the probe shows a delay of the disk.
	slowSync = 10 * time.Millisecond

	fsyncMetric = "etcd_disk_wal_fsync_duration_seconds"
)

// steady runs a mixed load against a member while one watch receives all changes. Once a minute it compacts the versions
// that are older than a minute. Most figures have one value per minute.
func (b *suite) steady(ctx context.Context) (results, error) {
	servers, err := b.open(ctx, b.ours)
	defer closeAll(servers)
	if err != nil {
		return results{}, err
	}
	s := servers[0]
	if err := s.running(); err != nil {
		return results{}, err
	}
	all := &objects{}
	if _, err := viaGo(1, kubeCallers, all.create)(ctx, s, 0, b.keys/5); err != nil {
		return results{}, err
	}
	d, err := dial(s.addr, 4, 1)
	if err != nil {
		return results{}, err
	}
	defer d.close()
	watched, err := watchAll(ctx, d.conns[0])
	if err != nil {
		return results{}, err
	}
	probe, err := probeDisk(b.dir)
	if err != nil {
		return results{}, err
	}
	defer probe.close()
	figures := []figure{
		{ID: "steady-memory", Name: "steady load: resident memory", Unit: "MB"},
		{ID: "steady-files", Name: "steady load: descriptors", Unit: ""},
		{ID: "steady-disk", Name: "steady load: data directory", Unit: "MB"},
		{ID: "steady-put", Name: "steady load: p99.9 of updates and creates", Unit: "ms"},
		{ID: "steady-sync", Name: "steady load: p99.9 of the log's syncs", Unit: "ms"},
		// One slow sync delays all puts that arrive meanwhile, so it can decide their p99.9.
		{ID: "steady-longest-sync", Name: "steady load: the longest sync of the log", Unit: "ms"},
		{ID: "steady-probe", Name: "steady load: the longest sync of another file", Unit: "ms"},
		{ID: "steady-beyond", Name: "steady load: p99.9 beyond that sync, worst minute", Unit: "ms", Worst: true},
		// A put may wait for several slow syncs, so each put is also measured without the time of the probe's slow syncs.
		{ID: "steady-outside", Name: "steady load: p99.9 outside its slow syncs, worst minute", Unit: "ms", Worst: true},
		{ID: "steady-steal", Name: "steady load: processor time taken by the host", Unit: "%"},
	}
	before, err := s.syncs(ctx)
	if err != nil {
		return results{}, err
	}
	oldest := int64(0)
	var allPuts, allOutside []time.Duration
	for minute := range b.minutes {
		began := time.Now()
		cpuBefore, err := machineCPU()
		if err != nil {
			return results{}, err
		}
		puts, err := b.steadyMinute(ctx, d, all, minute)
		if err != nil {
			return results{}, err
		}
		select {
		case err := <-watched:
			return results{}, fmt.Errorf("the watch has ended: %w", err)
		default:
		}
		now, err := s.syncs(ctx)
		if err != nil {
			return results{}, err
		}
		use, err := s.resources()
		if err != nil {
			return results{}, err
		}
		disk, err := probe.take()
		if err != nil {
			return results{}, err
		}
		cpu, err := machineCPU()
		if err != nil {
			return results{}, err
		}
		longest := disk.longest()
		slow := slices.DeleteFunc(disk, func(p period) bool { return p.length() <= slowSync })
		var took, outside []time.Duration
		for _, p := range puts {
			took, outside = append(took, p.length()), append(outside, slow.outside(p))
		}
		allPuts, allOutside = append(allPuts, took...), append(allOutside, outside...)
		put, other := tailMillis(took), longest.length().Seconds()*1e3
		v := append(use, put, quantile(before, now, 0.999)*1e3, quantile(before, now, 1)*1e3, other, max(put-other, 0), tailMillis(outside), cpu.stealPercent(cpuBefore))
		for i := range figures {
			figures[i].Values, figures[i].Server = append(figures[i].Values, v[i]), s.Name
		}
		fmt.Fprintf(b.progress, "minute %d: %.0f MB, %.0f descriptors, %.0f MB on disk, p99.9 %.1f ms, of syncs up to %.0f ms, the longest sync up to %.0f ms, of another file %.0f ms (second %.0f), p99.9 outside its slow syncs %.1f ms, steal %.0f%%\n",
			minute+1, v[0], v[1], v[2], v[3], v[4], v[5], v[6], longest.begin.Sub(began).Seconds(), v[8], v[9])
		before = now
		head, err := get(ctx, d.conns[0], &etcdserverpb.RangeRequest{Key: []byte{0}})
		if err != nil {
			return results{}, err
		}
		if oldest > 0 {
			if err := d.conns[0].Invoke(ctx, pathCompact, &etcdserverpb.CompactionRequest{Revision: oldest}, &etcdserverpb.CompactionResponse{}); err != nil {
				return results{}, err
			}
		}
		oldest = head.Header.Revision
	}
	return results{Figures: append(figures,
		figure{ID: "steady-all-puts", Name: "steady load: p99.9 of the whole run", Unit: "ms", Server: s.Name, Values: []float64{tailMillis(allPuts)}},
		figure{ID: "steady-all-outside", Name: "steady load: the same outside the slow syncs of another file", Unit: "ms", Server: s.Name, Values: []float64{tailMillis(allOutside)}},
	)}, nil
}

// tailMillis sorts latencies, and returns their p99.9 in milliseconds, or 0 if there are none.
func tailMillis(latencies []time.Duration) float64 {
	if len(latencies) == 0 {
		return 0
	}
	slices.Sort(latencies)
	return latencies[len(latencies)*999/1000].Seconds() * 1e3
}

// steadyMinute sends one minute of calls at a fixed rate, and returns the periods of updates and creates.
func (b *suite) steadyMinute(ctx context.Context, d *driver, all *objects, minute int) ([]period, error) {
	calls := b.scaled(60 * steadyRate)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var sent sync.WaitGroup
	var mu sync.Mutex
	var puts []period
	begin := time.Now()
	for i := range calls {
		due := begin.Add(time.Duration(i) * time.Second / steadyRate)
		time.Sleep(time.Until(due))
		sent.Go(func() {
			n := minute*calls + i
			wrote, err := all.steadyCall(ctx, d.conns[i%len(d.conns)], n)
			if err != nil {
				cancel(fmt.Errorf("call %d: %w", n, err))
			}
			if wrote {
				mu.Lock()
				puts = append(puts, period{due, time.Now()})
				mu.Unlock()
			}
		})
	}
	sent.Wait()
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	return puts, nil
}

// steadyCall makes call n of a steady load, and reports whether it has written a value.
func (o *objects) steadyCall(ctx context.Context, conn *grpc.ClientConn, n int) (wrote bool, err error) {
	event := func(n int) []byte { return fmt.Appendf(nil, "/registry/events/%d", n/10) }
	switch kind := n % 10; {
	case n%steadyPage == 4:
		_, err := get(ctx, conn, &etcdserverpb.RangeRequest{Key: objectName(pick(0, n, len(o.revisions))), RangeEnd: []byte{0}, Limit: pageKeys})
		return false, err
	case kind < 4:
		return true, o.update(ctx, conn, 0, n)
	case kind < 8:
		return false, o.get(ctx, conn, 0, n)
	case kind == 8:
		return true, put(ctx, conn, event(n), object(n, 0))
	case n > steadyLife:
		return false, conn.Invoke(ctx, "/etcdserverpb.KV/DeleteRange", &etcdserverpb.DeleteRangeRequest{Key: event(n - steadyLife)}, &etcdserverpb.DeleteRangeResponse{})
	}
	return false, nil
}

// watchAll watches all keys in the background. When ctx ends or the watch fails, the channel receives the error.
func watchAll(ctx context.Context, conn *grpc.ClientConn) (ended <-chan error, err error) {
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, pathWatch)
	if err != nil {
		return nil, err
	}
	create := &etcdserverpb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}}
	if err := stream.SendMsg(&etcdserverpb.WatchRequest{RequestUnion: &etcdserverpb.WatchRequest_CreateRequest{CreateRequest: create}}); err != nil {
		return nil, err
	}
	if err := receiveEvents(stream, 1, 0); err != nil {
		return nil, err
	}
	failed := make(chan error, 1)
	go func() { failed <- receiveEvents(stream, 0, math.MaxInt) }()
	return failed, nil
}

// resources returns the megabytes of resident memory, the number of descriptors, and the megabytes of the data directory.
func (s *server) resources() ([]float64, error) {
	m, err := s.memory()
	if err != nil {
		return nil, err
	}
	files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", s.cmd.Process.Pid))
	if err != nil {
		return nil, err
	}
	var disk int64
	err = filepath.WalkDir(s.dir, func(_ string, e fs.DirEntry, err error) error {
		if err != nil {
			return nil // deleted meanwhile
		}
		if info, err := e.Info(); err == nil && !e.IsDir() {
			disk += info.Size()
		}
		return nil
	})
	return []float64{megabytes(m.Resident), float64(len(files)), megabytes(disk)}, err
}

// syncs returns the histogram of the log's sync durations since the server started.
func (s *server) syncs(ctx context.Context) (*dto.Histogram, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, clientURL(s.addr)+"/metrics", nil)
	if err != nil {
		return nil, err
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	p := expfmt.NewTextParser(model.UTF8Validation)
	families, err := p.TextToMetricFamilies(res.Body)
	if err != nil {
		return nil, err
	}
	f := families[fsyncMetric]
	if f == nil {
		return nil, fmt.Errorf("the server has no metric %s", fsyncMetric)
	}
	return f.Metric[0].Histogram, nil
}

// quantile returns the upper bound of the bucket that contains the q-quantile. It counts only the observations made
// between the two scrapes.
func quantile(before, after *dto.Histogram, q float64) float64 {
	all := float64(after.GetSampleCount() - before.GetSampleCount())
	for i, bucket := range after.Bucket {
		if float64(bucket.GetCumulativeCount()-before.Bucket[i].GetCumulativeCount()) >= q*all {
			return bucket.GetUpperBound()
		}
	}
	return math.Inf(1)
}
