package replica

import "time"

// A process may be paused: by a signal, by its hypervisor, or by paging. After a long pause the other members have closed
// its streams, and may have elected another leader. For a moment the member knows of neither. A proposal that it sent then
// would be lost, and could not be sent again. So proposals are held for some ticks after a pause.

// pauseTicks is how long proposals are held. It is enough for new streams, and for a heartbeat on them.
const pauseTicks = 4

// pause detects that the loop has not run for Config.LongPause, although ticks wake it.
type pause struct {
	steppedAt time.Duration // Config.Now at the last step; 0 before the first
	until     int64         // tick before which proposals are held
}

// notePause is called before each step.
func (r *Core) notePause() {
	if r.c.LongPause == 0 {
		return
	}
	now := r.c.Now()
	if p := &r.pause; p.steppedAt != 0 && now-p.steppedAt > r.c.LongPause && !r.alone.Load() {
		p.until = r.now + pauseTicks
		r.appends.since = now // a running append must not make the disk look slow
	}
	r.pause.steppedAt = now
}

// justResumed reports whether proposals are held after a pause.
func (r *Core) justResumed() bool { return r.now < r.pause.until }
