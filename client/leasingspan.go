package client

import (
	"bytes"
	"cmp"
	"slices"

	"etcd.alt/api/etcdserverpb"
)

// span is a key that a write may change, or a range of keys if there is an end.
type span struct{ key, end []byte }

// written appends the spans that ops may write, including those of nested transactions, to the given slice.
func written(ops []*etcdserverpb.RequestOp, all []span) []span {
	for _, op := range ops {
		switch op := op.Request.(type) {
		case *etcdserverpb.RequestOp_RequestPut:
			all = append(all, span{op.RequestPut.Key, nil})
		case *etcdserverpb.RequestOp_RequestDeleteRange:
			all = append(all, span{op.RequestDeleteRange.Key, op.RequestDeleteRange.RangeEnd})
		case *etcdserverpb.RequestOp_RequestTxn:
			all = written(op.RequestTxn.Failure, written(op.RequestTxn.Success, all))
		}
	}
	return all
}

// merged returns spans that cover all, and no more than most of them unless that is below 1. It may reorder all.
//
// The keys between merged spans are dropped from all caches. So it merges the neighbours with the longest common prefixes.
func merged(all []span, most int) []span {
	if most = max(most, 1); len(all) <= most {
		return all
	}
	slices.SortFunc(all, func(a, b span) int { return bytes.Compare(a.key, b.key) })
	ends := make([]int, len(all)-1) // the indexes at which a group may end
	for i := range ends {
		ends[i] = i + 1
	}
	shared := func(end int) int { return commonPrefix(all[end-1].key, all[end].key) }
	slices.SortStableFunc(ends, func(a, b int) int { return cmp.Compare(shared(a), shared(b)) })
	ends = append(ends[:most-1], len(all))
	slices.Sort(ends)
	spans, begin := make([]span, 0, most), 0
	for _, end := range ends {
		spans, begin = append(spans, covering(all[begin:end])), end
	}
	return spans
}

// commonPrefix returns the length of the common prefix of two keys.
func commonPrefix(a, b []byte) (n int) {
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return n
}

// covering returns the smallest span that covers some, which are in the order of their keys.
func covering(some []span) span {
	if len(some) == 1 {
		return some[0]
	}
	whole := span{key: some[0].key}
	for _, s := range some {
		end := s.end
		if len(end) == 0 {
			end = append(bytes.Clone(s.key), 0)
		}
		if string(end) == "\x00" { // all keys from whole.key on
			return span{whole.key, end}
		}
		if bytes.Compare(end, whole.end) > 0 {
			whole.end = end
		}
	}
	return whole
}
