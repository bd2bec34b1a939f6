package token

import (
	"cmp"
	"errors"
	"time"

	"go.uber.org/zap"
)

// followInterval is the time between two checks of the key files.
const followInterval = time.Second

// stallTimeout is the time after which an unfinished check is logged.
const stallTimeout = 3 * time.Second

// routineFollow checks the files until Close. If requests triggered the check, they would have to
// wait for the disk. If they triggered it without waiting, the first request after a long idle time
// could still use a removed key.
func (p *signed) routineFollow() {
	tick := time.NewTicker(followInterval)
	defer tick.Stop()
	for {
		select {
		case <-p.stop:
			return
		case <-tick.C:
			p.reportStall(p.look)
		}
	}
}

// reportStall runs check, and logs an error if it takes longer than stallTimeout. While the file system of the keys hangs, a
// removed key stays valid.
func (p *signed) reportStall(check func()) {
	logged := make(chan struct{})
	stall := time.AfterFunc(stallTimeout, func() {
		defer close(logged)
		p.logger.Error("timed out reading token keys; keeping the previous keys", zap.Strings("files", p.config.paths()))
	})
	check()
	if !stall.Stop() {
		<-logged
		p.logger.Info("finished reading token keys after a timeout", zap.Strings("files", p.config.paths()))
	}
}

// look loads the keys if the files have changed. If a file is invalid, its last valid keys
// remain in use.
func (p *signed) look() {
	p.follow.Lock()
	defer p.follow.Unlock()
	files := p.config.read()
	seen := files.digest()
	if seen == p.follow.seen { // the files have not changed
		return
	}
	now, failures := p.config.reload(files, p.follow.contents)
	p.follow.contents = now
	if len(failures) == 0 {
		p.follow.seen, p.follow.complaint = seen, ""
	} else {
		p.follow.seen = [32]byte{} // the keys in use may match no earlier state of the files
		if err := p.config.named(errors.Join(failures...)); err.Error() != p.follow.complaint {
			p.follow.complaint = err.Error()
			p.logger.Error("failed to load changed token keys; keeping the previous keys", zap.Error(err))
		}
	}
	old, set := p.set.Load(), now.keySet()
	same := set.same(old)
	if !same || len(failures) == 0 { // after a failure the files are read each second
		p.warnIgnored(now)
	}
	if same {
		return
	}
	set.keep(old)
	p.set.Store(set)
	if old.end(set) { // after Store, so that a caller that sees the ended era finds the new set
		select {
		case p.removals <- struct{}{}:
		default:
		}
	}
	p.logger.Info("reloaded token keys", p.describe(set)...)
}

// describe returns the files and the IDs of the keys, for a log line. The ID of a shared secret
// is left out, because it would help to guess the secret.
func (p *signed) describe(set *keySet) []zap.Field {
	fields := []zap.Field{zap.Strings("files", p.config.paths())}
	if _, secret := set.keys[0].public.([]byte); secret {
		return fields
	}
	var ids []string
	for _, k := range set.keys {
		ids = append(ids, shortened(cmp.Or(k.name, k.id)))
	}
	fields = append(fields, zap.Strings("key-ids", ids))
	if set.signer != nil {
		fields = append(fields, zap.String("signing-key-id", set.signer.id))
	}
	return fields
}

// warnIgnored logs the unusable keys of the JSON file, in one line, and each file with unused certificates or a damaged block.
// It is called once for each content of the files.
func (p *signed) warnIgnored(c contents) {
	const most = 8 // limit of the reasons in one line
	if n := len(c.ignored); n > 0 {
		p.logger.Warn("ignoring keys that cannot be used", zap.String("file", p.config.KeySet),
			zap.Int("ignored", n), zap.Strings("errors", c.ignored[:min(n, most)]))
	}
	for i, file := range c.pair.public {
		if file.cut {
			p.logger.Warn("ignoring a PEM block that is incomplete or lacks a line end", zap.String("file", p.config.PublicKeys[i]))
		}
		if file.unused {
			p.logger.Warn("ignoring certificates after the first one; repeat pub-key for each certificate", zap.String("file", p.config.PublicKeys[i]))
		}
	}
}
