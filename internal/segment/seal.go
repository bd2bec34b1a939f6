package segment

import (
	"bytes"
	"errors"

	"github.com/cockroachdb/pebble/v2/vfs"

	"etcd.alt/internal/hardlink"
)

// seal writes the index of a segment over the existing one. If a crash has left the segment without an index, seal
// appends one at the end of the file.
func (p *part) seal() error {
	end := footer{index: p.end, entries: p.entries, last: Revision{max(p.last.Main, p.from), p.last.Sub}}
	index := end.append(nil, p.from)
	if !p.hasIndex(index) {
		if err := p.unshare(); err != nil {
			return err
		}
	}
	f, err := p.fs.OpenReadWrite(p.path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	at := p.index
	if at == 0 {
		info, err := f.Stat()
		if err != nil {
			return errors.Join(err, f.Close())
		}
		at = info.Size()
	}
	if at+int64(entryBytes*len(p.entries)) > maxOffset {
		return f.Close() // the index does not fit, so the next start scans the records again
	}
	_, err = f.WriteAt(index, at)
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// hasIndex reports whether the file already has these bytes as its index and footer.
func (p *part) hasIndex(index []byte) bool {
	found := make([]byte, len(index))
	return p.index != 0 && p.read(found, p.index) == nil && bytes.Equal(found, index)
}

// unshare replaces the file with a copy if another store has a hard link to it. That store may need more records, or still append.
func (p *part) unshare() error {
	if replaced, err := hardlink.Unshare(p.fs, p.path, p.path+unfinishedSuffix); !replaced {
		return err
	}
	own, err := p.fs.Open(p.path, vfs.RandomReadsOption)
	if err != nil {
		return err
	}
	shared := p.reads
	p.reads = own
	return shared.Close()
}
