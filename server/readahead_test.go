package server

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/test/colddisk"
)

// scatteredKeys is the number of keys of a scattered member.
const scatteredKeys = 120

// scattered is a member with values that are only on its disk, and far from each other. A small value shares its block with a large one.
type scattered struct {
	*testing.T
	conn *grpc.ClientConn
	fs   *colddisk.FS
	size int // of each value
}

func (scattered) key(i int) []byte { return fmt.Appendf(nil, "k%03d", i) }

func (s scattered) value(key []byte) []byte { return bytes.Repeat(key, s.size/len(key)) }

func startScattered(t *testing.T, size int) scattered {
	c := testConfig(t)
	m := start(t, c)
	s := scattered{t, dial(t, m), colddisk.New(vfs.Default), size}
	put := func(key, value []byte) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key, Value: value}}}
	}
	for i := range scatteredKeys {
		key := s.key(i * 7 % scatteredKeys)
		s.txn(put(key, s.value(key)), put([]byte("b"), make([]byte, 40<<10)))
	}
	require.NoError(t, m.Close())
	m, err := startIn(t.Context(), onDisk(s.fs), c, zap.NewNop())
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, m.Close()) })
	s.conn = dial(t, m)
	s.fs.Evict()
	return s
}

func (s scattered) txn(ops ...*pb.RequestOp) *pb.TxnResponse {
	res, err := call[pb.TxnResponse](s.T, s.conn, "KV/Txn", &pb.TxnRequest{Success: ops})
	require.NoError(s, err)
	return res
}

// getAll gets each key in a transaction that begins with ops.
func (s scattered) getAll(ops ...*pb.RequestOp) {
	first := len(ops)
	for i := range scatteredKeys {
		ops = append(ops, &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: s.key(i)}}})
	}
	responses := s.txn(ops...).Responses[first:]
	for i := range scatteredKeys {
		require.Equal(s, s.value(s.key(i)), responses[i].GetResponseRange().Kvs[0].Value)
	}
}

// watchAll reads one event for each key, in the order of the revisions, and checks its value or its previous one.
func (s scattered) watchAll(from int64, previous bool) {
	w := openWatch(s.T, s.conn)
	w.create(&pb.WatchCreateRequest{Key: []byte("k"), RangeEnd: []byte("l"), StartRevision: from, PrevKv: previous})
	for seen := map[string]bool{}; len(seen) < scatteredKeys; {
		for _, e := range w.next().Events {
			kv := e.Kv
			require.False(s, seen[string(kv.Key)], "a second event of %s", kv.Key)
			require.GreaterOrEqual(s, kv.ModRevision, from)
			seen[string(kv.Key)], from = true, kv.ModRevision
			if previous {
				kv = e.PrevKv
			}
			require.Equal(s, s.value(e.Kv.Key), kv.GetValue())
		}
	}
}

func TestReadAhead_CallsWaitOnceForManyRecords(t *testing.T) {
	remove := func(key, end string) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte(key), RangeEnd: []byte(end)}}}
	}
	// This range has 62 KiB, so large values after it are read later.
	fillsRoom := func(s scattered) *pb.RequestOp {
		_, err := call[pb.PutResponse](s.T, s.conn, "KV/Put", &pb.PutRequest{Key: []byte("a"), Value: make([]byte, 62<<10)})
		require.NoError(s, err)
		return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("a")}}}
	}
	for name, c := range map[string]struct {
		size int
		read func(scattered)
	}{
		"small gets":            {100, func(s scattered) { s.getAll() }},
		"large gets":            {5000, func(s scattered) { s.getAll(fillsRoom(s)) }},
		"large gets of a write": {5000, func(s scattered) { s.getAll(fillsRoom(s), remove("b", "")) }},
		"history":               {5000, func(s scattered) { s.watchAll(1, false) }},
		"previous values":       {5000, func(s scattered) { s.watchAll(s.txn(remove("k", "l")).Header.Revision, true) }},
		"small history":         {100, func(s scattered) { s.watchAll(1, false) }},
		"small previous values": {100, func(s scattered) { s.watchAll(s.txn(remove("k", "l")).Header.Revision, true) }},
		"sorted by value": {100, func(s scattered) {
			res, err := call[pb.RangeResponse](s.T, s.conn, "KV/Range", &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), SortTarget: pb.RangeRequest_VALUE})
			require.NoError(s, err)
			require.Len(s, res.Kvs, scatteredKeys)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startScattered(t, c.size)
			c.read(s)
			counts := s.fs.Counts()
			require.Contains(t, []int{1, 2}, counts.Waits, "at most the first record, and a window")
			require.Less(t, counts.Bytes, scatteredKeys*12<<10, "the pages between the records")
		})
	}
}

func TestReadAhead_GoesOnAfterTheFirstWindow(t *testing.T) {
	t.Parallel()
	s := startScattered(t, 30_000)
	s.getAll()
	require.LessOrEqual(t, s.fs.Counts().Waits, 6, "3.6 MB are four windows")
}

func TestGet_SkipsALargeNeighbour(t *testing.T) {
	t.Parallel()
	s := startScattered(t, 100)
	res, err := call[pb.RangeResponse](t, s.conn, "KV/Range", &pb.RangeRequest{Key: s.key(9)})
	require.NoError(t, err)
	require.Equal(t, s.value(s.key(9)), res.Kvs[0].Value)
	require.Contains(t, []int{4 << 10, 8 << 10}, s.fs.Counts().Bytes)
}
