package main

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc"

	"etcd.alt/api/etcdserverpb"
)

// Rows and figures of the Kubernetes-shaped load.
const (
	kubeCreate    = "kube-create"
	kubeUpdate    = "kube-update"
	kubeGet       = "kube-get"
	kubeList      = "kube-list"
	kubeEvent     = "kube-event"
	kubeCompact   = "kube-compact"
	kubeRecompact = "kube-recompact"

	pathTxn     = "/etcdserverpb.KV/Txn"
	pathCompact = "/etcdserverpb.KV/Compact"

	kubeCallers  = 16 // concurrent calls
	kubeWatches  = 10 // watches, each of the whole prefix
	kubePrefix   = "/registry/pods/"
	kubeSmallest = 1000 // minimum size of an object in bytes
	kubeLargest  = 10_000
)

// objects has the data of one Kubernetes API server: objects under one prefix. Each is created
// once, and updated by clients that know its revision.
type objects struct {
	mu        sync.Mutex
	revisions []int64 // the mod revision of each object
}

// objectName returns the key of an object. Objects with neighbouring keys were created at different
// times.
func objectName(i int) []byte { return fmt.Appendf(nil, "%s%016x-%d", kubePrefix, mix(uint64(i)), i) }

// object returns a value of 1 to 10 KB that can be compressed to about half its size, like the
// objects of Kubernetes.
func object(i, change int) []byte {
	seed := mix(uint64(i)<<20 | uint64(change))
	b := make([]byte, kubeSmallest+int(seed%(kubeLargest-kubeSmallest)))
	var word [8]byte
	for at := 0; at < len(b); at += 16 {
		seed = mix(seed)
		binary.LittleEndian.PutUint64(word[:], seed)
		var text [16]byte
		hex.Encode(text[:], word[:])
		copy(b[at:], text[:])
	}
	return b
}

// create creates the next object as the API server does, with a transaction that fails if the key
// exists.
func (o *objects) create(ctx context.Context, conn *grpc.ClientConn, _, _ int) error {
	o.mu.Lock()
	i := len(o.revisions)
	o.revisions = append(o.revisions, 0)
	o.mu.Unlock()
	return o.write(ctx, conn, i, 0, 0)
}

// update changes an object with a known revision.
func (o *objects) update(ctx context.Context, conn *grpc.ClientConn, turn, n int) error {
	o.mu.Lock()
	i := pick(turn, n, len(o.revisions))
	known := o.revisions[i]
	o.mu.Unlock()
	return o.write(ctx, conn, i, n+1, known)
}

// write puts an object on the condition that its mod revision equals known. If another call has changed
// the object first, write retries with the new revision.
func (o *objects) write(ctx context.Context, conn *grpc.ClientConn, i, change int, known int64) error {
	name := objectName(i)
	for {
		req := &etcdserverpb.TxnRequest{
			Compare: []*etcdserverpb.Compare{{
				Key: name, Target: etcdserverpb.Compare_MOD, Result: etcdserverpb.Compare_EQUAL, TargetUnion: &etcdserverpb.Compare_ModRevision{ModRevision: known},
			}},
			Success: []*etcdserverpb.RequestOp{{Request: &etcdserverpb.RequestOp_RequestPut{RequestPut: &etcdserverpb.PutRequest{Key: name, Value: object(i, change)}}}},
			Failure: []*etcdserverpb.RequestOp{{Request: &etcdserverpb.RequestOp_RequestRange{RequestRange: &etcdserverpb.RangeRequest{Key: name}}}},
		}
		res := &etcdserverpb.TxnResponse{}
		if err := conn.Invoke(ctx, pathTxn, req, res); err != nil {
			return err
		}
		if res.Succeeded {
			o.mu.Lock()
			o.revisions[i] = max(o.revisions[i], res.Header.Revision)
			o.mu.Unlock()
			return nil
		}
		kvs := res.Responses[0].GetResponseRange().Kvs
		if len(kvs) != 1 {
			return errAbsent
		}
		known = kvs[0].ModRevision
	}
}

func (o *objects) get(ctx context.Context, conn *grpc.ClientConn, turn, n int) error {
	res, err := get(ctx, conn, &etcdserverpb.RangeRequest{Key: objectName(pick(turn, n, len(o.revisions)))})
	if err == nil && len(res.Kvs) != 1 {
		err = errAbsent
	}
	return err
}

// kube measures the requests of a Kubernetes API server.
func (b *suite) kube(ctx context.Context) (results, error) {
	return b.kubeLoad(ctx, "", "", b.ours, b.peer)
}

// kubeTLS is kube over TLS.
func (b *suite) kubeTLS(ctx context.Context) (results, error) {
	return b.kubeLoad(ctx, tlsSuffix, ", TLS", secured(b.ours), secured(b.peer))
}

// kubeJWT is kube with authentication. Each call has a JWT.
func (b *suite) kubeJWT(ctx context.Context) (results, error) {
	flags, err := b.signingKeys()
	if err != nil {
		return results{}, err
	}
	return b.kubeLoad(ctx, "-jwt", ", JWT", authenticated(b.ours, flags), authenticated(b.peer, flags))
}

const tlsSuffix = "-tls" // appended to the IDs of rows that are measured over TLS

func (b *suite) kubeLoad(ctx context.Context, suffix, note string, kinds ...kind) (results, error) {
	servers, err := b.open(ctx, kinds...)
	defer closeAll(servers)
	if err != nil {
		return results{}, err
	}
	all := map[string]*objects{}
	for _, s := range servers {
		all[s.Name] = &objects{}
		if s.auth && s.running() == nil {
			s.token, s.absent = logInFirst(ctx, s)
		}
	}
	count := max(b.keys/5, 4*pageKeys)
	client := fmt.Sprintf("Go 1x%d", kubeCallers)
	through := func(do func(*objects) call) runner {
		return func(ctx context.Context, s *server, turn, n int) (sample, error) {
			return viaGo(1, kubeCallers, do(all[s.Name]))(ctx, s, turn, n)
		}
	}
	var res results
	for _, l := range []load{
		{id: kubeCreate, name: fmt.Sprintf("create %d objects of 1 to 10 KB", count), client: client, fixed: count / b.turns,
			run: through(func(o *objects) call { return o.create })},
		{id: kubeUpdate, name: "update an object", client: client, run: through(func(o *objects) call { return o.update })},
		{id: kubeGet, name: "get an object", client: client, run: through(func(o *objects) call { return o.get })},
		{id: kubeList, name: fmt.Sprintf("list a page of %d at one revision", pageKeys), client: client, fixed: b.scaled(1000),
			run: func(ctx context.Context, s *server, turn, n int) (sample, error) {
				return all[s.Name].list(ctx, s, turn, n)
			}},
		{id: kubeEvent, name: fmt.Sprintf("event of an update, %d watches of the prefix", kubeWatches), client: client,
			run: func(ctx context.Context, s *server, turn, n int) (sample, error) {
				return all[s.Name].tell(ctx, s, turn, n)
			}},
	} {
		l.id, l.name = l.id+suffix, l.name+note
		res.Rows = append(res.Rows, b.row(ctx, l, servers))
		if err := ctx.Err(); err != nil {
			return res, err
		}
	}
	for _, m := range []struct {
		figure
		measure func(context.Context, *server, *objects) (time.Duration, error)
	}{
		{figure{ID: kubeCompact, Name: "compaction: CPU for each replaced version"}, b.firstCompaction},
		{figure{ID: kubeRecompact, Name: "later compactions, each after updates of 1% of the objects: CPU for each replaced version"}, b.laterCompactions},
	} {
		for _, s := range servers {
			f := figure{ID: m.ID + suffix, Name: m.Name + note, Unit: "us", Server: s.Name}
			if spent, err := m.measure(s.authorized(ctx), s, all[s.Name]); err == nil {
				f.Values = []float64{spent.Seconds() * 1e6}
			} else {
				f.Why = err.Error()
			}
			b.note(f)
			res.Figures = append(res.Figures, f)
		}
	}
	return res, ctx.Err()
}

// list requests pages that begin at random objects, all at the revision that is the newest when
// list begins.
func (o *objects) list(ctx context.Context, s *server, turn, n int) (sample, error) {
	d, err := dial(s.addr, 1, kubeCallers)
	if err != nil {
		return sample{}, err
	}
	defer d.close()
	head, err := get(ctx, d.conns[0], &etcdserverpb.RangeRequest{Key: objectName(0), CountOnly: true})
	if err != nil {
		return sample{}, err
	}
	end := []byte(kubePrefix)
	end[len(end)-1]++
	return d.run(ctx, turn, n, func(ctx context.Context, conn *grpc.ClientConn, turn, i int) error {
		// Pages begin only in the lower half of the names, so that few of them reach the last
		// object.
		begin := fmt.Appendf(nil, "%s%016x", kubePrefix, mix(uint64(turn)<<40|uint64(i))>>1)
		res, err := get(ctx, conn, &etcdserverpb.RangeRequest{Key: begin, RangeEnd: end, Limit: pageKeys, Revision: head.Header.Revision})
		if err == nil && len(res.Kvs) != int(min(res.Count, pageKeys)) {
			err = errAbsent
		}
		return err
	})
}

// tell makes updates until the watches have received n events.
func (o *objects) tell(ctx context.Context, s *server, turn, n int) (sample, error) {
	updates := max(1, n/kubeWatches)
	d, err := dial(s.addr, 1, kubeCallers)
	if err != nil {
		return sample{}, err
	}
	defer d.close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ready, told := make(chan error, kubeWatches), make(chan error, kubeWatches)
	end := []byte(kubePrefix)
	end[len(end)-1]++
	for range kubeWatches {
		stream, err := d.conns[0].NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, pathWatch)
		if err != nil {
			return sample{}, err
		}
		create := &etcdserverpb.WatchCreateRequest{Key: []byte(kubePrefix), RangeEnd: end}
		if err := stream.SendMsg(&etcdserverpb.WatchRequest{RequestUnion: &etcdserverpb.WatchRequest_CreateRequest{CreateRequest: create}}); err != nil {
			return sample{}, err
		}
		go func() {
			ready <- receiveEvents(stream, 1, 0)
			told <- receiveEvents(stream, 0, updates)
		}()
	}
	for range kubeWatches {
		if err := <-ready; err != nil {
			return sample{}, err
		}
	}
	begin := time.Now()
	if _, err := d.run(ctx, turn+1000, updates, o.update); err != nil {
		return sample{}, err
	}
	for range kubeWatches {
		if err := <-told; err != nil {
			return sample{}, err
		}
	}
	return sample{Requests: updates * kubeWatches, Wall: time.Since(begin)}, nil
}
