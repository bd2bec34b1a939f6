package ctl

import (
	"fmt"
	"strings"
	"sync"
	"time"
)

// progress is a progress bar on stderr. Without a terminal it shows nothing.
type progress struct {
	to    *screen
	of    string
	total int64

	mu    sync.Mutex
	done  int64
	shown time.Time
}

// progress returns a bar for work of this size. The text "of" follows the percentage, for example "of 12 MB".
func (t *tool) progress(total int64, of string) *progress {
	to, _ := t.stderr.(*screen)
	return &progress{to: to, of: of, total: total}
}

const progressPause = 100 * time.Millisecond

// Write counts the bytes of b as done.
func (p *progress) Write(b []byte) (int, error) {
	p.add(int64(len(b)))
	return len(b), nil
}

func (p *progress) add(n int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.done += n; p.to == nil || p.total <= 0 || time.Since(p.shown) < progressPause {
		return
	}
	const width = 40
	part := min(p.done, p.total)
	p.to.control(fmt.Sprintf("\r\033[K[%-*s] %3d%% %s", width, strings.Repeat("#", int(part*width/p.total)), part*100/p.total, p.of))
	p.shown = time.Now()
}

// end removes the bar.
func (p *progress) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.to != nil && !p.shown.IsZero() {
		p.to.control("\r\033[K")
	}
	p.to = nil
}

// waiting shows a label and the elapsed time on a terminal until end is called. It is for work of unknown size.
func (t *tool) waiting(what string) (end func()) {
	to, ok := t.stderr.(*screen)
	if !ok {
		return func() {}
	}
	began, stop := time.Now(), make(chan struct{})
	var showing sync.WaitGroup
	showing.Go(func() {
		tick := time.NewTicker(time.Second)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				to.control(fmt.Sprintf("\r\033[K%s, %.0f s", printable(what), time.Since(began).Seconds()))
			case <-stop:
				if time.Since(began) >= time.Second {
					to.control("\r\033[K")
				}
				return
			}
		}
	})
	return func() {
		close(stop)
		showing.Wait()
	}
}
