package events

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	mathrand "math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/backoff"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/client/leaderwrite"
	"github.com/pyro-cluster/pyro-cluster/internal/client/nodelist"
)

const (
	minBackoff   = 20 * time.Millisecond // first pause after all nodes were unreachable; doubles up to maxBackoff
	maxBackoff   = time.Second
	openTimeout  = 10 * time.Second // time limit for creating a subscription
	closeTimeout = time.Second      // time limit for notifying a node that a subscription has ended

	// defaultSilenceTimeout is the keepalive timeout. A slow call does not trigger it, because the
	// node still answers pings: publishers may have to wait for subscribers.
	defaultSilenceTimeout = 2 * time.Second

	// writeAttemptTimeout is how long a write waits for the leader before it is also sent to
	// another node.
	writeAttemptTimeout = time.Second
)

// ClientOptions configure a [Client]. The zero value is useful.
type ClientOptions struct {
	// Proxy configures the connections to nodes. Its Serializer, Resolver, MaxConns, Plain and
	// SilenceTimeout are ignored.
	Proxy core.ProxyOptions
	// FromLeader reads durable topics from the leader. A follower learns of an event about 2 ms
	// later if no other event follows it. The price is that all such clients load the same node.
	FromLeader bool
	// SameCluster is for programs that store offsets. Once [Client.TopicStatus] has succeeded, it
	// and [Client.Read] return [ErrOtherCluster] if the cluster id changes. A cluster that was
	// restored from a backup has other events at the latest offsets.
	SameCluster bool
	// SameTopics is like SameCluster, for single topics. Once [Client.TopicStatus] has succeeded for
	// a topic, its removal makes TopicStatus, reads, and appends without a delay fail with
	// [ErrUnknownTopic], even if a new topic has the same name.
	SameTopics bool
	// SilenceTimeout is the keepalive timeout: the client fails over when a node has answered
	// neither calls nor pings for this long. Zero means 2 s. Within one network, 300 ms is enough.
	SilenceTimeout time.Duration
	// PublishRetryTimeout is how long [Client.Publish] and [Client.PublishAsync] keep trying while it is
	// certain that no node has an event. Later events wait behind it. Zero means 30 s, and a negative
	// value means no limit.
	//
	// The timeout also ends an attempt that is in flight, whose outcome is then unknown.  A healthy node
	// can hold an attempt for [BlockTimeout] while a subscriber is slow, so choose a longer timeout than that.
	PublishRetryTimeout time.Duration
	// CloseTimeout is how long [Client.Close] waits for the events that [Client.PublishAsync] has
	// accepted. Zero means 10 s, and a negative value means that it does not wait.
	CloseTimeout time.Duration
	// Logger gets failovers and losses of events. Nil discards them.
	Logger *slog.Logger
}

// Client publishes and subscribes. It learns all nodes of its cluster, and fails over to another
// when its node is unreachable. Its methods are safe for concurrent use.
type Client struct {
	nodes     *nodelist.List
	opts      ClientOptions
	publisher publisher
	session   leaderwrite.Client     // gives writes their idempotency keys, and tracks the leader
	writers   *failover.Proxy        // sends writes; prefers the leader, if it is one of the nodes
	bulk      *failover.Proxy        // sends large appends, so that acknowledgements do not wait behind them
	readers   *failover.Proxy        // sends the calls that any node can answer
	shared    sharedProxies          // connections of the durable subscriptions
	cluster   atomic.Pointer[string] // the cluster id that SameCluster expects; nil until it is known
	created   sync.Map               // maps a topic's name to the uint64 incarnation that SameTopics expects
	stranded  atomic.Bool            // all nodes that the client reaches are cut off, so it makes do with them
	searches  singleflight.Group     // see avoidCutOff

	ctx    context.Context // ends with the client
	cancel context.CancelCauseFunc
	wg     sync.WaitGroup

	mu     sync.Mutex // held while closed is set, so that no goroutine starts after Close
	closed atomic.Bool
}

// NewClient returns a client for nodes given as host or host:port. The port is the one for Pyro
// clients, 9090 by default. NewClient does not wait for a node. Close the client after use.
func NewClient(nodes []string, opts ClientOptions) (*Client, error) {
	if len(nodes) == 0 {
		return nil, errors.New("events: no nodes given")
	}
	if opts.Logger == nil {
		opts.Logger = slog.New(slog.DiscardHandler)
	}
	opts.Proxy.Serializer, opts.Proxy.Resolver, opts.Proxy.MaxConns = protocol.DefaultSerializer, nil, 1
	if opts.SilenceTimeout <= 0 {
		opts.SilenceTimeout = defaultSilenceTimeout
	}
	opts.Proxy.Plain, opts.Proxy.SilenceTimeout = false, opts.SilenceTimeout
	if opts.Proxy.Backoff == nil {
		opts.Proxy.Backoff = new(core.ConnectBackoff)
	}
	c := &Client{opts: opts}
	c.shared.opts = opts.Proxy
	c.shared.opts.ConnectAnnotations = servedcall.WithFailover(opts.Proxy.ConnectAnnotations)
	c.shared.opts.SilenceTimeout = leaderKeepaliveTimeout
	var uris []python.URI
	for _, node := range nodes {
		uri, err := python.ParseURI("PYRONAME:" + ObjectID + "@" + node) // the form with a default port
		if err != nil {
			return nil, fmt.Errorf("events: node %q: want host or host:port: %w", node, err)
		}
		uri.Protocol = "PYRO"
		uris = append(uris, uri)
	}
	c.nodes = nodelist.New(uris, opts.Proxy)
	c.ctx, c.cancel = context.WithCancelCause(context.Background())
	writing := c.groupOptions(c.session.Pick, min(writeAttemptTimeout, opts.SilenceTimeout), -1)
	c.writers = failover.New(ObjectID, c.nodes, writing)
	// A large append may be queued for seconds, and sending it again would add to the overload.
	writing.AttemptTimeout = publishTimeout
	c.bulk = failover.New(ObjectID, c.nodes, writing)
	from := failover.PickFirst()
	if opts.FromLeader {
		from = c.session.Pick
	}
	c.readers = c.group(from, attemptTimeout, -1)
	c.publisher.init()
	rand.Read(c.publisher.id[:])
	return c, nil
}

// start runs f in a goroutine that Close waits for. It returns false if the client is closed.
func (c *Client) start(f func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	closed := c.closed.Load()
	if !closed {
		c.wg.Go(f)
	}
	return !closed
}

// withLifetime returns a context that ends with ctx, with the client, or after limit unless that is
// zero.
func (c *Client) withLifetime(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, giveUp := context.WithCancelCause(ctx)
	if c.ctx.Err() != nil {
		giveUp(core.ErrClosed) // AfterFunc would do it asynchronously
	}
	stop := context.AfterFunc(c.ctx, func() { giveUp(core.ErrClosed) })
	if limit == 0 {
		return ctx, func() { stop(); giveUp(nil) }
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	return ctx, func() { cancel(); stop(); giveUp(nil) }
}

// Topics lists the patterns that have subscribers and the topics that have events, as the first
// reachable node sees them.
func (c *Client) Topics(ctx context.Context) (list []TopicInfo, err error) {
	ctx, cancel := c.withLifetime(ctx, attemptTimeout)
	defer cancel()
	nodes := c.group(nil, attemptTimeout/4, attemptTimeout)
	defer nodes.Close()
	err = nodes.Call(ctx, "topics", &list)
	return list, err
}

// group returns a failover proxy for the nodes. Attempt is the timeout of one retryable attempt,
// and limit that of a whole call.
func (c *Client) group(pick failover.Picker, attempt, limit time.Duration) *failover.Proxy {
	return failover.New(ObjectID, c.nodes, c.groupOptions(pick, attempt, limit))
}

func (c *Client) groupOptions(pick failover.Picker, attempt, limit time.Duration) failover.Options {
	return failover.Options{
		Contracts: map[string]expose.Contract{"topics": expose.ReadOnly},
		Pick:      pick, AttemptTimeout: attempt, ConnectTimeout: attempt, SilenceTimeout: c.opts.SilenceTimeout, CallTimeout: limit,
		Refresh: time.Minute, // a failure renews the list of nodes at once
		Proxy:   c.opts.Proxy, Logger: c.opts.Logger,
	}
}

// notExecutedIfClosing marks a ConnectionClosedError as not executed, so that the call fails over.
// A node that is shutting down or has no quorum raises it before it does anything.
func notExecutedIfClosing(err error) error {
	remote, ok := errors.AsType[*python.Exception](err)
	if !ok || !remote.Is(python.ConnectionClosedError) {
		return err
	}
	refused := *remote
	refused.NotExecuted = true
	return &refused
}

// newBackoff returns the delays between attempts while no node answers.
func newBackoff() backoff.Backoff { return backoff.New(minBackoff, maxBackoff) }

// pause sleeps for the next delay, with jitter so that clients do not retry in lockstep. It returns
// false if ctx has ended.
func pause(ctx context.Context, b *backoff.Backoff) bool {
	d := b.Next()
	return deadline.Sleep(ctx, d/2+mathrand.N(d/2))
}

// Close first waits for the events that [Client.PublishAsync] has accepted, for at most
// [ClientOptions].CloseTimeout. Then it ends all subscriptions and cancels running calls.
//
// It returns an error if any of those events may not have been published, unless [Client.Flush] has
// reported that already.
func (c *Client) Close() error {
	c.publisher.drain(cmp.Or(c.opts.CloseTimeout, drainTimeout))
	c.mu.Lock()
	c.closed.Store(true)
	c.mu.Unlock()
	c.cancel(core.ErrClosed)
	c.wg.Wait()
	c.nodes.Close()
	return errors.Join(c.publisher.takeAsyncFailure(), c.writers.Close(), c.bulk.Close(), c.readers.Close())
}

// TopicInfo describes a pattern that has subscribers, or a topic that is durable or has had events.
type TopicInfo struct {
	Pattern   string `pyro:"pattern"`   // "news", "prices.>" or a regular expression
	Kind      string `pyro:"kind"`      // "topic", "durable", "wildcard" or "expression"
	Streams   int    `pyro:"streams"`   // subscriptions of clients at this node
	Callbacks int    `pyro:"callbacks"` // callback subscribers in the whole cluster
	Nodes     int    `pyro:"nodes"`     // other nodes with streams for it
	Published uint64 `pyro:"published"` // events published at this node; for a durable topic, its last offset
}
