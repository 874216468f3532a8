package broker

import (
	"context"
	"crypto/rand"
	"log/slog"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/jobview"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/outcomes"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

// ObjectID, "Pyro.EventService", is the id under which a daemon registers [Broker.Servant].
const ObjectID = protocol.ObjectID

// Options configure a [Broker]. The zero value is useful.
type Options struct {
	// Proxy configures the connections to callbacks. Its Serializer, Resolver and connection limits
	// are ignored.
	Proxy core.ProxyOptions
	// Guard authorizes publishers and subscribers. Nil allows everything.
	Guard Guard
	// OwnToken, if not nil, returns the server token by which the node identifies itself to a callback.
	OwnToken func(callback python.URI) string
	// CountJobs gets the outcomes of the attempts that this broker commits. It must not block, and
	// may be nil. Its types are internal, and package server sets it.
	CountJobs func(outcomes.Subject, outcomes.Update)
	// Logger gets changes of subscriptions and failures of callbacks. Nil discards them.
	Logger *slog.Logger
}

// Broker is the event server of one node. Its methods are safe for concurrent use.
type Broker struct {
	*host
	router    *router
	peers     *peers
	streams   *streams
	callbacks *callbacks
	changes   *clusterChanges
	feed      *feed
	durable   *durable
	cursors   *cursors
}

// New returns a broker whose servant refuses calls until [Broker.Run] is called.
func New(opts Options) *Broker {
	if opts.Logger == nil {
		opts.Logger = slog.New(slog.DiscardHandler)
	}
	h := &host{log: opts.Logger, auth: newAuthorizer(opts.Guard), started: make(chan struct{})}
	opts.Proxy.ServerToken = opts.OwnToken
	rand.Read(h.id[:])
	r := newRouter(h)
	p := newPeers(r)
	d := &durable{host: h, small: newGate(smallWindowBytes, smallQueueBytes), bulk: newGate(bulkWindowBytes, bulkQueueBytes)}
	return &Broker{host: h, router: r, peers: p, streams: newStreams(r, p), callbacks: newCallbacks(r, p, opts.Proxy), changes: newClusterChanges(r), feed: newFeed(r), durable: d, cursors: &cursors{durable: d, countJobs: opts.CountJobs}}
}

// Jobs returns the view of the consumer groups that package server needs for the status and the web
// UI. Its type is internal, and may change in any release.
func (b *Broker) Jobs() jobview.Inspector { return b.cursors }

// Run attaches the broker to its cluster and serves until ctx ends. It returns the cause of ctx
// once all its goroutines have ended. Call it only once.
func (b *Broker) Run(ctx context.Context, c Cluster) error {
	inner, cancel := context.WithCancelCause(ctx)
	b.ctx, b.cluster, b.self = inner, c, c.ID()
	b.wg.Go(func() { b.callbacks.follow(b.feed.begin) })
	b.wg.Go(b.callbacks.reassign)
	b.wg.Go(b.peers.findStalls)
	b.wg.Go(b.changes.follow)
	b.wg.Go(b.feed.follow)
	b.wg.Go(func() { b.cursors.follow(b.callbacks.proxy) })
	b.wg.Go(b.streams.reap)
	<-ctx.Done()
	b.streams.end()
	cancel(context.Cause(ctx))
	b.wg.Wait()
	return context.Cause(ctx)
}

// Running reports whether the broker is ready: it has loaded all subscribers, and has not stopped.
func (b *Broker) Running() bool { return b.isRunning() }

// Changes notifies the broker of the changes of a log entry. The state machine must call it for
// every entry. It does not block.
func (b *Broker) Changes(changes []fsm.Change) {
	// Registrations and appends are most entries, and waking a goroutine for each would slow them down.
	mayConcernCallbacks := func(c fsm.Change) bool { return c.Kind != fsm.ChangeNameSet && c.Kind != fsm.ChangeTopic }
	if slices.ContainsFunc(changes, mayConcernCallbacks) {
		select {
		case b.callbacks.changed <- struct{}{}:
		default:
		}
	}
	b.auth.observe(changes)
	if slices.ContainsFunc(changes, func(c fsm.Change) bool { return c.Kind != fsm.ChangeTopic }) {
		b.changes.add(changes)
	}
	b.feed.add(changes)
	b.durable.arrivals.observe(changes, func() *fsm.View { return b.cluster.LocalView() })
}

// Message handles a message that another node's broker sent with [Cluster.Send], and returns the
// reply.
func (b *Broker) Message(ctx context.Context, from string, body []byte) ([]byte, error) {
	if len(body) == 1 && body[0] == catchUpRequest {
		return nil, b.durable.catchUp(ctx)
	}
	if len(body) == 1 && body[0] == problemsRequest {
		return b.cursors.answerProblems()
	}
	if len(body) > 0 && body[0] == workRequest {
		return b.cursors.answerWork(body)
	}
	if len(body) == 1 && body[0] == stoppingRequest {
		return varint.AppendBool(nil, b.callbacks.draining.Load()), nil
	}
	if len(body) == 1 && body[0] == backlogRequest {
		return varint.AppendBool(nil, b.isRunning() && b.callbacks.hasBacklog(ctx)), nil
	}
	if len(body) > 0 && (body[0] == askHasWork || body[0] == askMayFinish || body[0] == askPosition) {
		return b.callbacks.receiveQuestion(ctx, from, body)
	}
	return b.peers.receive(from, body)
}

// HandOver begins a graceful shutdown. Other nodes take over the ordinary callbacks, and this one
// begins no further durable callback. It still serves publishers, streams and polling workers.
// HandOver does not wait for running callbacks.
func (b *Broker) HandOver(ctx context.Context) {
	if !b.isRunning() {
		return
	}
	b.cursors.stopping.Store(true)
	b.callbacks.handOver(ctx)
}

// Drain prepares a graceful shutdown, and includes [Broker.HandOver]. Streams deliver their queued
// events and then fail over. Consumer groups get no more jobs from this node. Drain returns when the
// callbacks are handed over and their running calls have returned, or ctx ends.
func (b *Broker) Drain(ctx context.Context) {
	if !b.isRunning() {
		return
	}
	b.cursors.stopping.Store(true)
	b.cursors.draining.Store(true)
	b.cursors.stepDown()
	b.streams.drain()
	b.callbacks.drain(ctx)
	b.cursors.awaitPushConsumers(ctx)
}

// Stats returns the current counters and gauges.
func (b *Broker) Stats() Stats {
	s := b.counters.stats()
	b.streams.addTo(&s)
	for _, w := range b.callbacks.workers() {
		s.Callbacks++
		s.Queued += w.queue.waiting()
	}
	s.WaitingBytes = b.durable.small.queuedBytes() + b.durable.bulk.queuedBytes()
	s.Peers = b.peers.count()
	return s
}
