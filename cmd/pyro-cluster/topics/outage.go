package topics

import (
	"context"
	"errors"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/wait/deadline"
)

const (
	// outageCheckPause is how long a batch may take before the pipe checks the nodes, and the pause between checks.
	outageCheckPause   = time.Second
	outageCheckTimeout = 3 * time.Second
)

// reportingOutages runs publish.  The client retries silently, so this warns if no node is reachable meanwhile.
func (p *pipe) reportingOutages(ctx context.Context, c *events.Client, publish func() error) error {
	watching, stopWatching := context.WithCancel(ctx)
	endsInOutage := make(chan bool)
	go func() { endsInOutage <- p.watchNodes(watching, c) }()
	earlierDoubts := p.doubts
	err := publish()
	stopWatching()
	isConfirmed := err == nil && p.doubts == earlierDoubts
	if <-endsInOutage && isConfirmed {
		p.warn(outageEnded)
	}
	return err
}

const outageEnded = "the nodes are reachable again"

// watchNodes reports each change of the nodes' reachability until ctx ends, and returns the last state.
func (p *pipe) watchNodes(ctx context.Context, c *events.Client) (isOutage bool) {
	for deadline.Sleep(ctx, outageCheckPause) {
		cause := outageCause(ctx, c)
		switch {
		case ctx.Err() != nil:
			return isOutage
		case cause != nil && !isOutage:
			p.warn("no node is reachable, so the input waits: " + p.reason(cause))
		case cause == nil && isOutage:
			p.warn(outageEnded)
		}
		isOutage = cause != nil
	}
	return isOutage
}

// outageCause returns why no node is reachable, or nil if any node answers, even with an exception.
func outageCause(ctx context.Context, c *events.Client) error {
	ctx, cancel := context.WithTimeout(ctx, outageCheckTimeout)
	defer cancel()
	_, err := c.Topics(ctx)
	if cause, ok := errors.AsType[*core.TransportError](err); ok {
		return cause
	}
	if failed, ok := errors.AsType[*failover.CallError](err); ok {
		return failed.Err
	}
	return nil
}
