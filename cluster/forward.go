package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/backoff"
)

// defaultTimeout bounds operations whose context has no deadline.
const defaultTimeout = 10 * time.Second

// forwarder runs requests on the leader: on this node if it leads, else on the node that does.  It
// tries again when the leader changes.
type forwarder struct {
	ctx        context.Context // ends when the node stops
	self       string          // id of this node
	timing     *timing
	members    *members
	watch      *leaderWatch
	leadership *leadership
	uplinks    [lanes]uplink
}

// bounded returns a context that ends with ctx, with the node, or after the default time.
func (f *forwarder) bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	cancelTime := func() {}
	if _, ok := ctx.Deadline(); !ok {
		ctx, cancelTime = context.WithTimeout(ctx, defaultTimeout)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(f.ctx, func() { cancel(ErrStopped) })
	return ctx, func() { stop(); cancel(nil); cancelTime() }
}

// retry calls try until it succeeds, its error is final, or ctx ends.  try must be idempotent.
// Each attempt gets the timeout of a request.
func (f *forwarder) retry(ctx context.Context, try func(context.Context) error) error {
	return f.retryUntimed(ctx, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, f.timing.request)
		defer cancel()
		return try(ctx)
	})
}

// retryUntimed is retry without a timeout for each attempt.
func (f *forwarder) retryUntimed(ctx context.Context, try func(context.Context) error) error {
	if err := f.refusal(ctx); err != nil {
		return err
	}
	var last error
	unknown := false // some attempt may have had an effect
	delays := backoff.New(5*time.Millisecond, 100*time.Millisecond)
	for {
		if ctx.Err() != nil {
			return gaveUp(ctx, unknown, last)
		}
		// Get the channel before the attempt, or a leader change during it would not end the backoff.
		changed := f.watch.changes.Channel()
		err := try(ctx)
		switch {
		case err == nil:
			return nil
		case errors.Is(err, errNotRun):
		case errors.Is(err, ErrUnknownOutcome), errors.Is(err, errLost):
			unknown = true
		default:
			return err
		}
		last = err
		if !sleepJittered(ctx, delays.Next(), changed) {
			return gaveUp(ctx, unknown, last)
		}
	}
}

// gaveUp returns the error for a caller whose ctx ended before the request worked.
func gaveUp(ctx context.Context, unknown bool, last error) error {
	cause := context.Cause(ctx)
	kind := ErrNoLeader
	switch {
	case unknown:
		kind = ErrUnknownOutcome
	case errors.Is(cause, ErrStopped):
		return ErrStopped
	}
	if last == nil {
		return fmt.Errorf("%w: %w", kind, cause)
	}
	return fmt.Errorf("%w: %w (last: %v)", kind, cause, last)
}

// onLeader runs a request once.  If this node leads it calls local; else it sends kind and body to
// the leader and returns the answer.
func (f *forwarder) onLeader(ctx context.Context, kind transport.RequestKind, body []byte,
	local func(context.Context, *term) ([]byte, error)) ([]byte, error) {
	if t, err := f.leadership.term(); err == nil {
		return local(ctx, t)
	}
	return f.callLeader(ctx, f.members.links, kind, body)
}

// callLeader sends a request once to the leader, which is another node.
func (f *forwarder) callLeader(ctx context.Context, links *transport.Pool, kind transport.RequestKind,
	body []byte) ([]byte, error) {
	// The call is abandoned when the leader changes, since the old leader may hang.
	changed := f.watch.changes.Channel()
	leader := f.watch.current()
	if leader.ID == "" || leader.ID == f.self {
		return nil, errNotRun
	}
	return links.Call(ctx, f.members.whereIs(leader), leader.ID, kind, body, changed)
}

// apply runs a command of size bytes on whichever node leads.  begun is the command's proposal if it
// is already queued in this node's batcher, or nil.
func (f *forwarder) apply(ctx context.Context, c *fsm.Command, size int, begun *proposal) (result fsm.Result, err error) {
	ctx, cancel := f.bounded(ctx)
	defer cancel()
	try := func(ctx context.Context) (err error) {
		if begun != nil {
			result, err = begun.wait(ctx)
			begun = nil
		} else {
			result, err = f.applyOnce(ctx, c, size)
		}
		return err
	}
	if laneOf(c.Kind, size) == bulkLane {
		// A bulk attempt has no timeout, since a retry would only queue behind it.  The attempt still
		// ends when the leader changes, or the connection fails its keepalive.
		err = f.retryUntimed(ctx, try)
	} else {
		err = f.retry(ctx, try)
	}
	if begun != nil { // ctx had ended before the first attempt, but the command may be in the log
		if err = try(ctx); err != nil {
			err = gaveUp(ctx, errors.Is(err, ErrUnknownOutcome), err)
		}
	}
	return result, err
}

// applyOnce is one attempt of apply.
func (f *forwarder) applyOnce(ctx context.Context, c *fsm.Command, size int) (fsm.Result, error) {
	if t, err := f.leadership.term(); err == nil {
		return t.submit(ctx, c, size)
	}
	up := f.uplinks[laneOf(c.Kind, size)]
	if err := up.window.acquire(ctx, size); err != nil {
		return fsm.Result{}, err
	}
	defer up.window.release(size)
	entry, err := fsm.EncodeEntry([]fsm.Command{*c})
	if err != nil {
		return fsm.Result{}, err
	}
	answer, err := f.callLeader(ctx, up.links, requestApply, entry)
	if err != nil {
		return fsm.Result{}, err
	}
	return parseResult(answer)
}

// request runs a request that has no reply body on the leader, and retries until it succeeds or ctx
// ends.
func (f *forwarder) request(ctx context.Context, kind transport.RequestKind, body []byte,
	local func(context.Context, *term) error) error {
	ctx, cancel := f.bounded(ctx)
	defer cancel()
	return f.retry(ctx, func(ctx context.Context) error {
		_, err := f.onLeader(ctx, kind, body, func(ctx context.Context, t *term) ([]byte, error) {
			return nil, local(ctx, t)
		})
		return err
	})
}

// handleJoin handles a request to join the cluster.  A fresh node does not know the leader, so this
// is the only request that a follower forwards for another node.  It is forwarded at most once: only
// if it comes from the joining node itself.
func (f *forwarder) handleJoin(ctx context.Context, from *transport.Hello, body []byte) error {
	p, err := parsePeer(body)
	if err != nil {
		return err
	}
	if from.ID == p.ID {
		join := func(ctx context.Context, t *term) error { return t.join(ctx, p) }
		return f.request(ctx, requestJoin, body, join)
	}
	t, err := f.leadership.term()
	if err != nil {
		return err
	}
	return t.join(ctx, p)
}
