package machine

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/mvcc"
	"etcd.alt/test/colddisk"
)

// coldMachineWithCache is like coldMachine, with an empty cache that has room for all records.
func coldMachineWithCache(t *testing.T) (*Machine, *colddisk.FS) {
	m, fs := coldMachine(t)
	keys, err := mvcc.Load(m.store, m.View().Keys.Revision, 64<<20)
	require.NoError(t, err)
	m, err = New(m.store, keys, m.options)
	require.NoError(t, err)
	return m, fs
}

// foreignID marks a request from a client of another member.
const foreignID = math.MaxUint64

func mayBlock(t *testing.T, m *Machine, r *request) bool {
	data, err := r.MarshalVT()
	require.NoError(t, err)
	return m.MayBlock(data, func(id uint64) bool { return id != foreignID })
}

func TestMayBlock_OnlyForRecordsThatAreNotCached(t *testing.T) {
	m, _ := coldMachineWithCache(t)
	cold, cached, absent := coldKey(0), coldKey(1), []byte("absent")
	applyAll(t, m, true, &request{Range: &pb.RangeRequest{Key: cached}})
	for name, of := range map[string]func(key []byte) *request{
		"get":            func(k []byte) *request { return &request{Range: &pb.RangeRequest{Key: k}} },
		"put":            func(k []byte) *request { return &request{Put: &pb.PutRequest{Key: k, PrevKv: true}} },
		"delete":         func(k []byte) *request { return &request{DeleteRange: &pb.DeleteRangeRequest{Key: k, PrevKv: true}} },
		"get in a txn":   func(k []byte) *request { return txnOf(rangeOp(string(k), 0)) },
		"put in a txn":   func(k []byte) *request { return txnOf(putOp(&pb.PutRequest{Key: k, PrevKv: true})) },
		"compared value": func(k []byte) *request { return &request{Txn: &pb.TxnRequest{Compare: []*pb.Compare{hasValue(k)}}} },
		"conflict":       func(k []byte) *request { return ifVersion(k, 7) },
	} {
		require.True(t, mayBlock(t, m, of(cold)), name)
		require.False(t, mayBlock(t, m, of(cached)), name)
		require.False(t, mayBlock(t, m, of(absent)), name)
		foreign := of(cold)
		foreign.ID = foreignID
		require.Equal(t, name == "compared value", mayBlock(t, m, foreign), name)
	}
	for name, r := range map[string]*request{
		"put":    {Put: &pb.PutRequest{Key: cold}},
		"delete": {DeleteRange: &pb.DeleteRangeRequest{Key: cold}},
		"update": ifVersion(cold, 1),
	} {
		require.False(t, mayBlock(t, m, r), name)
	}
	other := ifVersion(cached, 1)
	other.Txn.Failure[0] = rangeOp(string(cold), 0)
	require.True(t, mayBlock(t, m, other), "an update that gets another key if it fails")
	require.True(t, mayBlock(t, m, txnOf(rangeOp(string(cached), 2))), "an old version")
	require.True(t, mayBlock(t, m, txnOf(deleteOp("a", "b"))), "a range")
}

// Earlier requests of a batch change the branches that later transactions take.
func TestMayBlock_FindsEachBatchThatWaitsForTheDisk(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var passed, waited int
	for range 10 {
		m, fs := coldMachineWithCache(t)
		for first := 0; first < coldKeys; first += 2 {
			before := m.View().Keys.Revision
			keys := [][]byte{coldKey(first), coldKey(first + 1)}
			if random.IntN(2) == 0 {
				applyAll(t, m, true, &request{Range: &pb.RangeRequest{Key: keys[0]}})
			}
			batch := []*request{
				{Put: &pb.PutRequest{Key: keys[random.IntN(2)]}},
				{Txn: randomTxn(random, keys, before)},
			}[random.IntN(2):]
			blocks := slices.ContainsFunc(batch, func(r *request) bool { return mayBlock(t, m, r) })
			fs.Evict()
			applyAll(t, m, true, batch...)
			waits := fs.Counts().Waits
			if waited += waits; !blocks {
				passed++
				require.Zero(t, waits, "%v", batch)
			}
		}
	}
	require.Greater(t, passed, 100)
	require.Greater(t, waited, 100)
}

// randomTxn returns a transaction on cold keys. Some of its gets read at revision.
func randomTxn(random *rand.Rand, keys [][]byte, revision int64) *pb.TxnRequest {
	key := func() []byte { return keys[random.IntN(len(keys))] }
	ops := func() []*pb.RequestOp {
		k := key()
		del := &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: k, PrevKv: true}}
		return [][]*pb.RequestOp{
			nil, nil,
			{rangeOp(string(k), 0)},
			{rangeOp(string(k), revision)},
			{rangeOp(string(k), 0), rangeOp(string(key()), 0)},
			{putOp(&pb.PutRequest{Key: k, PrevKv: true})},
			{{Request: del}},
		}[random.IntN(7)]
	}
	r := &pb.TxnRequest{Success: ops(), Failure: ops()}
	for range 1 + random.IntN(2) {
		c := &pb.Compare{Key: key(), TargetUnion: &pb.Compare_Version{Version: 1 + random.Int64N(4)/3}}
		if random.IntN(4) == 0 {
			c = hasValue(key())
		}
		r.Compare = append(r.Compare, c)
	}
	return r
}
