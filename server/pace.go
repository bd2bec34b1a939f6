package server

import "time"

// Paced background work runs for workSpan and then sleeps for restSpan, so it takes a third of one
// processor. It may delay each step of a request by workSpan. A shorter restSpan would not shorten the sleep,
// because the runtime's network poller waits in whole milliseconds.
const (
	workSpan = 500 * time.Microsecond
	restSpan = time.Millisecond
)

// retrySpan is the pause before the store retries a compaction that has read corrupt data.
const retrySpan = 10 * time.Millisecond

// sampleSpan limits how long the raft loop waits for the metrics of the storage engine.
const sampleSpan = 2 * time.Millisecond

// pace returns a function for background work to call between its steps. Only one goroutine may use that function.
func pace() (rest func()) {
	began := time.Now()
	return func() {
		if time.Since(began) >= workSpan {
			time.Sleep(restSpan)
			began = time.Now()
		}
	}
}
