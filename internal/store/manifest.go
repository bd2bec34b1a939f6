package store

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"strings"

	"github.com/cockroachdb/pebble/v2"
)

// The engine's manifest is a log of changes to the list of tables. The engine reads it up to the first damaged record,
// and deletes all tables that are not in the resulting list. That is correct if a crash has cut the last record short.
// After any other damage it would delete tables that are needed.
//
// A chunk of the manifest is a checksum (4 bytes), a length (2) and a type (1), little-endian, and the content. No
// chunk crosses a block boundary.
const (
	manifestBlock  = 32 << 10
	manifestHeader = 7
	manifestTypes  = 4
	manifestFirst  = 2 // chunk types up to this one begin a record
	mostManifest   = 1 << 30
	// manifestLeast is the size below which a chunk is no sign of damage before it, unless it ends the file. The manifest has the first
	// and the last key of each table, and a client can give the 8 bytes of a lease ID the form of a chunk.
	manifestLeast = manifestHeader + 16
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checkManifest returns an error if the manifest is damaged before its last record. If the end is
// truncated or damaged, it sets s.torn.
func (s *Store) checkManifest() error {
	desc, err := pebble.Peek(s.opts.Dir, s.opts.FS)
	if err != nil || !desc.Exists {
		return nil // pebble.Open creates the store or reports a better error
	}
	file, err := s.opts.FS.Open(desc.ManifestFilename)
	if err != nil {
		return err
	}
	defer file.Close()
	b, err := io.ReadAll(io.LimitReader(file, mostManifest))
	if err != nil {
		return fmt.Errorf("read %s: %w", desc.ManifestFilename, err)
	}
	end := 0
	for n := manifestChunk(b, end); n > 0; n = manifestChunk(b, end) {
		end += n
	}
	if len(bytes.TrimRight(b[end:], "\x00")) == 0 {
		return nil
	}
	s.torn = desc.ManifestFilename
	for at := end + 1; at < len(b); at++ {
		n := manifestChunk(b, at)
		if at%manifestBlock <= manifestBlock-manifestHeader && (n >= manifestLeast || at+n == len(b)) && b[at+manifestHeader-1] <= manifestFirst {
			return fmt.Errorf("%s is damaged at offset %d: whole records follow at offset %d", desc.ManifestFilename, end, at)
		}
	}
	return nil
}

// manifestChunk returns the length of the chunk at an offset, including the padding before it,
// or 0 if the chunk is not complete.
func manifestChunk(b []byte, at int) int {
	padding := 0
	if left := manifestBlock - at%manifestBlock; left < manifestHeader {
		padding = left
	}
	b = b[min(at+padding, len(b)):]
	if len(b) < manifestHeader || b[6] == 0 || b[6] > manifestTypes {
		return 0
	}
	n := manifestHeader + int(binary.LittleEndian.Uint16(b[4:]))
	if n > len(b) || (at+padding)%manifestBlock+n > manifestBlock {
		return 0
	}
	sum := crc32.Checksum(b[6:n], castagnoli)
	if binary.LittleEndian.Uint32(b) != (sum>>15|sum<<17)+0xa282ead8 {
		return 0
	}
	return padding + n
}

// blame adds the manifest to an error if the end of the manifest was cut or damaged when the store was opened. Such an end is
// harmless after a crash, because the raft log has the changes of the last record. blame returns nil for nil.
func (s *Store) blame(err error) error {
	if err == nil || s.torn == "" {
		return err
	}
	return fmt.Errorf("%w: the end of %s is damaged", err, s.torn)
}

// explainMissingTable returns an error with the name of the manifest if the engine has failed to open for lack of a table. The
// engine's own error has only the number of the table, although the manifest may be the wrong file.
func (s *Store) explainMissingTable(opening error) error {
	if !strings.Contains(opening.Error(), "(type sstable) unknown") { // the engine's error has no type
		return nil
	}
	desc, err := pebble.Peek(s.opts.Dir, s.opts.FS)
	if err != nil {
		return nil // the engine's error is enough
	}
	return fmt.Errorf("the %s file with this number is lost, or %s is outdated", tableSuffix, desc.ManifestFilename)
}
