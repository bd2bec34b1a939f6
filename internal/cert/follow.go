package cert

import (
	"sync/atomic"
	"time"

	"go.uber.org/zap"
)

// rereadAfter is how long an unchanged stamp is trusted. "cp -p" keeps the stamp if the new file has the time and the size of the old one.
const rereadAfter = time.Minute

// checkTimeout limits the wait for a check of the files. Their file system may hang. It is below the timeouts of the listeners
// for a handshake.
const checkTimeout = 3 * time.Second

// loaded is a state of the valid contents.
type loaded struct {
	good       *material
	generation int // changes with good
}

// warnings has a flag for each warning of warnOfDefects.
type warnings struct{ expired, early, crl, ignored bool }

// follower has the last valid contents of the files.
type follower struct {
	files  Files
	made   *SelfSigned // generates the certificate; nil if it was configured
	logger *zap.Logger

	last     atomic.Pointer[loaded]    // the result of the last check
	deadline atomic.Pointer[time.Time] // of the running check; nil if there is none

	lock chan struct{} // guards mu; it has an element while a check runs
	mu   struct {
		loaded
		seen      stamp     // the stamp of the files at the last reading
		settled   bool      // a later change will have a later modification time
		readAt    time.Time // the time of the last reading
		complaint string
		refused   *refusedCRL // of the last reading, which may have left good as it was
		warned    warnings    // those that were logged in this generation
	}
}

// follow reads the files, which must be valid. If the parameter made is not nil, the certificate is generated from it.
func follow(files Files, made *SelfSigned, logger *zap.Logger) (*follower, error) {
	if logger == nil {
		logger = zap.NewNop()
	}
	f := &follower{files: files.withDefaults(), made: made, logger: logger, lock: make(chan struct{}, 1)}
	if made != nil {
		f.files.Cert, f.files.Key = made.paths()
		if err := made.ensure(time.Now()); err != nil {
			return nil, err
		}
	}
	if err := f.files.paired(); err != nil {
		return nil, err
	}
	now, seen := time.Now(), f.files.look()
	good, err := f.files.load(material{})
	if err != nil {
		return nil, err
	}
	f.mu.good, f.mu.seen, f.mu.settled, f.mu.readAt = good, seen, !seen.fresh(now), now
	f.last.Store(new(f.mu.loaded))
	f.warnOfDefects(now)
	return f, nil
}

// warnOfDefects logs a warning if an authority is invalid, the certificate is outside its validity, or a CRL is past its NextUpdate,
// once per generation. The files remain in use. The caller holds the lock, unless the follower is not shared yet.
func (f *follower) warnOfDefects(now time.Time) {
	if err := f.mu.good.ignored; !f.mu.warned.ignored && err != nil {
		f.mu.warned.ignored = true
		f.logger.Warn("ignoring an invalid certificate in the CA file", zap.String("setting", f.files.CAName), zap.String("file", f.files.CA), zap.Error(err))
	}
	if pair := f.mu.good.pair; !f.mu.warned.expired && pair != nil && pair.Leaf.NotAfter.Before(now) {
		f.mu.warned.expired = true
		f.logger.Warn("the certificate has expired and is still in use", zap.String("setting", f.files.CertName),
			zap.String("file", f.files.Cert), zap.Time("not-after", pair.Leaf.NotAfter))
	}
	if pair := f.mu.good.pair; !f.mu.warned.early && pair != nil && pair.Leaf.NotBefore.After(now) {
		f.mu.warned.early = true
		f.logger.Warn("the certificate is not valid yet and is already in use", zap.String("setting", f.files.CertName),
			zap.String("file", f.files.Cert), zap.Time("not-before", pair.Leaf.NotBefore))
	}
	if due := f.mu.good.crl.due(); !f.mu.warned.crl && !due.IsZero() && due.Before(now) {
		f.mu.warned.crl = true
		f.logger.Warn("the CRL has expired and is still in use", zap.String("setting", f.files.CRLName),
			zap.String("file", f.files.CRL), zap.Time("next-update", due))
	}
}

// now returns the present contents of the files, after checking for changes. generation changes
// with the contents. The check runs under the lock, so concurrent handshakes wait for each other:
// for one stat per file, and for any reload. While a check takes longer than checkTimeout, now returns the previous contents.
func (f *follower) now() (m *material, generation int) {
	if f.acquire() {
		f.awaitCheck()
	}
	last := f.last.Load()
	return last.good, last.generation
}

// acquire takes the lock. It returns false if the running check has passed its deadline.
func (f *follower) acquire() bool {
	for {
		wait := checkTimeout
		running := f.deadline.Load()
		if running != nil {
			wait = time.Until(*running)
		}
		select {
		case f.lock <- struct{}{}:
			return true
		case <-time.After(wait):
			if running != nil && running == f.deadline.Load() {
				return false
			}
		}
	}
}

// awaitCheck runs check on a goroutine, which releases the lock. After checkTimeout it leaves that goroutine running.
func (f *follower) awaitCheck() {
	f.deadline.Store(new(time.Now().Add(checkTimeout)))
	done := make(chan struct{})
	go func() {
		defer close(done)
		f.check()
		f.last.Store(new(f.mu.loaded))
		f.deadline.Store(nil)
		<-f.lock
	}()
	select {
	case <-done:
	case <-time.After(checkTimeout):
		f.logger.Error("timed out reading TLS files; keeping the previous ones", zap.Strings("files", f.files.paths()))
	}
}

// check reloads the files if they have changed. The caller holds the lock.
func (f *follower) check() {
	now := time.Now()
	defer f.warnOfDefects(now) // after any reload
	if f.made != nil && f.mu.good.pair.Leaf.NotAfter.Before(now) {
		if err := f.made.ensure(now); err != nil {
			f.complain(err)
		}
	}
	seen := f.files.look()
	if f.mu.settled && seen.same(&f.mu.seen) && now.Sub(f.mu.readAt) < rereadAfter {
		return
	}
	previous := *f.mu.good
	previous.refused = f.mu.refused
	m, err := f.files.load(previous)
	f.mu.refused = m.refused
	changed := !seen.same(&f.mu.seen)
	// After an error the files are read again each time, because a change of permissions may
	// not change the stamp.
	f.mu.seen, f.mu.settled, f.mu.readAt = seen, err == nil && !seen.fresh(now), now
	reloaded := !m.same(f.mu.good)
	if reloaded {
		f.mu.good, f.mu.warned = m, warnings{}
		f.mu.generation++
		f.logger.Info("reloaded TLS files", zap.Strings("files", f.files.paths()))
	}
	switch {
	case err != nil:
		f.complain(err)
	case reloaded || changed:
		f.mu.complaint = ""
	}
}

// complain logs an error unless it repeats the previous one. The caller holds the lock.
func (f *follower) complain(err error) {
	if err.Error() != f.mu.complaint {
		f.mu.complaint = err.Error()
		f.logger.Error("failed to load changed TLS files; keeping the previous ones", zap.Error(err))
	}
}

// same reports whether the contents are equivalent. The keys need no comparison: each belongs
// to its certificate.
func (m *material) same(o *material) bool {
	if (m.pair == nil) != (o.pair == nil) || (m.pool == nil) != (o.pool == nil) || !m.crl.same(o.crl) {
		return false
	}
	if m.pair != nil {
		if len(m.pair.Certificate) != len(o.pair.Certificate) {
			return false
		}
		for i := range m.pair.Certificate {
			if string(m.pair.Certificate[i]) != string(o.pair.Certificate[i]) {
				return false
			}
		}
	}
	return m.pool == nil || m.pool.Equal(o.pool)
}

func (f *Files) paths() []string {
	var paths []string
	for _, p := range [...]string{f.Cert, f.Key, f.CA, f.CRL} {
		if p != "" {
			paths = append(paths, p)
		}
	}
	return paths
}
