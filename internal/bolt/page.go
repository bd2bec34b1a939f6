package bolt

import (
	"encoding/binary"
	"hash/fnv"
)

const (
	pageSize = 4096 // of the files that Write makes

	pageHeaderBytes = 16 // id 8, flags 2, count 2, overflow 4
	elementBytes    = 16 // leaf: flags 4, offset 4, key 4, value 4; branch: offset 4, key 4, page 8
	bucketBytes     = 16 // page of the root 8, sequence 8

	metaMagic   = 0xED0CDAED
	metaVersion = 2
	metaBytes   = 64 // with its checksum
)

// The flags of a page.
const (
	branchPage   = 0x01
	leafPage     = 0x02
	metaPage     = 0x04
	freelistPage = 0x10
)

// bucketElement is the flag of a leaf's element with a bucket as its value.
const bucketElement = 0x01

// native is the byte order of the files that Write makes. bbolt reads only files in the byte order of its processor.
var native = binary.NativeEndian

// meta has the contents of the first two pages.
type meta struct {
	order    binary.ByteOrder // of a file that was read
	pageSize uint32
	root     uint64 // page of the tree of buckets
	freelist uint64 // page of the list of free pages
	pages    uint64 // number of pages in the file
	txid     uint64 // of the transaction that wrote the meta data
}

func appendPageHeader(b []byte, id uint64, flags, count uint16, overflow uint32) []byte {
	b = native.AppendUint64(b, id)
	b = native.AppendUint16(b, flags)
	b = native.AppendUint16(b, count)
	return native.AppendUint32(b, overflow)
}

func (m *meta) append(b []byte) []byte {
	begin := len(b)
	b = native.AppendUint32(b, metaMagic)
	b = native.AppendUint32(b, metaVersion)
	b = native.AppendUint32(b, m.pageSize)
	b = native.AppendUint32(b, 0)
	b = native.AppendUint64(b, m.root)
	b = native.AppendUint64(b, 0)
	b = native.AppendUint64(b, m.freelist)
	b = native.AppendUint64(b, m.pages)
	b = native.AppendUint64(b, m.txid)
	return native.AppendUint64(b, checksum(b[begin:]))
}

// parseMeta returns the meta data in b, which is metaBytes long. ok is false if it is
// damaged or of an unknown version.
func parseMeta(b []byte) (m meta, ok bool) {
	var order binary.ByteOrder = binary.LittleEndian
	if order.Uint32(b) != metaMagic {
		order = binary.BigEndian
	}
	m = meta{
		order:    order,
		pageSize: order.Uint32(b[8:]),
		root:     order.Uint64(b[16:]),
		freelist: order.Uint64(b[32:]),
		pages:    order.Uint64(b[40:]),
		txid:     order.Uint64(b[48:]),
	}
	return m, order.Uint32(b) == metaMagic && order.Uint32(b[4:]) == metaVersion && order.Uint64(b[56:]) == checksum(b[:56])
}

func checksum(b []byte) uint64 {
	h := fnv.New64a()
	h.Write(b)
	return h.Sum64()
}
