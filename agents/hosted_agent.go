package agents

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/pyro-cluster/pyro-cluster/agents/internal/sandbox"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/backoff"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// hostedAgent is an agent at this host.  The fields from record on belong to the goroutine that
// runs it, except that leaseTerm.mu guards latest.  The others do not change.
type hostedAgent struct {
	id, signer string
	abort      context.CancelCauseFunc // ends the visit, and all later ones
	record
	revision uint64 // last known revision of the agent's entry
	fence    uint64 // fencing token: the revision at which this host got the agent
	state    []byte // the saved state
	base     []byte // the content of record.Base, or nil if it is not needed
	crashes  int    // consecutive visits during which the runner process died

	latest    naming.Change    // the last change that the watch reported while the agent was here
	requests  chan *request    // calls from the agent's owner
	withdrawn chan *withdrawal // size 1; a request to end the agent
	gone      chan struct{}    // closed when the agent has left this host
}

func newHostedAgent(id string, r record, revision uint64, abort context.CancelCauseFunc) *hostedAgent {
	return &hostedAgent{
		id: id, signer: r.Signer, abort: abort, record: r, revision: revision, fence: revision,
		requests: make(chan *request), withdrawn: make(chan *withdrawal, 1), gone: make(chan struct{}),
	}
}

// request is a call to an agent.
type request struct {
	called []byte // JSON
	result []byte
	err    error
	done   chan struct{} // closed when result and err are set
}

func (q *request) finish(result []byte, err error) {
	if q != nil {
		q.result, q.err = result, err
		close(q.done)
	}
}

// withdrawal is a request to end an agent.
type withdrawal struct {
	forget bool // remove the entry too
	state  []byte
	err    error
	done   chan struct{} // closed when state and err are set
}

// errWithdrawn aborts the visit of an agent that is recalled or ended.
var errWithdrawn = errors.New("agents: the agent was called back or ended")

// Bounds of the exponential backoff after a failure that the agent did not cause.
const (
	retryDelay    = 100 * time.Millisecond
	maxRetryDelay = 10 * time.Second
)

// runAgent runs an agent until it moves, ends, or the host loses it.  visits ends before ctx if the
// agent is withdrawn.
func (t *leaseTerm) runAgent(ctx, visits context.Context, r *hostedAgent) {
	if err := t.fetchState(ctx, r); err != nil {
		return
	}
	retry := backoff.New(retryDelay, maxRetryDelay)
	for ctx.Err() == nil {
		var asked *request
		if r.Status == Waiting {
			var w *withdrawal
			asked, w = r.await(ctx, t.refreshAfter())
			if w != nil {
				w.state = r.state
				t.withdraw(ctx, r, w)
				return
			}
			// An agent whose timer has fired may already have made calls at a host that has stopped.
			// A commit would change their idempotency keys, so that they would run twice.
			isDue := r.Wake != 0 && time.Now().UnixMilli() >= r.Wake
			if asked == nil && !isDue && t.isOld(r.Saved) {
				// A commit stores an old module and an old state again.
				if err := t.commit(ctx, r, r.record, r.state); err != nil {
					return
				}
				continue
			}
		}
		if ctx.Err() != nil {
			asked.finish(nil, errMoved(r.id))
			return
		}
		outcome, err := t.visit(visits, r, asked)
		select {
		case w := <-r.withdrawn:
			w.state = r.state
			if err == nil {
				w.state = outcome.State
			}
			asked.finish(nil, errWithdrawn)
			t.withdraw(ctx, r, w)
			return
		default:
		}
		if _, stopped := errors.AsType[*sandbox.Stop](err); err != nil && !stopped {
			asked.finish(nil, python.RuntimeError.New("the host could not run the agent: %v", err))
			if ctx.Err() == nil {
				t.opts.Logger.Warn("restarting an agent", slog.String("agent", r.id), slog.Any("error", err))
				retry.Wait(ctx)
			}
			continue
		}
		retry.Reset()
		if err := t.settle(ctx, r, outcome, err); err != nil {
			asked.finish(nil, python.RuntimeError.New("what the agent did is not saved: %v", err))
			return
		}
		asked.finish(answerOf(r, outcome, err))
		if r.at != t.name || r.Status.isFinal() {
			return
		}
	}
}

func answerOf(r *hostedAgent, o sandbox.Outcome, err error) ([]byte, error) {
	switch {
	case err != nil:
		return nil, python.RuntimeError.New("the agent has failed: %s", r.Reason)
	case o.Refusal != "":
		return nil, python.RuntimeError.New("%s", o.Refusal)
	}
	return o.Answer, nil
}

// fetchState loads the state of an agent that has arrived.  It retries until ctx ends, since no
// other host will run the agent.
func (t *leaseTerm) fetchState(ctx context.Context, r *hostedAgent) (err error) {
	for retry := backoff.New(retryDelay, maxRetryDelay); ctx.Err() == nil; {
		if r.state, r.base, err = t.loadState(ctx, &r.record); err == nil {
			return nil
		}
		t.opts.Logger.Warn("the state of an agent cannot be read", slog.String("agent", r.id), slog.Any("error", err))
		retry.Wait(ctx)
	}
	return context.Cause(ctx)
}

// await waits until the agent is called or withdrawn, its timer fires, or its stored data is due
// for a refresh.
func (r *hostedAgent) await(ctx context.Context, old time.Duration) (*request, *withdrawal) {
	var wake <-chan time.Time
	if r.Wake != 0 {
		timer := time.NewTimer(time.Until(time.UnixMilli(r.Wake)))
		defer timer.Stop()
		wake = timer.C
	}
	refresh := time.NewTimer(time.Until(time.UnixMilli(r.Saved).Add(old)))
	defer refresh.Stop()
	select {
	case q := <-r.requests:
		return q, nil
	case w := <-r.withdrawn:
		return nil, w
	case <-wake:
	case <-refresh.C:
	case <-ctx.Done():
	}
	return nil, nil
}

// visit runs an agent once.
func (t *leaseTerm) visit(ctx context.Context, r *hostedAgent, asked *request) (sandbox.Outcome, error) {
	g, err := t.granted(ctx, &r.record)
	if err != nil {
		return sandbox.Outcome{}, err
	}
	leave, err := t.queue.enter(ctx, r.Signer)
	if err != nil {
		return sandbox.Outcome{}, err
	}
	defer leave()
	about := map[string]any{"id": r.id, "site": t.name, "signer": r.Signer, "step": r.savedStates(), "fence": r.fence, "again": r.Tries > 0}
	if asked != nil {
		about["called"] = json.RawMessage(asked.called)
	}
	text, err := json.Marshal(about)
	if err != nil {
		return sandbox.Outcome{}, err
	}
	outcome, err := t.runner.Run(ctx, sandbox.Visit{
		Hash: r.Module, About: text, State: r.state, Alone: r.crashes > 0,
		Limits: sandbox.Limits{Memory: t.opts.Memory, Time: t.opts.Time, Calls: t.opts.Calls, Message: t.opts.Message},
	}, &invocation{leaseTerm: t, hostedAgent: r, grant: g, made: make(map[string]uint64)})
	if _, stopped := errors.AsType[*sandbox.Stop](err); err == nil || stopped {
		r.crashes = 0
	} else if errors.Is(err, sandbox.ErrGone) {
		r.crashes++
	}
	if r.crashes == maxCrashes {
		err = &sandbox.Stop{Reason: fmt.Sprintf("the process that ran it ended %d times: it crashed, or was killed for computing too long", maxCrashes)}
	}
	return outcome, err
}

// maxCrashes is how often the runner process may die under an agent before the agent fails.  The
// first time, any agent in the process may be the cause.  After that each gets a process of its
// own.
const maxCrashes = 3

// settle commits the outcome of a visit: the agent's next step, or why it has failed.
func (t *leaseTerm) settle(ctx context.Context, r *hostedAgent, o sandbox.Outcome, failure error) error {
	next := r.record
	next.Wake, next.Reason = 0, ""
	state := o.State
	switch {
	case failure != nil:
		next.Status, next.Reason, state = Failed, failure.Error(), r.state
		next.Reason = next.Reason[:min(len(next.Reason), maxReasonBytes)] // the module may control the text
		t.opts.Logger.Warn("an agent has failed", slog.String("agent", r.id), slog.String("signer", r.Signer), slog.String("reason", next.Reason))
	case o.Then == sandbox.End:
		next.Status = Ended
	case o.Then == sandbox.Stay:
		next.Status = Waiting
		if o.Wake > 0 {
			next.Wake = time.Now().Add(o.Wake).UnixMilli()
		}
	default:
		next.Status, next.at = Running, o.Site
	}
	return t.commit(ctx, r, next, state)
}

// maxReasonBytes bounds the reason of a failure in the agent's entry.
const maxReasonBytes = 1000

var (
	errMovedAway = errors.New("agents: the agent has another owner")
	errNoSite    = errors.New("there is no such host now")
)

// commit writes the next record of an agent, with a state, on condition that the host still holds
// its name and the agent.  It retries until the outcome is known, or the host has lost its name.
func (t *leaseTerm) commit(ctx context.Context, r *hostedAgent, next record, state []byte) error {
	next.Step++
	next.Tries, next.Saved = 0, time.Now().UnixMilli()
	t.refreshCode(ctx, r, &next)
	base, isKept := r.base, bytes.Equal(state, r.state) && (r.Base == nil || !t.isOld(r.Based))
	for retry := backoff.New(retryDelay, maxRetryDelay); ; {
		err := t.check(ctx)
		if err == nil && !isKept {
			base, err = t.storeState(ctx, &next, state, r.base)
			isKept = err == nil
		}
		var revision uint64
		if err == nil {
			revision, err = t.write(ctx, r, &next)
		}
		switch {
		case err == nil:
			if next.Status == Waiting {
				base = nil // the agent may wait for long, and memory is worth more than a patch
			}
			r.record, r.revision, r.state, r.base = next, revision, state, base
			return nil
		case errors.Is(err, errNoSite):
			next.at = t.name // continue here, as if the target had died just after the hop
		case errors.Is(err, errMovedAway) || ctx.Err() != nil:
			return err
		default:
			t.opts.Logger.Warn("the state of an agent is not saved yet", slog.String("agent", r.id), slog.Any("error", err))
			retry.Wait(ctx)
		}
	}
}

// write makes one attempt to write the record of an agent.
func (t *leaseTerm) write(ctx context.Context, r *hostedAgent, next *record) (revision uint64, err error) {
	var change naming.Transaction
	change.If(t.name, t.revision)
	change.If(prefix+r.id, r.revision)
	uri := t.uri
	if next.at != t.name {
		to, known := t.siteOf(next.at)
		if !known {
			return 0, errNoSite
		}
		change.If(next.at, to.revision)
		if uri, err = python.ParseURI(to.uri); err != nil {
			return 0, err
		}
	}
	if err := register(&change, r.id, next, uri); err != nil {
		return 0, err
	}
	revision, err = t.names.Transact(ctx, &change)
	if errors.Is(err, naming.ErrConflict) {
		return t.resolveConflict(ctx, r, next)
	}
	return revision, err
}

// resolveConflict finds out why a transaction conflicted.  The record may have been written after
// all, if the reply to an earlier attempt was lost.
func (t *leaseTerm) resolveConflict(ctx context.Context, r *hostedAgent, next *record) (uint64, error) {
	own, err := t.names.Lookup(ctx, t.name)
	if errors.Is(err, naming.ErrUnknownName) || (err == nil && own.Revision != t.revision) {
		t.end(errLeaseLost)
		return 0, errLeaseLost
	}
	if err != nil {
		return 0, err
	}
	e, err := t.names.Lookup(ctx, prefix+r.id)
	if errors.Is(err, naming.ErrUnknownName) {
		return 0, errMovedAway
	}
	if err != nil {
		return 0, err
	}
	if e.Revision != r.revision {
		now, err := parseRecord(e.Tags)
		if err == nil && now.at == next.at && now.Step == next.Step && now.Saved == next.Saved {
			return e.Revision, nil
		}
		return 0, errMovedAway
	}
	return 0, t.readHost(ctx, next.at)
}

// readHost refreshes the cached entry of a host.  It always returns an error: errNoSite if the host
// is gone.
func (t *leaseTerm) readHost(ctx context.Context, name string) error {
	e, err := t.names.Lookup(ctx, name)
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case errors.Is(err, naming.ErrUnknownName) || (err == nil && !isHost(e)):
		delete(t.sites, name)
		return errNoSite
	case err != nil:
		return err
	}
	t.sites[name] = site{e.Revision, e.URI.String()}
	return fmt.Errorf("the host %s was started again", name)
}

func (t *leaseTerm) siteOf(name string) (site, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s, known := t.sites[name]
	return s, known
}

// withdraw ends an agent, and hands over its state.
func (t *leaseTerm) withdraw(ctx context.Context, r *hostedAgent, w *withdrawal) {
	defer close(w.done)
	next := r.record
	next.Status, next.Wake = Ended, 0
	w.err = t.commit(ctx, r, next, w.state)
	if w.err == nil && w.forget {
		var revision uint64
		revision, w.err = t.forget(ctx, r.id, r.revision)
		if w.err == nil {
			r.revision = revision
		}
	}
	if (w.err != nil && ctx.Err() != nil) || errors.Is(w.err, errMovedAway) {
		w.err = errMoved(r.id) // this host has lost its lease or the agent, so callers retry at the next host
	}
}
