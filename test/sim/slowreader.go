package sim

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/mvcc"
	"etcd.alt/internal/store"
)

// A member reads the records of a large answer while the client receives them. The simulator reads such records twice:
// at once for the history, and again after compactions and rewrites of segments may have passed them.

// slowEvery is the distance between the IDs of reads that are also answered slowly.
const slowEvery = 16

// loadResult reads the records that the result of a write only lists, and reads them again later.
func (h *host) loadResult(op *operation, r *machine.Result) (answer, error) {
	listings := r.Listings()
	if err := r.Load(); err != nil {
		return answer{}, err
	}
	a := answerOf(r, op.ask)
	if len(listings) > 0 {
		h.readLater(op, listings, mvcc.Hold(listings), a.kvs)
	}
	return a, nil
}

// listSlowly pins the answer to a read, and reads it later.
func (h *host) listSlowly(op *operation, view *mvcc.View, want []kv) {
	l, err := view.List(op.ask.rangeRequest(), math.MaxInt)
	if err == nil {
		err = l.Pin(false)
	}
	if err != nil {
		h.c.fail(fmt.Errorf("operation %d (%v) cannot be listed: %w", op.id, op.ask, err))
		return
	}
	h.readLater(op, []*mvcc.Listing{l}, l.Close, want)
}

// readLater reads pinned listings after a random delay, and then calls release. They must have the wanted records,
// unless a snapshot has replaced the store or the disk has a fault.
func (h *host) readLater(op *operation, listings []*mvcc.Listing, release func(), want []kv) {
	compacted, source := h.machine.View().Keys.Compacted, h.data.Store()
	h.after(time.Duration(h.c.readerRand.Int64N(int64(15*time.Second))), func() {
		defer release()
		got, err := receive(listings)
		switch {
		case errors.Is(err, store.ErrReplaced) && h.data.Store() != source, err != nil && h.damaged != "":
		case err != nil:
			h.c.fail(fmt.Errorf("host %d cannot finish the answer to operation %d (%v): %w", h.id, op.id, op.ask, err))
		case !slices.Equal(got, want):
			h.c.fail(fmt.Errorf("host %d finishes the answer to operation %d (%v) with %v instead of %v", h.id, op.id, op.ask, answer{kvs: got}, answer{kvs: want}))
		case h.machine.View().Keys.Compacted > compacted:
			h.c.out.SlowAnswers++
		}
	})
}

// receive returns the records of pinned listings, as a client decodes them.
func receive(listings []*mvcc.Listing) ([]kv, error) {
	const kvsField = 2 // of a RangeResponse
	var body message
	announced := 0
	for _, l := range listings {
		if err := l.WriteFields(kvsField, &body); err != nil {
			return nil, err
		}
		announced += l.Size
	}
	if len(body) != announced {
		return nil, fmt.Errorf("the records have %d bytes instead of %d", len(body), announced)
	}
	var response etcdserverpb.RangeResponse
	if err := response.UnmarshalVT(body); err != nil {
		return nil, err
	}
	var kvs []kv
	for _, record := range response.Kvs {
		kvs = append(kvs, kvOf(record))
	}
	return kvs, nil
}

// message collects the pieces of an answer.
type message []byte

// Buffer implements mvcc.Output.
func (*message) Buffer(n int) ([]byte, error) { return make([]byte, 0, n), nil }

// Send implements mvcc.Output.
func (m *message) Send(piece []byte) error {
	*m = append(*m, piece...)
	return nil
}
