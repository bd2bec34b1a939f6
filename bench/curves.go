package main

import (
	"context"
	"fmt"
	"io"

	"google.golang.org/grpc"

	"etcd.alt/api/etcdserverpb"
)

// curve has the CPU time of one call as a function of the number of keys or of the value size.
type curve struct {
	Call   string    `json:"call"`
	Over   string    `json:"over"`
	At     []int     `json:"at"`
	Series []plotted `json:"series"`
}

// plotted is the curve of one server: microseconds of CPU per call at each point, or 0 if the point was not measured.
type plotted struct {
	Server string    `json:"server"`
	Micros []float64 `json:"micros"`
}

// Limits of one sample of a curve.
const (
	curveCalls = 20_000    // number of calls
	curveBytes = 256 << 20 // total size of the values
)

// curves measures how the CPU time of calls depends on the number of keys and on the value size.
func (b *suite) curves(ctx context.Context) (results, error) {
	servers, err := b.open(ctx, b.ours, b.peer)
	defer closeAll(servers)
	if err != nil {
		return results{}, err
	}
	over := []*curve{{Call: "get", Over: "keys"}, {Call: "put", Over: "keys"}, {Call: fmt.Sprintf("page of %d", pageKeys), Over: "keys"}}
	filled := 0
	for keys := 1000; keys <= b.keys; keys *= 10 {
		from := filled
		fill := func(ctx context.Context, conn *grpc.ClientConn, _, i int) error {
			return put(ctx, conn, key(from+i), value(from+i))
		}
		for _, s := range servers {
			if _, err := viaGo(conns, streams, fill)(ctx, s, 0, keys-from); err != nil {
				s.absent = fmt.Errorf("the load failed: %w", err)
			}
		}
		filled = keys
		calls := b.scaled(curveCalls)
		b.point(ctx, over[0], servers, keys, calls, func(ctx context.Context, conn *grpc.ClientConn, turn, i int) error {
			return getOne(ctx, conn, &etcdserverpb.RangeRequest{Key: key(pick(turn, i, keys))})
		})
		b.point(ctx, over[1], servers, keys, calls, func(ctx context.Context, conn *grpc.ClientConn, turn, i int) error {
			k := pick(turn, i, keys)
			return put(ctx, conn, key(k), value(k))
		})
		b.point(ctx, over[2], servers, keys, calls/50, func(ctx context.Context, conn *grpc.ClientConn, turn, i int) error {
			_, err := get(ctx, conn, &etcdserverpb.RangeRequest{Key: key(pick(turn, i, keys)), RangeEnd: []byte{0}, Limit: pageKeys})
			return err
		})
	}
	gets, puts := &curve{Call: "get", Over: "bytes of the value"}, &curve{Call: "put", Over: "bytes of the value"}
	for size := 16; size <= 1<<20; size *= 16 {
		calls := b.scaled(min(curveCalls, curveBytes/size))
		name := func(i int) []byte { return fmt.Appendf(nil, "size/%d/%d", size, i%100) }
		content := incompressible(size)
		b.point(ctx, puts, servers, size, calls, func(ctx context.Context, conn *grpc.ClientConn, _, i int) error {
			return put(ctx, conn, name(i), content)
		})
		b.point(ctx, gets, servers, size, calls, func(ctx context.Context, conn *grpc.ClientConn, _, i int) error {
			_, err := get(ctx, conn, &etcdserverpb.RangeRequest{Key: name(i)})
			return err
		})
	}
	var res results
	for _, c := range append(over, gets, puts) {
		res.Curves = append(res.Curves, *c)
	}
	return res, ctx.Err()
}

// incompressible returns a value of size bytes.
func incompressible(size int) []byte {
	b := make([]byte, 0, size+valueBytes)
	for i := 0; len(b) < size; i++ {
		b = append(b, value(i)...)
	}
	return b[:size]
}

// point measures each server and adds the results to c. at is the point's x coordinate.
func (b *suite) point(ctx context.Context, c *curve, servers []*server, at, calls int, do call) {
	c.At = append(c.At, at)
	l := load{name: fmt.Sprintf("%s at %s %s", c.Call, thousands(float64(at)), c.Over), run: viaGo(1, kubeCallers, do)}
	for i, s := range servers {
		if len(c.Series) == i {
			c.Series = append(c.Series, plotted{Server: s.Name})
		}
		micros := 0.0
		_, err := b.sample(ctx, l, s, 0, max(1, calls/10)) // warm-up
		var x sample
		if err == nil {
			x, err = b.sample(ctx, l, s, 1, calls)
		}
		if err == nil {
			micros = x.perRequest() * 1e6
			fmt.Fprintf(b.progress, "%s: %s: %.1f us of CPU\n", l.name, s.Name, micros)
		} else {
			fmt.Fprintf(b.progress, "%s: %s not measured: %v\n", l.name, s.Name, err)
		}
		c.Series[i].Micros = append(c.Series[i].Micros, micros)
	}
}

// writeCurves prints the curves as tables.
func writeCurves(w io.Writer, curves []curve) {
	for _, c := range curves {
		fmt.Fprintf(w, "\n%s: us of CPU by %s\n", c.Call, c.Over)
		t := table{left: 1}
		head := []string{""}
		for _, at := range c.At {
			head = append(head, thousands(float64(at)))
		}
		t.add(head...)
		for _, s := range c.Series {
			line := []string{"  " + s.Server}
			for _, v := range s.Micros {
				line = append(line, known(v))
			}
			t.add(line...)
		}
		t.write(w)
	}
}
