package password

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"time"

	"etcd.alt/internal/processors"
)

var (
	// ErrBusy is returned if too many calls wait already.
	ErrBusy = errors.New("password: too many logins and password changes are waiting")
	// ErrClosed is returned after Close.
	ErrClosed = errors.New("password: closed")
	// ErrTooLong is returned for a password that bcrypt would cut off.
	ErrTooLong = fmt.Errorf("password: it is longer than %d bytes, the most that bcrypt takes", MaxLength)
)

const (
	// MaxLength is the number of bytes of a password that bcrypt uses.
	MaxLength = 72
	// MinCost and MaxCost bound Options.Cost. Each step doubles the time.
	MinCost, MaxCost = 4, 31
	// DefaultCost is the same as upstream's.
	DefaultCost = 10
)

// Options configure a Keeper. The zero value is usable.
type Options struct {
	Cost       int // bcrypt cost of new hashes, MinCost to MaxCost; 0: DefaultCost
	Parallel   int // hashes that are computed at once; 0: GOMAXPROCS/share, at least 1
	Queue      int // limit of waiting calls; 0: 8192
	PerAddress int // limit of waiting calls per address; 0: 1024

	// LimitCPU, if set, is called after each round of a hash, from several goroutines. It may sleep. Calls that are
	// older than a second skip it, unless the last login from their address has failed.
	LimitCPU func()
}

func (o Options) withDefaults() Options {
	if o.Cost == 0 {
		o.Cost = DefaultCost
	}
	if o.Parallel == 0 {
		o.Parallel = max(1, processors.Own()/share)
	}
	if o.Queue == 0 {
		o.Queue = 8192
	}
	if o.PerAddress == 0 {
		o.PerAddress = 1024
	}
	return o
}

// Keeper hashes passwords and compares them with hashes. Its methods block, for seconds if
// many calls wait.
type Keeper struct {
	options Options
	dummy   []byte // compared with passwords of unknown users; no password matches it

	hash    func(password []byte, cost int, pause func() error) ([]byte, error)
	compare func(hash, password []byte, pause func() error) (bool, error)

	mu struct {
		sync.Mutex
		queue    queue
		running  int
		suspects int           // running hashes for refused addresses (see group.refused)
		used     bool          // admit saw a running hash since lendProcessors last checked
		raised   bool          // lendProcessors runs
		round    time.Duration // the usual time of one of the 2^cost rounds of a hash
	}
	requests processors.Activity
	stop     chan struct{} // closed by Close
	lending  sync.WaitGroup
}

// New returns a Keeper.
func New(o Options) *Keeper {
	o = o.withDefaults()
	return &Keeper{
		options: o,
		dummy:   dummy(o.Cost),
		hash:    generate,
		compare: matches,
		stop:    make(chan struct{}),
	}
}

// dummy returns a well-formed hash with a random salt and digest. It is not made from a
// password.
func dummy(cost int) []byte {
	var random [saltBytes + digestBytes]byte
	rand.Read(random[:]) // never fails
	return format(cost, random[:saltBytes], random[saltBytes:])
}

// Hash returns the bcrypt hash of a new password. user and address choose the place in the
// queue. The error is ErrTooLong, ErrBusy, ErrClosed or that of ctx.
func (k *Keeper) Hash(ctx context.Context, user, address, password string) (hash []byte, err error) {
	if len(password) > MaxLength {
		return nil, ErrTooLong
	}
	came := time.Now()
	w, err := k.acquire(ctx, user, address)
	if err != nil {
		return nil, err
	}
	defer k.release(w)
	return k.hash([]byte(password), k.options.Cost, k.pause(ctx, w, came))
}

// Compare reports whether password matches the hash that lookup returns. lookup is called when
// the call has left the queue, and its error is returned. A nil hash stands for an unknown
// user. A nil, damaged or too costly hash never matches, but takes as long as a hash with the
// configured cost. Other errors are ErrBusy, ErrClosed and that of ctx.
func (k *Keeper) Compare(ctx context.Context, user, address string, lookup func() (hash []byte, err error), password string) (bool, error) {
	same, err := k.compareInTurn(ctx, user, address, lookup, password)
	if !errors.Is(err, errLate) {
		return same, err
	}
	select { // the caller sees an ordinary timeout
	case <-ctx.Done():
		return false, ctx.Err()
	case <-k.stop:
		return false, ErrClosed
	}
}

// compareInTurn is Compare, except that it may return errLate.
func (k *Keeper) compareInTurn(ctx context.Context, user, address string, lookup func() ([]byte, error), password string) (bool, error) {
	came := time.Now()
	w, err := k.acquire(ctx, user, address)
	if err != nil {
		return false, err
	}
	defer k.release(w)
	hash, err := lookup()
	if err != nil {
		return false, err
	}
	fits := len(password) <= MaxLength
	if !fits {
		password = password[:MaxLength]
	}
	if !k.affordable(hash, storedCost) {
		fits, hash = false, k.dummy
	}
	cost, _, _, _ := parse(hash)
	if k.late(ctx, cost, time.Since(came)) {
		return false, errLate
	}
	began := time.Now()
	same, err := k.compare(hash, []byte(password), k.pause(ctx, w, came))
	same = same && fits && err == nil
	k.mu.Lock()
	defer k.mu.Unlock()
	k.noteHash(cost, time.Since(began), err == nil)
	w.address.refused = !same
	return same, err
}

// A hash may have a higher cost than Options.Cost, up to these limits. A hash of cost 15 takes two
// seconds, one of cost 20 a minute, and one of cost 31 a day.
const (
	// foreignCost bounds the cost of a hash that a client has computed.
	foreignCost = 15
	// storedCost bounds the cost of a hash that is compared. Options.Cost may have been higher
	// when the hash was stored, and its user must still be able to log in.
	storedCost = 20
)

// Comparable reports whether a hash that a client has computed may be stored: it is well formed
// and does not cost too much.
func (k *Keeper) Comparable(hash []byte) bool { return k.affordable(hash, foreignCost) }

// affordable reports whether a hash is well formed and its cost does not exceed max(most, Options.Cost).
func (k *Keeper) affordable(hash []byte, most int) bool {
	cost, _, _, ok := parse(hash)
	return ok && cost <= max(most, k.options.Cost)
}

// GiveWay is called when the member handles reads or writes. For about 20 ms, hashes then leave more
// of the CPU to other threads. It is cheap, and never blocks.
func (k *Keeper) GiveWay() { k.requests.Note() }

// urgentAge is the age of a call from which its hash skips Options.LimitCPU, unless its address was refused. So a
// backlog of logins gets the whole CPU limit, and a flood of wrong passwords does not.
const urgentAge = time.Second

// pause returns the function that is called after each round of a hash. It yields the CPU, and
// returns an error if ctx has ended or the Keeper is closed. came is the time of the call.
func (k *Keeper) pause(ctx context.Context, w *waiter, came time.Time) func() error {
	var cpu yields
	return func() error {
		if k.closed() {
			return ErrClosed
		}
		if k.options.LimitCPU != nil && (w.suspect || time.Since(came) < urgentAge) {
			k.options.LimitCPU()
		}
		cpu.yield(&k.requests)
		return ctx.Err()
	}
}

// acquire waits in the queue until the call may compute a hash. If it succeeds, the caller must call release.
func (k *Keeper) acquire(ctx context.Context, user, address string) (*waiter, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	w, err := k.enter(user, address)
	if err != nil {
		return nil, err
	}
	select {
	case err := <-w.admitted:
		return w, err
	case <-ctx.Done():
	}
	k.mu.Lock()
	waited := k.mu.queue.remove(w)
	k.mu.Unlock()
	if !waited && <-w.admitted == nil { // admitted meanwhile
		k.release(w)
	}
	return nil, ctx.Err()
}

// enter puts a call into the queue.
func (k *Keeper) enter(user, address string) (*waiter, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.closed() {
		return nil, ErrClosed
	}
	full := k.mu.queue.len() >= k.options.Queue
	if full || k.mu.queue.lenOf(address) >= k.options.PerAddress {
		out := k.mu.queue.displaced(user, address, full)
		if out == nil {
			return nil, ErrBusy
		}
		k.mu.queue.remove(out)
		out.admitted <- ErrBusy
	}
	w := k.mu.queue.push(user, address)
	k.admit()
	return w, nil
}

// release ends the hash of w, and lets the next call compute.
func (k *Keeper) release(w *waiter) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.mu.queue.end(w)
	k.mu.running--
	if w.suspect {
		k.mu.suspects--
	}
	k.admit()
}

// suspectShare limits the concurrent hashes for refused addresses (see group.refused). While the member
// handles reads or writes, the limit is Options.Parallel/suspectShare, but at least one. So a flood of
// wrong passwords leaves most processors free.
const suspectShare = 4

// admit lets calls of the queue compute, up to Parallel. k.mu is held.
func (k *Keeper) admit() {
	for k.mu.queue.len() > 0 && k.mu.running < k.options.Parallel && !k.closed() {
		w := k.mu.queue.pop(k.mu.suspects < max(1, k.options.Parallel/suspectShare) || !k.requests.Recent(time.Now()))
		if w == nil {
			break // the release of a running suspect calls admit again
		}
		k.mu.running++
		if w.suspect {
			k.mu.suspects++
		}
		w.admitted <- nil
	}
	if k.mu.running > 0 {
		k.mu.used = true
		if !k.mu.raised {
			k.mu.raised = true
			k.lending.Go(k.lendProcessors)
		}
	}
}

// idle is the interval at which lendProcessors checks for activity. It is long because each change of the processors
// briefly stops all goroutines.
const idle = 10 * time.Second

// lendProcessors adds a processor for each parallel hash to the Go scheduler. It removes them after a whole
// interval (see idle) without hashing, or at Close. Hashes do not wait for the processors to be
// added.
func (k *Keeper) lendProcessors() {
	processors.Add(k.options.Parallel)
	defer processors.Remove(k.options.Parallel)
	for {
		select {
		case <-time.After(idle):
		case <-k.stop:
			return
		}
		k.mu.Lock()
		k.mu.raised = k.mu.used || k.mu.running > 0
		k.mu.used = false
		raised := k.mu.raised
		k.mu.Unlock()
		if !raised {
			return
		}
	}
}

func (k *Keeper) closed() bool {
	select {
	case <-k.stop:
		return true
	default:
		return false
	}
}

// Close makes all pending and future calls fail with ErrClosed. It may be called more than once.
func (k *Keeper) Close() {
	k.mu.Lock()
	if !k.closed() {
		close(k.stop)
	}
	for k.mu.queue.len() > 0 {
		k.mu.queue.pop(true).admitted <- ErrClosed
	}
	k.mu.Unlock()
	k.lending.Wait()
}
