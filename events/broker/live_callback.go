package broker

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topic"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// callback is this node's record of a callback subscriber. The router's lock guards it.
type callback struct {
	sub      fsm.Subscriber
	patterns []followedPattern // replaced, never changed
	worker   *worker           // nil unless this node is the owner
	owner    *peer             // the owner, if it is another node
	heardOf  uint64            // the latest assignment that another node has asked about; the log may not have it yet
	progress
}

// followedPattern is a pattern of a callback, with the revision of the subscription in which this node first saw it.
type followedPattern struct {
	topic.Pattern
	since uint64
}

// put implements [subscriber].
func (cb *callback) put(e *routed) wait {
	switch {
	case e.revision > 0:
		// Every node reads these events from its own log.
		if cb.worker == nil || e.revision <= cb.worker.fedAfter {
			return nil
		}
		cb.position = e.revision
		return cb.worker.queue.putAndWait(e)
	case cb.worker != nil:
		cb.worker.hasTimelyEvents = true
		return cb.worker.queue.putAndWait(e)
	case cb.owner != nil:
		return cb.owner.send(e, cb.sub.URI, cb.sub.Policy == string(protocol.Block))
	}
	return nil
}

func (cb *callback) miss(l loss) {
	if cb.worker != nil {
		cb.worker.queue.miss(l)
	}
}

func (cb *callback) isFull() bool { return cb.worker != nil && cb.worker.queue.isFull() }

// release closes the worker's queue. The worker delivers the queued events while it has a lease.
func (cb *callback) release() {
	if cb.worker != nil {
		cb.worker.queue.end("")
		cb.worker = nil
	}
}

// callbacks mirrors the callback subscribers in the replicated state. Each has one owner, the node
// that delivers to it.
type callbacks struct {
	*router
	peers    *peers
	proxy    core.ProxyOptions // options for the connections to callbacks
	changed  chan struct{}     // has a token when the replicated state may have changed
	draining atomic.Bool       // this node accepts no more callbacks

	// The router's lock guards what follows.
	all map[string]*callback // keyed by URI
	// running has the workers by URI and oldest first, with those that finish after a move. It lacks those of
	// an ended subscription, because a program may subscribe anew to get past a call that hangs.
	running map[string][]*worker
	leaving map[*worker]bool // the workers whose callbacks this node has tried to hand over
}

func newCallbacks(r *router, p *peers, proxy core.ProxyOptions) *callbacks {
	return &callbacks{router: r, peers: p, proxy: proxy, changed: make(chan struct{}, 1), all: map[string]*callback{},
		running: map[string][]*worker{}, leaving: map[*worker]bool{}}
}

// follow keeps the callbacks and the links to other nodes in sync with the replicated state. It
// calls begin after the first load, before the node accepts other subscribers.
func (c *callbacks) follow(begin func()) {
	// Wait until a restarted node has replayed its log, so that old entries are not delivered as
	// new events.
	for {
		ctx, cancel := context.WithTimeout(c.ctx, viewTimeout)
		_, err := c.cluster.View(ctx)
		cancel()
		c.peers.follow()
		if err == nil {
			break
		}
		if !deadline.Sleep(c.ctx, callbackRetry) {
			return
		}
	}
	c.refresh(true)
	begin()
	close(c.started)
	for {
		c.peers.follow()
		c.refresh(false)
		select {
		case <-c.changed:
		case <-c.ctx.Done():
			c.end()
			return
		}
	}
}

// end closes the queues of all workers.
func (c *callbacks) end() {
	c.router.mu.Lock()
	defer c.router.mu.Unlock()
	for _, cb := range c.all {
		if cb.worker != nil {
			cb.worker.queue.end("")
		}
	}
}

// refresh applies changes of the replicated state. First is set for the initial load.
func (c *callbacks) refresh(first bool) {
	view := c.cluster.LocalView()
	version := view.SubscribersVersion()
	c.peers.mu.Lock()
	defer c.peers.mu.Unlock()
	if version == c.peers.subscribersVersion {
		return
	}
	c.router.mu.Lock()
	seen := make(map[string]bool, len(c.all))
	for sub := range view.Subscribers() {
		seen[sub.URI] = true
		c.update(sub, first)
	}
	for uri, cb := range c.all {
		if !seen[uri] {
			cb.release()
			c.assigned.RemoveValue(cb)
			delete(c.all, uri)
			delete(c.running, uri)
			delete(c.router.callbacks, uri)
		}
	}
	c.router.mu.Unlock()
	c.peers.subscribersVersion, c.peers.callbacks = version, len(seen) > 0
	for _, p := range c.peers.nodes {
		p.signal() // its link may have been idle
	}
	c.peers.progress.Wake()
}

// update applies one subscriber. The caller holds the locks of the peers and the router.
func (c *callbacks) update(sub fsm.Subscriber, first bool) {
	cb := c.all[sub.URI]
	if cb == nil {
		cb = &callback{}
		c.all[sub.URI], c.router.callbacks[sub.URI] = cb, cb
	}
	if cb.sub.Modified == sub.Modified && cb.sub.Assigned == sub.Assigned && slices.Equal(cb.sub.Patterns, sub.Patterns) {
		return
	}
	before := cb.sub.Assigned
	cb.sub = sub
	c.assigned.RemoveValue(cb)
	since := make(map[string]uint64, len(cb.patterns))
	for _, p := range cb.patterns {
		since[p.String()] = p.since
	}
	cb.patterns = nil
	for _, text := range sub.Patterns {
		p, err := topic.FromString(text)
		if err != nil { // written by a newer version, or by hand
			c.log.Error("events: pattern in the state", "subscriber", sub.URI, "error", err)
			continue
		}
		cb.patterns = append(cb.patterns, followedPattern{p, cmp.Or(since[p.String()], sub.Modified)})
		c.assigned.Add(p, cb)
	}
	if sub.Assigned < cb.heardOf { // noteMove is ahead of the log
		return
	}
	if sub.Assigned != before {
		cb.release()
		if sub.Previous == "" { // it has subscribed anew
			delete(c.running, sub.URI)
		}
	}
	cb.owner = nil
	switch {
	case sub.Owner != c.self:
		cb.owner = c.peers.get(sub.Owner)
	case cb.worker == nil:
		c.takeOver(cb, before, first)
	default:
		cb.worker.by.Store(new(sub.By))
		cb.worker.queue.configure(policyOf(sub), sub.Queue)
		cb.worker.queue.reopen()
	}
}

// policyOf returns the policy of a subscriber, or the default for one that only a newer version
// knows.
func policyOf(sub fsm.Subscriber) protocol.Policy {
	p, err := protocol.ParsePolicy(sub.Policy)
	if err != nil {
		return protocol.DropOldest
	}
	return p
}

// takeOver starts a worker for a callback. Before is the assignment that this node knew until now.
func (c *callbacks) takeOver(cb *callback, before uint64, first bool) {
	uri, err := python.ParseURI(cb.sub.URI)
	if err != nil {
		c.log.Error("events: subscriber in the state", "uri", cb.sub.URI, "error", err)
		return
	}
	w := &worker{host: c.host, siblings: c, assigned: cb.sub.Assigned, uri: uri, queue: newQueue(policyOf(cb.sub), cb.sub.Queue, c.drop), modified: cb.sub.Modified}
	w.by.Store(new(cb.sub.By))
	w.topic.Store(new(""))
	w.proxy = w.newProxy(uri, c.proxy, &c.probers, cb.sub.Serializer, func() bool {
		return c.auth.mayCallBack(c.ctx, uri, eventMethod, *w.topic.Load(), *w.by.Load()...)
	})
	w.calling.Store(true) // it may inherit events
	w.fedAfter = max(cb.sub.Assigned, cb.noted)
	cb.positionOf, cb.position = cb.sub.Assigned, w.fedAfter
	switch {
	case first:
		cb.position = max(cb.position, c.cluster.LocalView().Revision())
		w.queue.miss(loss{gap: "its node was restarted"})
	case cb.sub.Assigned != before && cb.sub.Previous != "":
		w.predecessor = assignment{cb.sub.Previous, before}
		w.begin, w.lends = time.Now().Add(takeoverDelay), true
		if node, _ := c.cluster.LocalView().Node(cb.sub.Previous); node.Removed {
			w.begin, w.lends = time.Now().Add(removalDelay), false
		}
		w.queue.setWide(true)
		w.missed = loss{gap: "its node " + cb.sub.Previous + " was lost"}
	}
	cb.worker = w
	c.noteSuccessorLocked(uri.String(), assignment{c.self, w.assigned})
	c.running[uri.String()] = append(c.running[uri.String()], w)
	c.wg.Go(func() {
		w.run()
		c.forget(w)
	})
}

// forget removes a worker that has ended.
func (c *callbacks) forget(w *worker) {
	c.router.mu.Lock()
	defer c.router.mu.Unlock()
	uri := w.uri.String()
	c.running[uri] = slices.DeleteFunc(c.running[uri], func(other *worker) bool { return other == w })
	if len(c.running[uri]) == 0 {
		delete(c.running, uri)
	}
}
