package segment

import "fmt"

// Revision names a record: the transaction, and the number of the change in it.
type Revision struct{ Main, Sub int64 }

// Compare orders revisions: it returns a negative number if r comes before o.
func (r Revision) Compare(o Revision) int {
	switch {
	case r == o:
		return 0
	case r.Main < o.Main || r.Main == o.Main && r.Sub < o.Sub:
		return -1
	}
	return 1
}

func (r Revision) String() string { return fmt.Sprintf("%d/%d", r.Main, r.Sub) }

// Record is a record in memory. Its value does not change.
type Record struct {
	Revision  Revision
	Tombstone bool
	Value     []byte
}

// Bytes returns the size of the record in a segment, including its header.
func (r *Record) Bytes() int64 { return recordBytes + int64(len(r.Value)) }
