package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topic"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/notify"
)

const (
	suspectAfter       = 300 * time.Millisecond // unreachable for this long: new subscriptions do not wait for the node
	lostAfter          = time.Second            // unreachable for this long: the node's outbox and interest are dropped
	reassignAfter      = 500 * time.Millisecond // unreachable for this long: other nodes take over its callbacks
	propagationTimeout = time.Second
	idlePeriod         = time.Second // replaces the heartbeat and polling periods while there are no subscribers
)

// peers are the other nodes. Each learns which topics this node's streams subscribe to, and which
// version of the replicated subscribers this node has loaded.
//
// Lock order: peers.mu before router.mu.
type peers struct {
	*router

	mu                 sync.Mutex // guards what follows, and each peer except its outbox
	nodes              map[string]*peer
	interest           interest
	subscribersVersion uint64           // version of the replicated subscribers that this node has loaded
	callbacks          bool             // the cluster has callback subscribers
	progress           notify.Broadcast // woken when a peer's state or subscribersVersion changes
}

func newPeers(r *router) *peers {
	return &peers{router: r, nodes: map[string]*peer{}}
}

// peer is another node. To the router it is one subscriber that stands for all its streams.
type peer struct {
	all  *peers
	node string
	outbox
	waits []topic.Pattern // patterns of its streams with the policy Block; the router's lock guards it

	// Outbound state.
	stop          context.CancelFunc // ends the link; nil without one
	acked         uint64             // outbox position up to which it has the events
	connected     bool
	failingSince  time.Time       // zero if it is reachable, or was never contacted
	suspect       bool            // briefly unreachable, so nobody waits for it
	isStalled     bool            // it answers but cannot follow the log, so it gets no callbacks; only the leader finds that out
	ackedInterest uint64          // version of this node's interest that it has
	blocked       []topic.Pattern // patterns for which it applies backpressure

	// missedInterest means that the node learned of a subscription here too late, so it may not have
	// forwarded some events.
	missedInterest     bool
	subscribersVersion uint64 // version of the replicated subscribers that it has loaded

	// Inbound state.
	incarnation     protocol.PublisherID // changes when it restarts
	batch           uint64               // number of its last batch
	late            bool                 // its last event was overtaken by a later one of the same publisher
	interestVersion uint64               // version of its interest that the router has
	patterns        []topic.Pattern      // the patterns that its streams subscribe to
}

// put implements [subscriber] for the streams of the node.
func (p *peer) put(e *routed) wait {
	if e.revision > 0 {
		return nil // the node derives this event from its own log
	}
	matches := func(x topic.Pattern) bool { return x.Match(e.folded) }
	return p.send(e, "", slices.ContainsFunc(p.waits, matches))
}

func (p *peer) miss(loss)    {}
func (p *peer) isFull() bool { return false }

// send queues events for the node's streams, or for one of its callbacks.
func (p *peer) send(e *routed, target string, blocks bool) wait {
	if !p.outbox.put(e, target, blocks) || !blocks {
		return nil
	}
	number := p.queued
	return func(ctx context.Context) {
		p.all.waitUntil(ctx, func() bool { return !p.connected || (p.acked >= number && !p.isBlocked(e.folded)) })
	}
}

func (p *peer) isBlocked(folded string) bool {
	return slices.ContainsFunc(p.blocked, func(x topic.Pattern) bool { return x.Match(folded) })
}

// get returns the peer for a node, and creates it if necessary. The node need not be in the state
// yet.
func (ps *peers) get(node string) *peer {
	p := ps.nodes[node]
	if p == nil {
		p = &peer{all: ps, node: node, outbox: newOutbox()}
		ps.nodes[node] = p
	}
	return p
}

// follow starts and stops links, so that there is one to every other node of the cluster.
func (ps *peers) follow() {
	known := map[string]bool{}
	for _, n := range ps.cluster.LocalView().Nodes() {
		if n.ID != ps.self {
			known[n.ID] = true
		}
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for node := range known {
		if p := ps.get(node); p.stop == nil {
			ctx, cancel := context.WithCancel(ps.ctx)
			p.stop, p.failingSince, p.suspect = cancel, time.Time{}, false
			ps.open(p, true)
			ps.wg.Go(func() { (&link{peer: p}).run(ctx) })
		}
	}
	for node, p := range ps.nodes {
		if p.stop != nil && !known[node] { // callbacks may refer to it, so it stays
			p.stop()
			p.stop, p.connected = nil, false
			ps.open(p, false)
			ps.forget(p)
		}
	}
}

func (ps *peers) open(p *peer, open bool) {
	ps.router.mu.Lock()
	defer ps.router.mu.Unlock()
	p.open = open
}

// changeInterest adds (by is 1) or removes (by is -1) a stream with these patterns. It returns the
// new version of the interest.
func (ps *peers) changeInterest(patterns []topic.Pattern, blocking bool, by int) uint64 {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, p := range patterns {
		ps.interest.change(p, blocking, by)
	}
	for _, p := range ps.nodes {
		p.signal()
	}
	return ps.interest.version
}

// pollPeriod returns period, or idlePeriod if no subscriber depends on the other nodes.
func (ps *peers) pollPeriod(period time.Duration) time.Duration {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if len(ps.interest.patterns) == 0 && !ps.callbacks {
		return idlePeriod
	}
	return period
}

// fitOwners returns the nodes that replied to the last batch, and are not stalled.
func (ps *peers) fitOwners() (nodes []string) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for node, p := range ps.nodes {
		if p.connected && p.failingSince.IsZero() && !p.isStalled {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// count returns the number of nodes that are not considered lost.
func (ps *peers) count() (n int) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, p := range ps.nodes {
		if p.connected {
			n++
		}
	}
	return n
}

// isAliveLocked reports whether the node is a member that has not been unreachable for reassignAfter.
func (p *peer) isAliveLocked(now time.Time) bool {
	return p.stop != nil && (p.failingSince.IsZero() || now.Sub(p.failingSince) < reassignAfter)
}

// alive returns the other nodes that are alive, in the order of their ids.
func (ps *peers) alive(now time.Time) (nodes []string) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for node, p := range ps.nodes {
		if p.isAliveLocked(now) {
			nodes = append(nodes, node)
		}
	}
	slices.Sort(nodes)
	return nodes
}

// keepsCallbacks reports whether a node is alive, and not stalled.
func (ps *peers) keepsCallbacks(node string, now time.Time) bool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	p := ps.nodes[node]
	return p != nil && p.isAliveLocked(now) && !p.isStalled
}

// waitUntil returns when done reports true or ctx ends. It calls done with the lock held.
func (ps *peers) waitUntil(ctx context.Context, done func() bool) {
	for {
		ps.mu.Lock()
		ok, moved := done(), ps.progress.Channel()
		ps.mu.Unlock()
		if ok {
			return
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return
		case <-ps.ctx.Done():
			return
		}
	}
}

// waitPropagated waits until every reachable node has these versions of the interest and the
// subscribers, or for propagationTimeout. A node that still lacks them does not forward the
// matching events, and the subscribers are later told of a gap.
func (ps *peers) waitPropagated(ctx context.Context, interest, subscribers uint64) {
	ctx, cancel := context.WithTimeout(ctx, propagationTimeout)
	defer cancel()
	knows := func(p *peer) bool {
		return p.stop == nil || (p.ackedInterest >= interest && p.subscribersVersion >= subscribers)
	}
	ps.waitUntil(ctx, func() bool {
		if ps.subscribersVersion < subscribers {
			return false
		}
		for _, p := range ps.nodes {
			if !p.suspect && !knows(p) {
				return false
			}
		}
		return true
	})
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, p := range ps.nodes {
		p.missedInterest = p.missedInterest || !knows(p)
	}
}

// failed records a failed send. It reports whether the node has been unreachable for so long that
// its outbox is dropped.
func (ps *peers) failed(p *peer, err error) (lost bool) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if p.failingSince.IsZero() {
		p.failingSince = time.Now()
		ps.log.Debug("events: node is unreachable", "node", p.node, "error", err)
	}
	since := time.Since(p.failingSince)
	if since > suspectAfter && !p.suspect {
		p.suspect = true
		ps.progress.Wake()
	}
	lost = since > lostAfter
	if lost && p.connected {
		ps.log.Info("events: node lost", "node", p.node, "error", err)
		p.connected = false
		ps.miss(loss{gap: fmt.Sprintf("node %s was lost, perhaps with some", p.node)})
	}
	if lost {
		ps.forget(p)
	}
	return lost
}

// forget drops the outbox and the interest of a node.
func (ps *peers) forget(p *peer) {
	ps.router.mu.Lock()
	ps.drop(dropLink, p.outbox.clear())
	p.acked = p.queued
	ps.setInterest(p, remoteInterest{})
	ps.router.mu.Unlock()
	p.blocked = nil
	ps.progress.Wake()
}

// setInterest subscribes a node in the router. The caller holds both locks.
func (ps *peers) setInterest(p *peer, i remoteInterest) {
	ps.assigned.RemoveValue(p)
	for _, x := range i.patterns {
		if !topic.IsCluster(x.Text()) { // each node makes the events of the cluster itself
			ps.assigned.Add(x, p)
		}
	}
	p.interestVersion, p.patterns, p.waits = i.version, i.patterns, i.waits
}

// acknowledged records the reply to a batch with that many events, up to the outbox position upTo.
func (ps *peers) acknowledged(p *peer, a peerAnswer, events int, upTo uint64) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	p.connected, p.suspect, p.failingSince = true, false, time.Time{}
	p.acked = max(p.acked, upTo)
	p.missedInterest = p.missedInterest || a.interest < p.ackedInterest // it has restarted
	p.ackedInterest, p.subscribersVersion, p.blocked = a.interest, a.subscribers, a.blocked
	if p.missedInterest && p.ackedInterest == ps.interest.version && p.subscribersVersion >= ps.subscribersVersion {
		p.missedInterest = false
		ps.miss(loss{gap: p.missedInterestReason()})
	}
	ps.forwarded.Add(uint64(events))
	ps.progress.Wake()
}

// receive handles a batch from another node, and returns the reply.
func (ps *peers) receive(from string, body []byte) ([]byte, error) {
	if !ps.isRunning() {
		return nil, errors.New("events: not running yet")
	}
	in, err := parsePeerBatch(body)
	if err != nil {
		return nil, fmt.Errorf("events: batch of node %s: %w", from, err)
	}
	if ps.wouldSendBack(from, in) {
		ctx, cancel := context.WithTimeout(ps.ctx, suspectAfter)
		ps.catchUpWithSubscribers(ctx)
		cancel()
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	p := ps.get(from)
	ps.router.mu.Lock()
	if p.incarnation != in.incarnation {
		if p.incarnation != (protocol.PublisherID{}) {
			ps.missLocked(loss{gap: fmt.Sprintf("node %s was started anew", p.node)})
		}
		p.incarnation, p.batch = in.incarnation, 0
		ps.setInterest(p, remoteInterest{})
	}
	if in.number > p.batch {
		p.batch = in.number
		ps.handle(p, in)
	}
	ps.router.mu.Unlock()
	answer := peerAnswer{interest: p.interestVersion, subscribers: ps.subscribersVersion, blocked: ps.full(maxBlocked)}
	return answer.append(nil), nil
}

// handle applies a batch. The caller holds both locks.
func (ps *peers) handle(p *peer, in *peerBatch) {
	if in.interest.kind != interestSame {
		ps.setInterest(p, in.interest)
	}
	if in.lost > 0 {
		ps.missLocked(loss{gap: fmt.Sprintf("node %s could not keep all events for this one", p.node)})
	}
	if p.missedInterest && len(in.items) > 0 {
		// Report the gap before the node's events, even if the node has caught up by now.
		ps.missLocked(loss{gap: p.missedInterestReason()})
	}
	for _, item := range in.items {
		ps.deliver(p, item)
	}
}

// deliver routes events from another node to local subscribers. The caller holds both locks.
func (ps *peers) deliver(p *peer, item peerItem) {
	e := item.event
	if !item.continued {
		late, gap := ps.publishers.Advance(e.Publisher, e.Sequence, e.count, p.node)
		if gap {
			ps.missLocked(loss{gap: publisherMoved})
		}
		if late > 0 && late < e.count {
			ps.deliverLocked(e.first(late), true, item.streams, item.targets)
			e, late = e.from(late), 0
		}
		p.late = late > 0
	}
	ps.deliverLocked(e, p.late, item.streams, item.targets)
}

func (p *peer) missedInterestReason() string {
	return fmt.Sprintf("node %s did not know of all subscribers", p.node)
}
