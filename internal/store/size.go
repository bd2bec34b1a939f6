package store

import "github.com/cockroachdb/pebble/v2"

// DiskBytes returns the bytes of the store's files. It blocks while the engine syncs its manifest.
func (s *Store) DiskBytes() (uint64, error) {
	if err := s.await(s.measureEngine); err != nil {
		return 0, err
	}
	return s.KnownBytes(), nil
}

// KnownBytes is like DiskBytes, but never waits for the disk. The engine's files count with their size at the last call of
// DiskBytes, or at Open.
func (s *Store) KnownBytes() uint64 { return s.engineBytes.Load() + uint64(s.records.Bytes()) }

func (s *Store) measureEngine() { s.engineBytes.Store(s.db.Metrics().DiskSpaceUsage()) }

// Work has the bytes of tables that the engine has written since Open.
type Work struct{ Flushed, Compacted, Moved uint64 }

// Work returns the engine's write counters, or zeros if the store is dead.
func (s *Store) Work() (w Work) {
	var m *pebble.Metrics
	if s.await(func() { m = s.db.Metrics() }) != nil {
		return w
	}
	for _, level := range m.Levels {
		w.Flushed += level.TableBytesFlushed
		w.Compacted += level.TableBytesCompacted
		w.Moved += level.TableBytesMoved
	}
	return w
}
