package replica

import (
	"context"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/admission"
)

// batchTime bounds the work that a replica has in the log, or in one batch.  Further calls wait at
// its gate, where they can still be refused.
const batchTime = 100 * time.Millisecond

var errOverloaded = &servedcall.NotRunError{Err: errcode.ErrOverloaded}

// gate is the admission control in front of a replica's queue.  It never sheds the retry of a call
// that has started.
type gate struct {
	turns admission.Queue
	state *state
	// isLogged reports whether a call may be in a part of the log that the state lacks.
	isLogged func(context.Context, callKey) (bool, error)

	mu     sync.Mutex      // guards what follows
	passed map[callKey]int // number of unfinished attempts that were admitted, per key
}

func newGate(s *state, isLogged func(context.Context, callKey) (bool, error)) *gate {
	return &gate{turns: admission.Queue{Window: batchTime}, state: s, isLogged: isLogged, passed: make(map[callKey]int)}
}

// enter waits until a call is admitted.  On success, the caller must call Done on the ticket.
func (g *gate) enter(ctx context.Context, method string) (*admission.Ticket, error) {
	deadline, _ := ctx.Deadline()
	t, err := g.turns.Admit(method, deadline)
	if err == nil {
		err = t.Wait(ctx)
	}
	if err == nil {
		return t, nil
	}
	t.Done(admission.NotRun)
	if err == admission.ErrOverloaded {
		err = errOverloaded
	}
	return nil, err
}

// submit takes a call through the gate into q, and waits for its outcome.
func (g *gate) submit(ctx context.Context, q *queue, p *pending) (outcome, error) {
	ticket, err := g.admit(ctx, p)
	if err != nil {
		p.finish(outcome{}, err)
		return outcome{}, err
	}
	g.count(p.key(), 1)
	p.admitted, p.took = time.Now(), admission.NotRun
	p.release = func() {
		g.count(p.key(), -1)
		ticket.Done(p.took)
	}
	return q.wait(ctx, p)
}

// admit is like enter, but lets a possible duplicate through without a ticket.  Shedding it would
// report a call as not executed although an earlier attempt may have run.
func (g *gate) admit(ctx context.Context, p *pending) (*admission.Ticket, error) {
	if g.knows(p.key()) {
		return nil, nil
	}
	ticket, err := g.enter(ctx, p.method)
	if err == errOverloaded && !g.isNew(ctx, p) {
		return nil, context.Cause(ctx)
	}
	return ticket, err
}

// isNew reports whether it is certain that no other attempt of a call is logged or has started.
func (g *gate) isNew(ctx context.Context, p *pending) bool {
	if !p.hasCallersKey() {
		return true
	}
	logged, err := g.isLogged(ctx, p.key())
	return err == nil && !logged && !g.knows(p.key())
}

// knows reports whether a call with this key is admitted and unfinished, or has already run.
func (g *gate) knows(k callKey) bool {
	g.mu.Lock()
	passed := g.passed[k] > 0
	g.mu.Unlock()
	return passed || g.state.hasRun(k)
}

func (g *gate) count(k callKey, n int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.passed[k] += n
	if g.passed[k] == 0 {
		delete(g.passed, k)
	}
}
