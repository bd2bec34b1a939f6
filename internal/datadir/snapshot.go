package datadir

import (
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"etcd.alt/internal/store"
	"etcd.alt/internal/unlink"
)

// snapshots has the copies of the store for other members, and the stores that were received from them. It is safe for
// concurrent use.
type snapshots struct {
	mu struct {
		sync.Mutex
		made      int
		copies    map[uint64]string // directories of copies, by the index of their last entry
		received  []*received       // complete, and not in force
		undeleted []string          // directories of copies after a failed deletion
	}
	writing   sync.Mutex // held while a copy without hard links is admitted and written
	receiving atomic.Bool
	stuck     atomic.Int32   // engines of copies in format 2 that have failed to write
	deleting  sync.WaitGroup // the goroutines of inBackground
}

// mostStuck limits snapshots.stuck. Such an engine cannot be closed, so it keeps its memory and its descriptors.
const mostStuck = 3

// received is a store that came from another member.
type received struct {
	index, term uint64
	name        string
	store       *store.Store
}

const copyPrefix = "copy-"

// These match the names of copies and stores. Similar names, such as store-1.bak, belong to an operator.
var (
	copyName  = regexp.MustCompile(`^copy-\d+$`)
	storeName = regexp.MustCompile(`^store-(1|\d+-\d+-\d+(\.db)?)$`) // for .db, see ReceiveDatabase
)

// copyDir returns the directory of the next copy.
func (d *Data) copyDir() string {
	s := &d.snapshots
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.made++
	return d.directory.file(fmt.Sprintf("%s%d", copyPrefix, s.mu.made))
}

// shared implements store.Options.Shared.
func (d *Data) shared() bool {
	names, _ := d.directory.fs.List(d.directory.home) // after an error, the rewrite reports its own
	return d.snapshots.receiving.Load() || slices.ContainsFunc(names, copyName.MatchString)
}

// Checkpoint makes a durable copy of the store for another member, and returns its last entry.
// Discard deletes the copy.
func (d *Data) Checkpoint() (store.Applied, error) {
	c, err := d.Copy(d.copies)
	if err != nil {
		return store.Applied{}, err
	}
	a, dir := c.Applied, c.dir
	if err := c.closeStore(); err != nil {
		return store.Applied{}, errors.Join(err, c.remove())
	}
	s := &d.snapshots
	s.mu.Lock()
	old, ok := s.mu.copies[a.Index]
	s.mu.copies[a.Index] = dir
	s.mu.Unlock()
	if ok {
		err = d.removeCopy(old)
	}
	return a, err
}

// Archive returns the copy that ends at entry index, as an archive. The caller closes it.
func (d *Data) Archive(index uint64) (io.ReadCloser, error) {
	dir, err := d.copyOf(index)
	if err != nil {
		return nil, err
	}
	a, err := newArchive(d.directory.fs, dir)
	if err != nil {
		return nil, d.CopyError(index, err)
	}
	return copyArchive{a, d, index}, nil
}

// copyArchive reads a copy that Discard may delete meanwhile.
type copyArchive struct {
	*archive
	data  *Data
	index uint64
}

// Read implements io.Reader. It fails as soon as the copy is discarded, because the rest of the transfer would be in vain.
func (a copyArchive) Read(p []byte) (int, error) {
	n, err := a.archive.Read(p)
	if dir, _ := a.data.copyOf(a.index); dir != a.dir && err != io.EOF { // a later copy may have the same index
		return 0, discarded(a.index)
	}
	return n, err
}

// ArchiveFormat2 is Archive in the format that members of the first released version read. It writes a second copy,
// which the callback adapt may change, and which outlasts Discard. When the archive is closed, that copy is deleted in the background, as by Retire.
func (d *Data) ArchiveFormat2(index uint64, adapt func(*store.Store) error, failed func(error)) (io.ReadCloser, error) {
	if d.snapshots.stuck.Load() >= mostStuck {
		return nil, fmt.Errorf("datadir: %d copies in format 2 have failed to write: check the disk, and restart this member or move the leadership", mostStuck)
	}
	from, err := d.OpenCopy(index)
	if err != nil {
		return nil, err
	}
	dir := d.copyDir()
	bytes, err := from.DiskBytes()
	if err == nil && d.options.Room != nil {
		err = d.options.Room(int64(bytes))
	}
	if err == nil {
		err = from.CopyToFormat2(d.copies, dir, adapt)
	}
	closed := from.Close()
	err = store.Join(err, closed)
	if errors.Is(err, store.ErrDead) && !errors.Is(closed, store.ErrDead) { // the engine of the second copy has failed
		d.snapshots.stuck.Add(1)
	} else {
		err = d.CopyError(index, err)
	}
	var a *archive
	if err == nil {
		a, err = newArchive(d.directory.fs, dir)
	}
	if err != nil {
		return nil, errors.Join(err, d.removeCopy(dir))
	}
	return d.temporary(a, failed), nil
}

// temporaryArchive reads a directory that is deleted when it is closed.
type temporaryArchive struct {
	*archive
	discard func()
}

func (d *Data) temporary(a *archive, failed func(error)) *temporaryArchive {
	return &temporaryArchive{a, sync.OnceFunc(func() { d.discard(a.dir, failed) })}
}

// Close closes the archive and starts the deletion of its directory.
func (a *temporaryArchive) Close() error {
	defer a.discard()
	return a.archive.Close()
}

// OpenCopy opens the copy that ends at entry index, read-only. The caller closes it.
func (d *Data) OpenCopy(index uint64) (*store.Store, error) {
	dir, err := d.copyOf(index)
	if err != nil {
		return nil, err
	}
	o := d.options.Store
	o.Dir, o.ReadOnly, o.OnFatal, o.OnFlush, o.AroundCommit = dir, true, nil, nil, nil
	return store.Open(o)
}

// CopyError returns the error to report for a failed read of the copy that ends at entry index. If Discard has deleted the copy
// meanwhile, err would blame its missing files on the disk.
func (d *Data) CopyError(index uint64, err error) error {
	if _, gone := d.copyOf(index); err != nil && gone != nil {
		return discarded(index)
	}
	return err
}

func discarded(index uint64) error {
	return fmt.Errorf("datadir: the copy up to entry %d was discarded while it was read", index)
}

// copyOf returns the directory of the copy that ends at entry index.
func (d *Data) copyOf(index uint64) (string, error) {
	s := &d.snapshots
	s.mu.Lock()
	defer s.mu.Unlock()
	dir, ok := s.mu.copies[index]
	if !ok {
		return "", fmt.Errorf("datadir: there is no copy that goes up to entry %d", index)
	}
	return dir, nil
}

// Discard deletes the copy that ends at entry index. Its open readers may get an error. The files
// are deleted in the background, as by Retire.
func (d *Data) Discard(index uint64, failed func(error)) {
	s := &d.snapshots
	s.mu.Lock()
	dir, ok := s.mu.copies[index]
	delete(s.mu.copies, index)
	s.mu.Unlock()
	if ok {
		d.discard(dir, failed)
	}
}

// discard deletes the copy in dir in the background.
func (d *Data) discard(dir string, failed func(error)) {
	d.inBackground(func() error { return d.removeCopy(dir) }, failed)
}

// mostReceived limits the received stores that wait for Take or Drop: one that is about to be installed, and one that
// arrived after it.
const mostReceived = 2

// Receive makes a store from an archive that another member has made at (index, term). The store is durable, and
// stays beside the one in force until Take or Drop. Receive fails if another store is being received, if the same
// store is already waiting, or if mostReceived stores are waiting. If the store is already in force, Receive reads
// the archive and does nothing else.
func (d *Data) Receive(index, term uint64, r io.Reader) error {
	return d.receiveUnlessInForce(index, term, r, d.unpacker(r))
}

// unpacker returns a function that makes a store from the archive in r.
func (d *Data) unpacker(r io.Reader) func(dir string) error {
	return func(dir string) error {
		return unpack(d.directory.fs, dir, r, d.options.RoomToReceive, d.options.Pace())
	}
}

// ReceiveDatabase does the same as Receive for a state in another format. It saves the data in
// a file, and calls fill to write the state from the file into an empty store.
func (d *Data) ReceiveDatabase(index, term uint64, r io.Reader, fill func(path string, to *store.Store) error) error {
	return d.receiveUnlessInForce(index, term, r, func(dir string) error {
		path := dir + ".db"
		bytes, err := d.save(path, r)
		if err == nil && d.options.Room != nil { // the store needs space in addition to the file
			err = d.options.Room(bytes)
		}
		if err == nil {
			err = d.fill(dir, func(to *store.Store) error { return fill(path, to) })
		}
		return errors.Join(err, wrap(d.directory.fs.RemoveAll(path)))
	})
}

// save copies r to a file and returns the size. It fails if Options.Room reports that the disk is too full.
func (d *Data) save(path string, r io.Reader) (bytes int64, err error) {
	f, err := d.directory.fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return 0, wrap(err)
	}
	for err == nil {
		if d.options.Room != nil {
			err = d.options.Room(saveStep)
		}
		if err == nil {
			var n int64
			n, err = io.CopyN(f, r, saveStep)
			bytes += n
		}
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return bytes, errors.Join(err, wrap(f.Close()))
}

// saveStep is how many bytes save writes between two checks of the free disk space.
const saveStep = 16 << 20

// fill creates a store in dir with this member's identity, so that adopt accepts it. It calls write
// to add the state.
func (d *Data) fill(dir string, write func(*store.Store) error) error {
	o := d.options.Store
	o.Dir = dir
	s, err := store.Open(o)
	if err != nil {
		return err
	}
	b := s.NewBatch()
	b.SetIdentity(d.Identity)
	if err = b.Commit(); err == nil {
		err = write(s)
	}
	return store.Join(err, s.Close())
}

// receivedPrefix returns the beginning of the name of each store that is received at (index, term).
func receivedPrefix(index, term uint64) string {
	return fmt.Sprintf("%s%d-%d-", storePrefix, term, index)
}

// receiveUnlessInForce calls receiveBy. If the store in force was received at (index, term), it only reads r to its end.
func (d *Data) receiveUnlessInForce(index, term uint64, r io.Reader, make func(dir string) error) error {
	current, err := d.directory.store()
	if err != nil {
		return err
	}
	if strings.HasPrefix(current, d.directory.file(receivedPrefix(index, term))) {
		// The snapshot is already installed, but this member crashed before it answered. Raft answers the sender when
		// it gets the snapshot's message.
		_, err := io.Copy(io.Discard, r)
		return err
	}
	return d.receiveBy(index, term, make)
}

// receiveBy calls make to write a store into a new directory, and keeps that store for Take or Drop.
func (d *Data) receiveBy(index, term uint64, make func(dir string) error) error {
	s := &d.snapshots
	if !s.receiving.CompareAndSwap(false, true) {
		return errors.New("datadir: another snapshot is being received")
	}
	defer s.receiving.Store(false)
	in := &received{index: index, term: term}
	current, err := d.directory.store()
	if err != nil {
		return err
	}
	s.mu.Lock()
	for in.name == "" || d.directory.file(in.name) == current { // the count begins anew in each process
		s.mu.made++
		in.name = fmt.Sprintf("%s%d", receivedPrefix(index, term), s.mu.made)
	}
	waiting := len(s.mu.received)
	there := slices.ContainsFunc(s.mu.received, in.same)
	s.mu.Unlock()
	if there || waiting >= mostReceived {
		return fmt.Errorf("datadir: %d snapshots that were received wait to be installed", waiting)
	}
	if err := d.receive(in, make); err != nil {
		return errors.Join(err, wrap(d.directory.fs.RemoveAll(d.directory.file(in.name))))
	}
	s.mu.Lock()
	s.mu.received = append(s.mu.received, in)
	s.mu.Unlock()
	return nil
}

func (in *received) same(o *received) bool { return in.index == o.index && in.term == o.term }

// take removes and returns the store that was received at (index, term), or nil.
func (s *snapshots) take(index, term uint64) *received {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(s.mu.received, (&received{index: index, term: term}).same)
	if i < 0 {
		return nil
	}
	in := s.mu.received[i]
	s.mu.received = slices.Delete(s.mu.received, i, i+1)
	return in
}

// Drop deletes a store that was received at (index, term) and will not be used. The files are deleted in the
// background, as by Retire.
func (d *Data) Drop(index, term uint64, failed func(error)) {
	if in := d.snapshots.take(index, term); in != nil {
		d.inBackground(func() error { return d.drop(in) }, failed)
	}
}

func (d *Data) drop(in *received) error {
	return store.Join(in.store.Close(), d.remove(d.directory.file(in.name)))
}

// dropReceived deletes all received stores that were not used.
func (d *Data) dropReceived() error {
	s := &d.snapshots
	s.mu.Lock()
	all := s.mu.received
	s.mu.received = nil
	s.mu.Unlock()
	var errs []error
	for _, in := range all {
		errs = append(errs, d.drop(in))
	}
	return errors.Join(errs...)
}

func (d *Data) receive(in *received, make func(dir string) error) error {
	dir, fs := d.directory.file(in.name), d.directory.fs
	if err := fs.RemoveAll(dir); err != nil {
		return wrap(err)
	}
	if err := fs.MkdirAll(dir, 0o700); err != nil {
		return wrap(err)
	}
	if err := make(dir); err != nil {
		return err
	}
	o := d.options.Store
	o.Dir = dir
	var err error
	if in.store, err = store.Open(o); err != nil {
		return err
	}
	if err = d.adopt(in); err == nil {
		err = d.directory.syncDir(d.directory.home)
	}
	if err != nil {
		return store.Join(err, in.store.Close())
	}
	return nil
}

// adopt checks that a received store is of this cluster and has the announced index and term, and
// writes this member's identity into it.
func (d *Data) adopt(in *received) error {
	a, _, err := in.store.Applied()
	if err != nil {
		return err
	}
	id, ok, err := in.store.Identity()
	switch {
	case err != nil:
		return err
	case !ok || id.ClusterID != d.Identity.ClusterID:
		return fmt.Errorf("datadir: the snapshot is of cluster %x, this member is of cluster %x", id.ClusterID, d.Identity.ClusterID)
	case a.Index != in.index || a.Term != in.term:
		return fmt.Errorf("datadir: the snapshot was announced as entry %d of term %d and is entry %d of term %d", in.index, in.term, a.Index, a.Term)
	}
	b := in.store.NewBatch()
	b.SetIdentity(d.Identity)
	if err := b.Commit(); err != nil {
		return err
	}
	return in.store.Flush()
}

// Received is a store that Take has returned. Switch can put it in force.
type Received struct {
	// Store is open.
	Store *store.Store

	in *received
}

// Take returns the store that was received at (index, term). Ownership passes to the caller, which can put the
// store in force with Switch.
func (d *Data) Take(index, term uint64) (*Received, error) {
	in := d.snapshots.take(index, term)
	if in == nil {
		return nil, fmt.Errorf("datadir: there is no snapshot of entry %d of term %d to install", index, term)
	}
	return &Received{in.store, in}, nil
}

// SwitchAtStart puts a received store in force for the next Open, durably. Store still returns the old one, so the
// caller must close both, and the directory.
func (d *Data) SwitchAtStart(to *Received) error { return d.directory.point(to.in.name) }

// Switch puts a received store in force, durably. It returns the old store, which is still open. Pass that to
// Retire once new readers get the new store.
//
// load, if set, is called when a restart would use the new store, while Store still returns the old one. If load fails,
// Switch puts the old store in force again.
func (d *Data) Switch(to *Received, load func() error) (old *store.Store, err error) {
	if err := d.SwitchAtStart(to); err != nil {
		return nil, err
	}
	if load != nil {
		if err := load(); err != nil {
			return nil, store.Join(err, d.directory.point(d.directory.fs.PathBase(d.Store().Dir())))
		}
	}
	return d.store.Swap(to.Store), nil
}

// Retire closes and deletes a store that is no longer in force, after its last reader has finished. The work runs
// in the background and reports an error to failed. Close waits for it, unless Options.Background is set.
func (d *Data) Retire(old *store.Store, failed func(error)) {
	d.inBackground(func() error { return errors.Join(old.Retire(), d.remove(old.Dir())) }, failed)
}

// remove deletes a copy or a store that is not in force. Until StopCopies, it frees the space in steps. A copy takes much
// space, too, if a compaction has removed its files from the store. Each step takes a sync, so remove is not for the end of a
// transfer that another member waits for.
func (d *Data) remove(path string) error {
	return wrap(unlink.All(d.copies, d.directory.fs, path, d.options.Pace()))
}

// inBackground runs the deletion of a store, and passes its error to failed. The caller is usually the raft loop, and
// the deletion of some gigabytes can take longer than an election timeout.
func (d *Data) inBackground(remove func() error, failed func(error)) {
	background := d.options.Background
	if background == nil {
		background = d.snapshots.deleting.Go
	}
	background(func() {
		if err := remove(); err != nil {
			failed(err)
		}
	})
}

// clearStores deletes the copies and the unused stores that an earlier process has left beside the
// store in force.
func (d *directory) clearStores(current string) error {
	dir := d.fs.PathDir(current)
	names, err := d.list(dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		path := d.fs.PathJoin(dir, name)
		if (copyName.MatchString(name) || storeName.MatchString(name)) && path != current {
			if err := d.fs.RemoveAll(path); err != nil {
				return wrap(err)
			}
		}
	}
	return nil
}
