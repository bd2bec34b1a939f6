package watch

import (
	"errors"
	"slices"
	"sync"
	"time"

	"etcd.alt/internal/mvcc"
)

const (
	// parallelReads is how many previous records are read at once from a slow disk.
	parallelReads = 16
	// slowRead is the time from which a read counts as a wait for the disk.
	slowRead = 500 * time.Microsecond
)

// previousReader reads the previous records for Step. All live watchers wait meanwhile, so it reads in parallel
// while the disk is slow. Otherwise goroutines would cost more than the reads.
type previousReader struct {
	now  func() time.Time // set by Run; without it, all reads are sequential
	slow bool
}

// complete adds the previous records to at most parallelReads events of b, which are given by their indexes.
// It stops if the batch becomes incomplete.
func (p *previousReader) complete(view *mvcc.View, b *batch, events []int) error {
	switch {
	case p.now == nil || len(events) < 2:
		return p.inSequence(view, b, events)
	case p.slow:
		return p.inParallel(view, b, events)
	}
	began := p.now()
	err := p.inSequence(view, b, events)
	p.slow = p.now().Sub(began) >= 2*slowRead
	return err
}

func (p *previousReader) inSequence(view *mvcc.View, b *batch, events []int) error {
	for _, i := range events {
		if b.incomplete = b.bytes > completeBytes; b.incomplete {
			break
		}
		c := b.events.at(i).change
		prev, err := view.Previous(c, b.previous[:0])
		if err != nil {
			return err
		}
		b.complete(i, c, prev)
	}
	return nil
}

func (p *previousReader) inParallel(view *mvcc.View, b *batch, events []int) error {
	var (
		records [parallelReads][]byte
		failed  [parallelReads]error
		slow    [parallelReads]bool
		reading sync.WaitGroup
	)
	for k, i := range events {
		reading.Go(func() {
			began := p.now()
			records[k], failed[k] = view.Previous(b.events.at(i).change, nil)
			slow[k] = p.now().Sub(began) >= slowRead
		})
	}
	reading.Wait()
	p.slow = slices.Contains(slow[:], true)
	if err := errors.Join(failed[:]...); err != nil {
		return err
	}
	for k, i := range events {
		if b.incomplete = b.bytes > completeBytes; b.incomplete {
			break
		}
		b.complete(i, b.events.at(i).change, records[k])
	}
	return nil
}
