package sim

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"etcd.alt/api/errs"
	"etcd.alt/internal/auth"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/mvcc"
)

// client sends one request after the other. It uses the same member for a while.
type client struct {
	c    *Cluster
	id   int
	host *host
	open *operation // nil during a pause
	// rules is set for a client that changes users and roles.
	rules bool
}

// name returns the user of an operation for the trace.
func (o *operation) name() string {
	if o.user == "" {
		return ""
	}
	return ", as " + o.user
}

// outcome is what a client knows about the effect of an operation.
type outcome int

const (
	unknown outcome = iota // it may have taken effect, or may still
	refused                // it never takes effect
	answered
)

// operation is an entry of the history.
type operation struct {
	client int
	id     uint64 // the request ID of its latest attempt
	ask    question
	user   string        // the user of the request
	at     time.Duration // when it was sent
	// called and returned order the history. returned is math.MaxInt64 for an operation without
	// a known end.
	called, returned int64
	outcome          outcome
	answer           answer

	atLeast int64  // the newest acknowledged revision when it was sent
	ruled   uint64 // the last entry with an acknowledged change of users at that time
	denied  bool   // permission was denied
	told    bool   // the member has answered, possibly after the client has given up
}

// think makes the client pause before its next request.
func (cl *client) think() {
	pause := cl.between(5*time.Millisecond, 100*time.Millisecond)
	if cl.dice().IntN(3) == 0 {
		pause = cl.between(200*time.Millisecond, 3*time.Second)
	}
	cl.c.clock.after(pause, cl.next)
}

// dice returns the random source of this client.
func (cl *client) dice() *rand.Rand {
	if cl.rules {
		return cl.c.lots
	}
	return cl.c.rng
}

// between returns a random duration.
func (cl *client) between(least, most time.Duration) time.Duration {
	return least + time.Duration(cl.dice().Int64N(int64(most-least)))
}

// question returns a random request.
func (cl *client) question() question {
	if cl.rules {
		return cl.c.rule()
	}
	return cl.c.draw()
}

// next sends a request.
func (cl *client) next() {
	c := cl.c
	if c.closing {
		return
	}
	if cl.host == nil || cl.dice().IntN(10) == 0 {
		cl.host = c.hosts[cl.dice().IntN(len(c.hosts))]
	}
	h := cl.host
	if !h.up || !h.served {
		c.out.Refused++
		cl.host = nil
		cl.think()
		return
	}
	c.nextID++
	op := &operation{
		client: cl.id, id: c.nextID, ask: cl.question(), user: cl.actor(), at: c.clock.now,
		called: c.stamp(), returned: math.MaxInt64, atLeast: c.acknowledged, ruled: c.ruled,
	}
	cl.open = op
	c.history = append(c.history, op)
	c.say("client %d asks host %d: %d: %v%s", cl.id, h.id, op.id, op.ask, op.name())
	life := h.life
	h.after(cl.between(20*time.Microsecond, 500*time.Microsecond), func() { h.take(cl, op) })
	patience := 10 * time.Second
	if cl.dice().IntN(4) == 0 {
		patience = cl.between(500*time.Millisecond, 2*time.Second)
	}
	c.clock.after(patience, func() {
		if cl.open == op {
			c.say("client %d does not wait for %d any longer", cl.id, op.id)
			if h.life != life {
				cl.host = nil
			}
			cl.free(op)
		}
	})
}

// free lets the client continue with its next operation.
func (cl *client) free(op *operation) {
	if cl.open == op {
		cl.open = nil
		cl.think()
	}
}

// take processes a request, as the service of a member does.
func (h *host) take(cl *client, op *operation) {
	q := op.ask
	caller := &call{h: h, client: cl, op: op}
	h.c.calls++
	var err error
	self, added := h.machine.View().Members.Get(h.id)
	switch {
	case q.kind != stale && (self.Learner || !added && !h.machine.View().Members.IsRemoved(h.id)):
		// A sole voter reads without a barrier because learners acknowledge nothing. A new member
		// serves only after its addition.
		caller.barred, err = true, errs.NotSupportedForLearner
	case q.kind == renew || !q.kind.reads():
		err = caller.offer()
	case q.kind == stale || h.core.CanReadLocally():
		caller.Done(nil, nil)
	default:
		err = h.core.Read(caller)
	}
	if err != nil {
		caller.Done(nil, err)
		return
	}
	h.wake()
}

// call is the replica.Caller of an operation.
type call struct {
	h      *host
	client *client
	op     *operation
	by     auth.Subject // the user and auth revision of the check before the proposal
	barred bool         // the request was rejected before its proposal
}

// Done implements replica.Caller.
func (k *call) Done(result any, err error) {
	c, op := k.h.c, k.op
	if op.told {
		c.fail(fmt.Errorf("operation %d was answered twice", op.id))
		return
	}
	if !k.barred {
		c.checkVerdict(k.h, op, err)
		if !op.ask.kind.reads() && k.overtaken(err) {
			k.again()
			return
		}
	}
	op.told = true
	c.calls--
	a, known := k.answer(result, err)
	if k.client.open != op {
		c.say("host %d answers %d, and nobody waits: %v", k.h.id, op.id, k.words(a, known, err))
		return
	}
	switch {
	case known == refused:
		op.outcome = refused
	case known == answered:
		op.outcome, op.answer, op.returned, op.denied = answered, a, c.stamp(), isDenial(err)
		if op.ask.kind == administer && err == nil {
			c.ruled = max(c.ruled, c.model.byID[op.id])
			c.out.Users.Changes++
		}
		if op.ask.kind != renew {
			c.checkAnswer(k.h, op)
		}
	}
	c.say("host %d answers %d: %v", k.h.id, op.id, k.words(a, known, err))
	k.client.free(op)
}

// answer returns the answer for the client.
func (k *call) answer(result any, err error) (answer, outcome) {
	var e *errs.Error
	switch {
	case k.barred, errors.Is(err, errs.ProposalDropped), errors.Is(err, errs.TooManyRequests):
		return answer{}, refused
	case errors.Is(err, errs.Timeout), errors.Is(err, errs.Stopped):
		if k.op.ask.kind.reads() {
			return answer{}, refused // it has no effect
		}
		return answer{}, unknown
	case errors.As(err, &e):
		return answer{err: e.Name()}, answered
	case err != nil:
		k.h.c.fail(fmt.Errorf("operation %d: %w", k.op.id, err))
		return answer{}, unknown
	}
	switch {
	case k.op.ask.kind == renew:
		return answer{}, answered
	case k.op.ask.kind.reads():
		return k.read()
	}
	a, err := k.h.loadResult(k.op, result.(*machine.Result))
	if err != nil {
		k.h.c.fail(fmt.Errorf("operation %d: %w", k.op.id, err))
		return answer{}, unknown
	}
	return a, answered
}

// read reads from the published view.
func (k *call) read() (answer, outcome) {
	v := k.h.machine.View()
	view := v.Keys
	by := rights(v, k.op.user)
	denied := v.Auth.CheckUser(by.Subject)
	if denied == nil {
		denied = by.Range(k.op.ask.rangeRequest())
	}
	k.h.c.checkRead(k.h, v, k.op, denied)
	if denied != nil {
		return answer{}, refused
	}
	r, err := view.Range(k.op.ask.rangeRequest())
	var e *errs.Error
	switch {
	case errors.As(err, &e):
		return answer{revision: view.Revision, err: e.Name()}, answered
	case errors.Is(err, mvcc.ErrStale):
		return answer{}, refused
	case err != nil:
		k.h.c.fail(fmt.Errorf("operation %d: %w", k.op.id, err))
		return answer{}, refused
	}
	a := answer{revision: view.Revision}
	a.setRange(r)
	if k.op.id%slowEvery == 0 {
		k.h.listSlowly(k.op, view, a.kvs)
	}
	return a, answered
}

func (k *call) words(a answer, known outcome, err error) any {
	if known != answered {
		return err
	}
	return a
}
