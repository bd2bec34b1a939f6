package caller

// flush writes as many of the appended bytes as the socket accepts without blocking, and leaves the rest to
// routineWrite. With TLS it leaves all of them to routineWrite.
func (c *conn) flush() {
	c.mu.Lock()
	for !c.mu.writing && !c.mu.handed && c.mu.err == nil && len(c.mu.out) > 0 {
		if c.socket == nil {
			c.handLocked(nil)
			break
		}
		b := c.takeLocked()
		c.mu.writing = true
		c.mu.Unlock()
		n, err := c.socket.Try(b)
		if err != nil {
			c.fail(err)
		}
		c.mu.Lock()
		c.mu.writing = false
		if n < len(b) {
			c.handLocked(b[n:])
			break
		}
		c.keepLocked(b)
	}
	c.mu.Unlock()
}

// handLocked gives the socket to routineWrite.
func (c *conn) handLocked(rest []byte) {
	c.mu.rest, c.mu.handed = rest, true
	c.writer.Signal()
}

// takeLocked returns the bytes to write next.
func (c *conn) takeLocked() []byte {
	b := c.mu.out
	c.mu.out, c.mu.spare = c.mu.spare[:0], nil
	return b
}

// keepLocked keeps a buffer for the next requests, unless it is large.
func (c *conn) keepLocked(b []byte) {
	if cap(b) <= keepBuffer {
		c.mu.spare = b
	}
}

// routineWrite writes the bytes that flush could not write without blocking. With TLS it writes all bytes.
func (c *conn) routineWrite() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		for !c.mu.handed && c.mu.err == nil {
			c.writer.Wait()
		}
		if c.mu.err != nil {
			return
		}
		b := c.mu.rest
		if c.mu.rest = nil; len(b) == 0 {
			if b = c.takeLocked(); len(b) == 0 {
				c.mu.handed = false
				continue
			}
		}
		c.mu.Unlock()
		if _, err := c.nc.Write(b); err != nil {
			c.fail(err)
		}
		c.mu.Lock()
		c.keepLocked(b)
	}
}
