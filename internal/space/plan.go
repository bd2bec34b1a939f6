package space

// Plan has the limits for a file system of a given size. All figures are bytes. They are capped
// fractions of the total size, so that small disks are usable. From 1 GiB on they are constant,
// except for Low and Fine, which depend on the size of the store.
type Plan struct {
	// MemTable is the size of a memtable of the store. Up to memTables of them may be full and
	// unflushed when writes stop.
	MemTable int64
	// Segment is the size of a segment of the raft log.
	Segment int64
	// Low is the free space below which writes are refused. It is enough for the memtables, a
	// segment, and the output of a compaction: its inputs exist until it ends. In a small store,
	// one compaction may rewrite the whole store.
	Low int64
	// Fine is the free space above which writes are accepted again.
	Fine int64
	// Critical is the free space below which the reserve is deleted. It is enough for the
	// memtables alone.
	Critical int64
	// Reserve is the size of the reserve.
	Reserve int64
}

const (
	mib = 1 << 20

	// memTables is the number of full memtables above which the store blocks writes.
	memTables = 4

	mostMemTable  = 16 * mib
	leastMemTable = 1 * mib
	mostSegment   = 64 * mib
	leastSegment  = 4 * mib
	// mostCompaction is the size of ten large tables. The engine ends an output table before it
	// overlaps more than ten tables of the level below.
	mostCompaction = 640 * mib
	mostReserve    = 32 * mib
	mostMargin     = 64 * mib
)

// PlanFor returns the plan for a file system of total bytes with a store of stored bytes.
func PlanFor(total, stored int64) Plan {
	p := Plan{
		MemTable: max(min(total/64, mostMemTable), leastMemTable),
		Segment:  max(min(total/16, mostSegment), leastSegment),
		Critical: min(total/16, memTables*mostMemTable),
		Reserve:  min(total/32, mostReserve),
	}
	p.Low = p.Critical + min(total/16, mostSegment) + min(stored, mostCompaction)
	p.Fine = p.Low + min(total/16, mostMargin)
	return p
}
