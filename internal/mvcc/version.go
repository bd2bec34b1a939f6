package mvcc

import (
	"sync/atomic"
	"unsafe"

	"etcd.alt/internal/store"
)

// version is one state of one key. Once it is in a tree, only the fields cached and older change. There
// is a version for each record of the store, so its size is kept to 48 bytes.
type version struct {
	main   int64 // mod_revision
	create int64 // create_revision
	count  int64 // puts since creation; 0 for a tombstone
	// set to nil by the sweep when no reader can need older versions
	older  atomic.Pointer[version]
	cached atomic.Pointer[value]
	sub    uint32 // the highest bit means that the version has a lease
	size   uint32 // bytes of the encoded KeyValue; 0 for a tombstone
}

// leased is a version with a lease. The type is separate because few versions have one.
type leased struct {
	version
	lease int64
}

const leasedBit = 1 << 31

// newVersion returns a version that is not visible yet.
func newVersion(rev store.Revision, create, count, lease int64) *version {
	if lease == 0 {
		return &version{main: rev.Main, sub: uint32(rev.Sub), create: create, count: count}
	}
	return &(&leased{version{main: rev.Main, sub: uint32(rev.Sub) | leasedBit, create: create, count: count}, lease}).version
}

func (v *version) live() bool { return v != nil && v.count > 0 }

func (v *version) revision() store.Revision {
	return store.Revision{Main: v.main, Sub: int64(v.sub &^ leasedBit)}
}

// record names the record of the version in the store.
func (v *version) record() store.Wanted {
	return store.Wanted{Revision: v.revision(), Size: int(v.size)}
}

// lease returns the lease of the version, or 0 for none.
func (v *version) lease() int64 {
	if v.sub&leasedBit == 0 {
		return 0
	}
	return (*leased)(unsafe.Pointer(v)).lease // newVersion allocated v as the first field of a leased
}

// at returns the newest version at or below revision main in the chain of v, or nil if the key
// did not exist yet.
func (v *version) at(main int64) *version {
	for v.after(main) {
		v = v.older.Load()
	}
	return v
}

// toward is like at, but stops when it has passed n versions.
func (v *version) toward(main int64, n int) *version {
	for ; n > 0 && v.after(main); n-- {
		v = v.older.Load()
	}
	return v
}

// after reports whether v exists and is newer than revision main.
func (v *version) after(main int64) bool { return v != nil && v.main > main }

// liveAt returns the version that a reader at main sees, or nil if the key does not exist or
// is deleted.
func (v *version) liveAt(main int64) *version {
	if v := v.at(main); v.live() {
		return v
	}
	return nil
}
