package main

import (
	"context"
	"crypto/tls"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"etcd.alt/api/etcdserverpb"
)

const (
	pathRange = "/etcdserverpb.KV/Range"
	pathPut   = "/etcdserverpb.KV/Put"
)

// driver is a Go client with several connections. Each connection has several streams, and each stream
// makes one call at a time.
type driver struct {
	conns   []*grpc.ClientConn
	streams int
}

func dial(addr string, conns, streams int) (*driver, error) {
	d := &driver{streams: streams}
	security := insecure.NewCredentials()
	if host, ok := strings.CutPrefix(addr, secureScheme); ok {
		addr, security = host, credentials.NewTLS(&tls.Config{InsecureSkipVerify: true}) // the server's certificate is self-signed
	}
	for range conns {
		c, err := grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(security))
		if err != nil {
			d.close()
			return nil, err
		}
		d.conns = append(d.conns, c)
	}
	return d, nil
}

func (d *driver) close() {
	for _, c := range d.conns {
		c.Close()
	}
}

// call makes the i-th request of a turn.
type call func(ctx context.Context, conn *grpc.ClientConn, turn, i int) error

// viaGo returns a runner that makes calls with a driver of its own.
func viaGo(conns, streams int, do call) runner {
	return func(ctx context.Context, s *server, turn, n int) (sample, error) {
		d, err := dial(s.addr, conns, streams)
		if err != nil {
			return sample{}, err
		}
		defer d.close()
		return d.run(ctx, turn, n, do)
	}
}

// run makes n calls and returns when all were answered or one has failed.
func (d *driver) run(ctx context.Context, turn, n int, do call) (sample, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	took := make([]time.Duration, n)
	var next atomic.Int64
	var wg sync.WaitGroup
	begin := time.Now()
	for _, conn := range d.conns {
		for range d.streams {
			wg.Go(func() {
				for {
					i := int(next.Add(1)) - 1
					if i >= n || ctx.Err() != nil {
						return
					}
					t := time.Now()
					if err := do(ctx, conn, turn, i); err != nil {
						cancel(err)
						return
					}
					took[i] = time.Since(t)
				}
			})
		}
	}
	wg.Wait()
	wall := time.Since(begin)
	if ctx.Err() != nil {
		return sample{}, context.Cause(ctx)
	}
	s := sample{Requests: n, Wall: wall}
	s.Mean, s.P50, s.P99 = latencies(took)
	return s, nil
}

// latencies returns the mean, median and 99th percentile. It sorts took.
func latencies(took []time.Duration) (mean, p50, p99 time.Duration) {
	if len(took) == 0 {
		return 0, 0, 0
	}
	slices.Sort(took)
	var sum time.Duration
	for _, t := range took {
		sum += t
	}
	at := func(percent int) time.Duration { return took[(len(took)-1)*percent/100] }
	return sum / time.Duration(len(took)), at(50), at(99)
}

var errAbsent = errors.New("a key that was written is not there")

func get(ctx context.Context, conn *grpc.ClientConn, req *etcdserverpb.RangeRequest) (*etcdserverpb.RangeResponse, error) {
	res := &etcdserverpb.RangeResponse{}
	return res, conn.Invoke(ctx, pathRange, req, res)
}

func put(ctx context.Context, conn *grpc.ClientConn, key, value []byte) error {
	return conn.Invoke(ctx, pathPut, &etcdserverpb.PutRequest{Key: key, Value: value}, &etcdserverpb.PutResponse{})
}
