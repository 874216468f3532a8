package events

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/backoff"
)

const (
	searchTimeout = time.Second // how long a refused call waits for word from the other nodes
	// The pause between the searches of a stranded client grows up to this, since their handshakes
	// cost the nodes that are trying to recover.
	maxSearchPause = 5 * time.Second
)

// avoidCutOff makes a call that needs no quorum, unless the node is cut off and another one is not.
// The error then says that the call was not executed, and makes a group proxy fail over.
func (c *Client) avoidCutOff(ctx context.Context, call func(context.Context) error) error {
	if c.stranded.Load() {
		return call(ctx)
	}
	err := call(askIfCutOff(ctx))
	if errcode.Of(err) != errcode.CutOff {
		return err
	}
	// Many streams of a client are refused at the same time.
	found, _, _ := c.searches.Do("", func() (any, error) { return c.reachesHealthyNode(), nil })
	if found == true {
		return notExecutedIfClosing(python.ConnectionClosedError.New("%v", err))
	}
	if !c.stranded.Swap(true) {
		c.opts.Logger.Warn("events: no reachable node has a leader: events may reach only a part of the cluster", "error", err)
		c.start(c.awaitHealthyNode)
	}
	return call(ctx)
}

func askIfCutOff(ctx context.Context) context.Context {
	return core.WithAnnotation(ctx, servedcall.CutOffAnnotation, nil)
}

// awaitHealthyNode searches in the background, so that silent nodes delay no further call.
func (c *Client) awaitHealthyNode() {
	defer c.stranded.Store(false)
	wait := backoff.New(searchTimeout, maxSearchPause)
	for pause(c.ctx, &wait) {
		if c.reachesHealthyNode() {
			return
		}
	}
}

// reachesHealthyNode asks all nodes at once, and reports whether any is not cut off.
func (c *Client) reachesHealthyNode() bool {
	ctx, cancel := context.WithTimeout(c.ctx, searchTimeout)
	defer cancel()
	var found atomic.Bool
	var asking sync.WaitGroup
	for _, node := range c.nodes.URIs(ObjectID) {
		asking.Go(func() {
			proxy := core.NewProxy(node, c.opts.Proxy)
			defer proxy.Close()
			if proxy.Call(askIfCutOff(ctx), "close_stream", nil, "") == nil {
				found.Store(true)
				cancel()
			}
		})
	}
	asking.Wait()
	return found.Load()
}
