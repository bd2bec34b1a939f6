package machine

import (
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/mvcc"
)

// forecast adds the records that requests will probably read to a window; see mvcc.ReadAhead. It reads only the index. It
// ignores the changes of earlier requests and assumes that values compare as expected: a wrong guess costs only time.
type forecast struct {
	window *mvcc.Window
	view   *mvcc.View
	room   *mvcc.Room // nil if no client of this member waits for the answer
}

// newForecast returns a forecast with a copy of room.
func newForecast(w *mvcc.Window, v *mvcc.View, room *mvcc.Room) forecast {
	if room == nil {
		return forecast{w, v, nil}
	}
	return forecast{w, v, new(*room)}
}

// forecastEntry adds the records for an entry to w. It reuses the memory of the last decoded request.
func (m *Machine) forecastEntry(w *mvcc.Window, e *raftpb.Entry, wanted func(uint64) bool) {
	if e.GetType() != raftpb.EntryNormal {
		return
	}
	r, err := m.decoder.Replicated(e.GetData())
	if err != nil {
		return // applyRequest handles it
	}
	f := forecast{window: w, view: m.keys.Now()}
	if wanted(requestID(r)) {
		f.room = new(mvcc.NewRoom())
	}
	f.put(r.Put)
	f.deleteRange(r.DeleteRange)
	f.txn(r.Txn)
}

// op adds the records for an operation. The methods that it calls ignore a nil request.
func (f forecast) op(op *etcdserverpb.RequestOp) {
	f.answer(op.GetRequestRange())
	f.put(op.GetRequestPut())
	f.deleteRange(op.GetRequestDeleteRange())
	f.txn(op.GetRequestTxn())
}

func (f forecast) answer(r *etcdserverpb.RangeRequest) {
	if r != nil && f.room != nil {
		f.window.AddRange(f.view, r, f.room)
	}
}

func (f forecast) put(r *etcdserverpb.PutRequest) {
	if r.GetIgnoreValue() {
		f.window.AddKey(f.view, r.Key)
	} else if r.GetPrevKv() {
		f.answer(&etcdserverpb.RangeRequest{Key: r.Key})
	}
}

func (f forecast) deleteRange(r *etcdserverpb.DeleteRangeRequest) {
	if r.GetPrevKv() {
		f.answer(&etcdserverpb.RangeRequest{Key: r.Key, RangeEnd: r.RangeEnd})
	}
}

func (f forecast) txn(r *etcdserverpb.TxnRequest) {
	ops := r.GetSuccess()
	for _, c := range r.GetCompare() {
		if !f.compare(c) {
			ops = r.Failure
			break
		}
	}
	for _, op := range ops {
		f.op(op)
	}
}

// compare reports whether a comparison will probably hold.
func (f forecast) compare(c *etcdserverpb.Compare) bool {
	switch {
	case len(c.RangeEnd) > 0: // it may be long, and reads ahead by itself
		return true
	case c.Target == etcdserverpb.Compare_VALUE:
		f.window.AddKey(f.view, c.Key)
		return true
	}
	holds, _ := compare(f.view, c, always) // the later comparison reports errors
	return holds
}
