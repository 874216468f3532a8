package topics

import (
	"context"
	"errors"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
)

const (
	// outageCheckPause is how long a batch may take before the pipe checks the nodes, and the pause between checks.
	outageCheckPause   = time.Second
	outageCheckTimeout = 3 * time.Second
	// refusalTimeout is how long the pipe waits while some nodes refuse its handshake and the others are
	// down.  Those may accept it when they return, for example during a change of secrets.
	refusalTimeout = 30 * time.Second
)

const outageEnded = "the nodes are reachable again"

var errNoQuorum = errors.New("no quorum of the nodes has confirmed the lines")

// outage is the result of checking the nodes.  The zero value means that the pipe need not wait for them.
type outage struct {
	cause     error
	isRefusal bool // a node is up, but disagrees with the client on TLS or credentials
}

// awaitFirstContact waits until a node replies, if only with an exception.  A pipe waits out only the
// outages that come later, since nodes that have never answered may be at other addresses.
func awaitFirstContact(ctx context.Context, c *events.Client, timeout time.Duration) error {
	ctx, cancel := limited(ctx, timeout)
	defer cancel()
	for {
		_, err := c.Topics(ctx)
		if _, isReply := errors.AsType[*python.Exception](err); isReply && !env.IsUnanswered(err) {
			return nil
		}
		// The call has a time limit of its own, which may be the shorter one.
		if ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
	}
}

// reportingOutages runs publish.  The client retries silently, so this warns if no node is reachable
// meanwhile.  It ends publish if the nodes that are reachable keep refusing the client.
func (p *pipe) reportingOutages(ctx context.Context, c *events.Client, publish func(ctx context.Context) error) error {
	batchCtx, endBatch := context.WithCancel(ctx)
	var last outage
	var hasGivenUp bool
	watcherDone := make(chan struct{})
	go func() {
		defer close(watcherDone)
		last, hasGivenUp = p.watchNodes(batchCtx, c)
		endBatch()
	}()

	earlierDoubts := p.doubts
	err := publish(batchCtx)
	endBatch()
	<-watcherDone

	if err != nil && hasGivenUp {
		return last.cause
	}
	isConfirmed := err == nil && p.doubts == earlierDoubts
	if isConfirmed && last.cause != nil {
		p.warn(outageEnded)
	}
	return err
}

// watchNodes reports each change of the nodes' reachability, and returns the last state.  It runs until
// ctx ends, or until it gives up because of refusals.
func (p *pipe) watchNodes(ctx context.Context, c *events.Client) (last outage, hasGivenUp bool) {
	// A pipe that has a timeout waits for that long, and one that stores its lines waits without a limit.
	mayGiveUp := p.timeout <= 0 && p.live
	var refusedFor time.Duration // since a node has last answered
	for {
		began := time.Now()
		now := p.checkAfterPause(ctx, c)
		if ctx.Err() != nil {
			return last, false
		}

		switch {
		case now.cause == nil && last.cause != nil:
			p.warn(outageEnded)
		case now.isRefusal && refusedFor == 0:
			p.warn("no node accepts the connection, so the input waits: " + p.reason(now.cause))
		case now.cause == errNoQuorum && last.cause == nil:
			p.warn(errNoQuorum.Error() + ", so the input waits")
		case now.cause != nil && last.cause == nil:
			p.warn("no node is reachable, so the input waits: " + p.reason(now.cause))
		}
		last = now

		if now.cause == nil {
			refusedFor = 0
		} else if now.isRefusal {
			refusedFor += time.Since(began)
		}
		if mayGiveUp && refusedFor >= refusalTimeout {
			return last, true
		}
	}
}

// checkAfterPause pauses, and then checks whether the nodes can take the pipe's lines.
func (p *pipe) checkAfterPause(ctx context.Context, c *events.Client) outage {
	if !deadline.Sleep(ctx, outageCheckPause) {
		return outage{}
	}
	if found := checkNodes(ctx, c); found.cause != nil || p.live {
		return found
	}
	deadline.Sleep(ctx, outageCheckTimeout) // the end of the batch ends this, and the caller then ignores the result
	return outage{cause: errNoQuorum}
}

// checkNodes makes one call.  Any reply to it, even an exception, shows that there is no outage.
func checkNodes(ctx context.Context, c *events.Client) outage {
	ctx, cancel := context.WithTimeout(ctx, outageCheckTimeout)
	defer cancel()
	_, err := c.Topics(ctx)
	failed, ok := errors.AsType[*failover.CallError](err)
	if !ok {
		return outage{}
	}
	// If all nodes refuse, a call gives up at once.  So will the publication, if it needs a new connection.
	hasKeptTrying := errors.Is(err, context.DeadlineExceeded)
	if !hasKeptTrying {
		return outage{}
	}
	for _, try := range failed.Tries {
		if env.IsHandshakeFailure(try.Err) {
			return outage{cause: try.Err, isRefusal: true}
		}
	}
	if cause, ok := errors.AsType[*core.TransportError](err); ok {
		return outage{cause: cause}
	}
	return outage{cause: failed.Err}
}
