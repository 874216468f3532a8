package events

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	mathrand "math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/backoff"
	"github.com/pyro-cluster/pyro-cluster/internal/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/leaderwrite"
)

const (
	minBackoff   = 20 * time.Millisecond // between two rounds over nodes that do not answer; grows to maxBackoff
	maxBackoff   = time.Second
	openTimeout  = 10 * time.Second // for a subscription to be made
	closeTimeout = time.Second      // for a node to be told that a subscription ended

	// defaultSilenceTimeout is how long a node may answer not even PING. It may well take longer for a
	// call: publishers wait for subscribers.
	defaultSilenceTimeout = 2 * time.Second

	// writeAttemptTimeout is how long a change waits for the leader until another node gets it, too.
	writeAttemptTimeout = time.Second
)

// ClientOptions set up a [Client]; the zero value is useful.
type ClientOptions struct {
	// Proxy is for the connections to nodes; Serializer, Resolver, MaxConns, Plain and
	// SilenceTimeout are not used.
	Proxy core.ProxyOptions
	// FromLeader reads durable topics at the node that leads.  It has events first: another node
	// hears of one some 2 ms later if no other follows.  But all such clients ask the same node.
	FromLeader bool
	// SameCluster is for programs that remember the numbers of events.  After [Client.TopicStatus]
	// has answered once, it and [Client.Read] return [ErrOtherCluster] if the nodes belong to
	// another cluster by now: one that was restored from a backup has other events under the latest
	// numbers.
	SameCluster bool
	// SilenceTimeout is how long a node may answer neither calls nor PING until another one is
	// asked; zero means two seconds.  Between machines of one network 300 ms will do.
	SilenceTimeout time.Duration
	// Logger gets changes of the node; nil discards them.
	Logger *slog.Logger
}

// Client publishes and subscribes. It is given several nodes of one cluster and works with any that
// answers: when its node dies, it goes on with another one. Its methods are safe for concurrent
// use.
type Client struct {
	nodes     []python.URI // of their event servers
	opts      ClientOptions
	publisher publisher
	session   leaderwrite.Client     // numbers what changes durable topics, and knows the leader
	writers   *failover.Proxy        // for that; the leader, if it is one of the nodes
	readers   *failover.Proxy        // for what any node answers
	shared    sharedProxies          // for durable subscriptions
	cluster   atomic.Pointer[string] // id of the one that SameCluster means; nil until it is known

	ctx    context.Context // ends with the client
	cancel context.CancelCauseFunc
	wg     sync.WaitGroup

	mu     sync.Mutex // held to change closed, so that nothing begins after Close
	closed atomic.Bool
}

// NewClient returns a client for nodes given as host or host:port (the port of Pyro clients, 9090
// by default); it does no I/O.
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
	c := &Client{opts: opts}
	c.shared.opts = opts.Proxy
	c.shared.opts.SilenceTimeout = leaderKeepaliveTimeout
	for _, node := range nodes {
		uri, err := python.ParseURI("PYRONAME:" + ObjectID + "@" + node) // the form with a default port
		if err != nil {
			return nil, fmt.Errorf("events: node %q: want host or host:port: %w", node, err)
		}
		uri.Protocol = "PYRO"
		c.nodes = append(c.nodes, uri)
	}
	c.ctx, c.cancel = context.WithCancelCause(context.Background())
	c.writers = c.group(c.session.Pick, min(writeAttemptTimeout, opts.SilenceTimeout), -1)
	from := failover.PickFirst()
	if opts.FromLeader {
		from = c.session.Pick
	}
	c.readers = c.group(from, attemptTimeout, -1)
	c.publisher.init()
	rand.Read(c.publisher.id[:])
	return c, nil
}

// start runs f until the client is closed; false if it is closed already.
func (c *Client) start(f func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	closed := c.closed.Load()
	if !closed {
		c.wg.Go(f)
	}
	return !closed
}

// withLifetime returns a context that ends with ctx, with the client, or after limit if that is not zero.
func (c *Client) withLifetime(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, giveUp := context.WithCancelCause(ctx)
	if c.ctx.Err() != nil {
		giveUp(core.ErrClosed) // at once, which AfterFunc does not
	}
	stop := context.AfterFunc(c.ctx, func() { giveUp(core.ErrClosed) })
	if limit == 0 {
		return ctx, func() { stop(); giveUp(nil) }
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	return ctx, func() { cancel(); stop(); giveUp(nil) }
}

// Topics lists what is subscribed to and published, as far as the node that is asked knows: the
// first one that answers.
func (c *Client) Topics(ctx context.Context) (list []TopicInfo, err error) {
	ctx, cancel := c.withLifetime(ctx, attemptTimeout)
	defer cancel()
	nodes := c.group(nil, attemptTimeout/4, attemptTimeout)
	defer nodes.Close()
	err = nodes.Call(ctx, "topics", &list)
	return list, err
}

// group returns a proxy for the event servers of the nodes. It gives up an attempt that may be
// repeated after attempt, and a call after limit.
func (c *Client) group(pick failover.Picker, attempt, limit time.Duration) *failover.Proxy {
	return failover.New(ObjectID, failover.Static(c.nodes...), failover.Options{
		Contracts: map[string]expose.Contract{"topics": expose.ReadOnly},
		Pick:      pick, AttemptTimeout: attempt, ConnectTimeout: attempt, SilenceTimeout: c.opts.SilenceTimeout, CallTimeout: limit,
		Proxy: c.opts.Proxy, Logger: c.opts.Logger,
	})
}

// notExecutedIfClosing returns the error of a call at a node. A node that stops, or cannot reach
// the others, says so before it has done anything, so that another one can.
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

// Close ends all subscriptions, and the calls under way. What PublishAsync left in the buffer is
// not published: Flush first.
func (c *Client) Close() error {
	c.mu.Lock()
	c.closed.Store(true)
	c.mu.Unlock()
	c.cancel(core.ErrClosed)
	c.wg.Wait()
	return errors.Join(c.writers.Close(), c.readers.Close())
}

// TopicInfo describes a pattern that is subscribed to, or a topic that is durable or was published
// to.
type TopicInfo struct {
	Pattern   string `pyro:"pattern"`   // "news", "prices.>" or a regular expression
	Kind      string `pyro:"kind"`      // "topic", "durable", "wildcard" or "expression"
	Streams   int    `pyro:"streams"`   // subscribers of this node
	Callbacks int    `pyro:"callbacks"` // subscribers of the cluster
	Nodes     int    `pyro:"nodes"`     // other nodes with streams for it
	Published uint64 `pyro:"published"` // events that this node got from publishers, for a topic; all that a durable one ever had
}
