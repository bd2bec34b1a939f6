package mvcc

import (
	"encoding/binary"
	"slices"

	"etcd.alt/internal/store"
)

// page has the versions of consecutive revisions on their way from the store into the index. They are sorted by key, and
// then by revision. A page has few pointers, so the garbage collector spends no time on it.
type page struct {
	revision store.Revision // the lowest one
	keys     keys
	// fields has, for each key: the main and the sub-revision as varints, and the entry without its key.
	fields keys
}

// pages are in the order of their revisions. No page is empty.
type pages []page

func (p pages) key(at place) string { return p[at.list].keys.at(int(at.index)) }

// version makes the version at a place. The reader has parsed its entry before, so there is no error.
func (p pages) version(at place) *version {
	b := p[at.list].fields.bytesAt(int(at.index))
	main, n := binary.Uvarint(b)
	sub, m := binary.Uvarint(b[n:])
	entry := b[n+m:]
	_, v, _ := decodeEntry(entry, store.Revision{Main: int64(main), Sub: int64(sub)}, len(entry) == 0)
	return v
}

const (
	// sampleEvery is the distance between the keys that bounds looks at. It is a prime, so that the samples of full pages
	// have different ranks.
	sampleEvery = 509
	// partSamples is the number of samples from one bound to the next.
	partSamples = 32
)

// bounds returns sorted keys that divide the versions into parts of about sampleEvery × partSamples. Each bound is the least
// key of a part. The first part has no bound.
func (p pages) bounds() (bounds []string) {
	var samples []string
	at := 0
	for i := range p {
		for ; at < p[i].keys.len(); at += sampleEvery {
			samples = append(samples, p[i].keys.at(at))
		}
		at -= p[i].keys.len()
	}
	slices.Sort(samples)
	for i := partSamples; i < len(samples); i += partSamples {
		bounds = append(bounds, samples[i])
	}
	return bounds
}

// A page is full when it has reached one of these limits.
const (
	pageVersions = 1 << 15
	pageKeyBytes = 4 << 20
)

// pager makes pages from versions that arrive in the order of their revisions.
type pager struct {
	pages  pages
	next   [1]page // not sorted yet
	sorter sorter
	fields []byte // a buffer for add
}

// add adds a version. head is its entry without the key. Both are copied.
func (p *pager) add(rev store.Revision, head, key []byte) {
	next := &p.next[0]
	if next.keys.len() == 0 {
		next.revision = rev
	}
	p.sorter.list = append(p.sorter.list, place{index: uint32(next.keys.len())})
	p.fields = binary.AppendUvarint(p.fields[:0], uint64(rev.Main))
	p.fields = binary.AppendUvarint(p.fields, uint64(rev.Sub))
	p.fields = append(p.fields, head...)
	next.keys.push(view(key))
	next.fields.push(view(p.fields))
	if next.keys.len() == pageVersions || next.keys.size() >= pageKeyBytes {
		p.endPage()
	}
}

// endPage makes a page of the versions that were added since the last one.
func (p *pager) endPage() {
	next := &p.next[0]
	if next.keys.len() == 0 {
		return
	}
	order := p.sorter.take(p.next[:])
	p.pages = append(p.pages, page{next.revision, reordered(&next.keys, order), reordered(&next.fields, order)})
	next.keys.reset()
	next.fields.reset()
}

// reordered returns a copy of k in the order of the indexes of places.
func reordered(k *keys, places []place) keys {
	c := keys{bytes: make([]byte, 0, k.size()), ends: make([]uint32, 0, k.len())}
	for _, at := range places {
		c.push(k.at(int(at.index)))
	}
	return c
}
