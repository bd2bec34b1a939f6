package oracle

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

const (
	finalHashes      = 20
	finalCompactions = 3
	betweenFinal     = 60 // operations before each final compaction
)

// Finish ends a walk with general checks. It compares all keys and the hash at revisions spread over
// the remaining history, and repeats this after each of finalCompactions compactions.
func (g *Generator) Finish(do func(Operation) error) error {
	g.waits = true
	for g.sweeping > 0 || len(g.queue) > 0 {
		if err := do(g.Next()); err != nil {
			return err
		}
	}
	if err := g.survey(do); err != nil {
		return err
	}
	if !g.can.compact {
		return nil
	}
	for range finalCompactions {
		for i := 0; i < betweenFinal || g.state.revision <= g.state.compacted; i++ {
			if err := do(g.Next()); err != nil {
				return err
			}
		}
		g.queue = nil // drop the rest of a generated compaction, which must not follow this one
		low := max(1, g.state.compacted+1)
		at := low + g.rng.Int64N(g.state.revision-low+1)
		ops := []Operation{{&pb.CompactionRequest{Revision: at, Physical: true}}}
		if g.can.hashKV {
			ops = []Operation{{&pb.HashKVRequest{Revision: at}}, ops[0], {&pb.HashKVRequest{Revision: at}}}
		}
		for _, op := range ops {
			if err := do(op); err != nil {
				return err
			}
		}
		if err := g.survey(do); err != nil {
			return err
		}
	}
	return nil
}

// survey requests all keys and the hash at finalHashes evenly spaced revisions, from just above the
// compacted revision to the current one.
func (g *Generator) survey(do func(Operation) error) error {
	low, now := max(1, g.state.compacted+1), g.state.revision
	if low > now {
		low = now
	}
	for i := range int64(finalHashes) {
		at := low + (now-low)*i/(finalHashes-1)
		if err := do(Operation{&pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: at}}); err != nil {
			return err
		}
		if !g.can.hashKV || at <= g.state.compacted {
			continue
		}
		if err := do(Operation{&pb.HashKVRequest{Revision: at}}); err != nil {
			return err
		}
	}
	return nil
}
