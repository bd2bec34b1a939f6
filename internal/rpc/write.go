package rpc

import (
	"time"

	"etcd.alt/internal/socket"
)

// outbox has the output of a connection, and the client's windows. Conn.mu guards it.
type outbox struct {
	ctl     []byte // control frames, sent before out
	out     []byte // complete frames, within the client's windows
	ack     []byte // the acknowledgement of a PING, which waits for other output; see ackLocked
	sending []byte // the unsent rest of buf
	buf     []byte // the memory of sending, swapped with out
	writing bool   // a goroutine is writing sending, without the lock
	blocked bool   // only the writer may use the socket until everything is sent
	shut    bool   // the sending half is closed; a write would fail, and close the whole socket
	running bool   // routineWrite was started
	large   int64  // when to check whether out and buf are still used; 0 for never
	busy    bool   // a write exceeded quietBuffer since the last check

	window       int64 // free bytes in the client's connection window
	streamWindow int64 // the client's initial window of a stream
	freeWindow   int64 // the last streamWindow that cost no tokens; see widenLocked
	shrinkTable  bool  // the next header block begins with a change of the table size

	small, bulk ring // calls with queued DATA, by size
	bulkTurn    bool
	gone        int   // about how many calls in small and bulk have ended
	queued      int   // bytes in the calls' queues
	streamed    int   // the part of queued that belongs to streams
	queuedLarge int   // the part of queued that belongs to largeLane
	stalledAt   int64 // since when only the reserve blocks bulk; 0 if it does not
	reserveOff  bool  // the reserve is released until the next WINDOW_UPDATE
	wrote       bool  // HEADERS or DATA were sent since the client's last PING
	answers     int   // WINDOW_UPDATE, PING and RST_STREAM frames that the client may send without a token
}

func newOutbox() outbox {
	return outbox{window: defaultWindow, streamWindow: defaultWindow, freeWindow: defaultWindow}
}

// backlog returns the bytes that wait only for the socket. pending adds those that wait for the
// client's windows.
func (o *outbox) backlog() int { return len(o.ctl) + len(o.out) + len(o.sending) }
func (o *outbox) pending() int { return o.backlog() + o.queued }

// replies returns pending without the data of streams. Each stream has a limit of its own, so a
// client that leaves one stream unread can still make calls.
func (o *outbox) replies() int { return o.pending() - o.streamed }

// flushLocked sends as much of the output as the socket accepts without blocking; the writer sends
// the rest. It releases the lock during the system call. If another write is running, it returns at
// once, because that write checks for new output when it ends.
func (c *Conn) flushLocked() {
	o := &c.mu.out
	for !o.writing && !o.blocked && !o.shut && !c.mu.dead {
		c.takeLocked()
		if len(o.sending) == 0 {
			return
		}
		if c.raw == nil {
			c.handOverLocked()
			return
		}
		b := o.sending
		o.writing = true
		c.mu.Unlock()
		n, err := c.raw.Try(b)
		c.mu.Lock()
		o.writing = false
		o.sending = o.sending[n:]
		if err != nil {
			c.dieLocked(err)
			return
		}
		if len(o.sending) > 0 {
			c.handOverLocked()
			return
		}
		c.roomNowLocked()
	}
}

// takeLocked prepares the next buffer to write, if the last one is sent.
func (c *Conn) takeLocked() {
	o := &c.mu.out
	if len(o.sending) > 0 {
		return
	}
	if len(o.out) == 0 { // queued DATA follows the control frames without a second copy
		o.out, o.ctl = append(o.out, o.ctl...), o.ctl[:0]
	}
	c.pumpLocked()
	if len(o.ctl)+len(o.out) == 0 {
		return
	}
	o.out, o.ack = append(o.out, o.ack...), o.ack[:0]
	spare := o.buf
	if cap(spare) > keepBuffer {
		spare = nil
	}
	if len(o.ctl) == 0 {
		o.sending, o.out = o.out, spare[:0]
		o.buf = o.sending
	} else {
		// There are few control frames, so copying them is cheaper than a second write.
		o.buf = append(append(spare[:0], o.ctl...), o.out...)
		o.sending, o.ctl, o.out = o.buf, o.ctl[:0], o.out[:0]
		if cap(o.out) > keepBuffer {
			o.out = nil
		}
	}
	if len(o.sending) > quietBuffer {
		o.busy = true
	}
	if o.large == 0 && cap(o.buf)+cap(o.out) > quietBuffer {
		o.large = c.s.now() + int64(quietAfter)
		c.wakeAtLocked(o.large)
	}
}

// giveBackLocked frees large buffers that have not been needed for quietAfter. Most connections are
// idle most of the time, and many have had a large answer once.
func (c *Conn) giveBackLocked(now int64) {
	o := &c.mu.out
	switch {
	case o.large == 0:
		return
	case now < o.large:
	case o.busy, o.backlog() > 0:
		o.busy, o.large = false, now+int64(quietAfter)
	default:
		o.out, o.buf, o.sending, o.large = nil, nil, nil, 0 // sending is the end of buf
		return
	}
	c.wakeAtLocked(o.large)
}

func (c *Conn) handOverLocked() {
	c.mu.out.blocked = true
	c.startWriterLocked()
	c.writer.Signal()
}

func (c *Conn) startWriterLocked() {
	if !c.mu.out.running && !c.mu.dead {
		c.mu.out.running = true
		c.s.wg.Add(1)
		go c.routineWrite()
	}
}

// routineWrite is the only goroutine that blocks on writes to the socket. A plain connection starts
// it the first time that the socket does not accept a whole write. It ends with the connection, and
// Server.Close waits for it.
func (c *Conn) routineWrite() {
	defer c.s.wg.Done()
	w := socket.Patient(socket.Wrap(c.nc), c.s.limits.WriteStall)
	o := &c.mu.out
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		for !o.blocked && !c.mu.dead {
			c.writer.Wait()
		}
		if c.mu.dead {
			return
		}
		c.takeLocked()
		if len(o.sending) == 0 {
			// If the deadline stayed set, it could expire and fail the next non-blocking write.
			c.nc.SetWriteDeadline(time.Time{})
			o.blocked = false
			c.roomNowLocked()
			continue
		}
		b := o.sending[:min(len(o.sending), socket.GatherBytes)]
		o.writing = true
		c.mu.Unlock()
		n, err := w.Write(b)
		c.mu.Lock()
		o.writing = false
		o.sending = o.sending[n:]
		if err != nil {
			c.dieLocked(c.s.stalled(err))
			return
		}
		c.roomNowLocked()
	}
}

// roomNowLocked wakes the goroutines that wait for a smaller output buffer.
func (c *Conn) roomNowLocked() {
	c.room.Broadcast()
	c.giveRoomLocked()
	c.kickForHeldLocked()
}

// controlLocked reports whether the client may cause one more control frame. If too many wait,
// the client sends but does not read, and the connection ends.
func (c *Conn) controlLocked() bool {
	if len(c.mu.out.ctl) > c.s.limits.ControlBytes {
		c.dieLocked(unresponsive("the client sends control frames, but does not read the answers"))
	}
	return !c.mu.dead
}
