package naming

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/leaderwrite"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

const (
	defaultTimeout = 10 * time.Second
	// leaderTimeout is how long a change waits for the leader before another node gets it, too.
	// When the leader hangs, the others have replaced it after about that time.
	leaderTimeout = 300 * time.Millisecond
)

// ClientOptions set up a [Client]; the zero value is useful.
type ClientOptions struct {
	Timeout time.Duration // of one operation whose context has no deadline, retries included; zero means 10 s
	// LookupDelay is how long Lookup, Group and Resolve wait for a name that is not registered yet,
	// each with retries every fifth of it or 200 ms; zero means not at all (Pyro5's
	// NS_LOOKUP_DELAY).
	LookupDelay time.Duration
	// Proxy are the options for the connections to the nodes.  Serializer "marshal", which cannot
	// carry the answer to a lookup with tags, is taken for the default.
	Proxy  core.ProxyOptions
	Logger *slog.Logger // nil discards
}

func (o ClientOptions) withDefaults() ClientOptions {
	if o.Timeout <= 0 {
		o.Timeout = defaultTimeout
	}
	if o.Proxy.Serializer == "marshal" {
		o.Proxy.Serializer = ""
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return o
}

// Client is a client of the name server.  It is safe for concurrent use.
//
// It goes to another node when one fails or cannot answer, until the operation's time is over.  Any
// node takes changes, but the client sends them to the leader if that is among its nodes: the
// others would have to send them on.  Writes are numbered, so one that is sent again because its
// answer was lost happens once, and Register with Safe that wins says so.  (Only with this
// project's name server; with stock Pyro5's a repeated write may find its own traces, or undo what
// somebody else wrote meanwhile.)
//
// An error that is a python.NamingError is the name server's answer; see [ErrUnknownName] and
// [ErrAlreadyRegistered].  When no node answered it is a *failover.CallError.
type Client struct {
	Coordinator
	Operator

	opts          ClientOptions
	addresses     map[string]bool    // of the nodes, as location has them
	names         *failover.Proxy    // Pyro.NameServer
	admin         *failover.Proxy    // Pyro.Cluster
	retriedAdmin  *failover.Proxy    // the same, for what may be repeated though its method in general may not
	watches       *failover.Proxy    // Pyro.NameServer, for calls that wait there
	leaderWatches *failover.Proxy    // the same at the leader, see [WatchOptions].FromLeader
	writes        *failover.Proxy    // Pyro.NameServer, for changes, which go to the leader
	session       leaderwrite.Client // numbers changes, and knows the leader
	legacy        atomic.Bool        // a node is a stock one, or of an earlier version, and lacks the methods that are faster

	memberships memberships // that are made again when they vanish
}

var (
	_ core.Resolver = (*Client)(nil)
	_ Registry      = (*Client)(nil)
)

// nameContracts: every write can be sent again, because it carries a number.
var nameContracts = map[string]expose.Contract{
	"ping": expose.ReadOnly, "entry": expose.ReadOnly, "count": expose.ReadOnly, "lookup": expose.ReadOnly, "list": expose.ReadOnly,
	"yplookup": expose.ReadOnly, "members": expose.ReadOnly, "revision": expose.ReadOnly, "list_at": expose.ReadOnly,
	"register": expose.Idempotent, "register_all": expose.Idempotent, "set_metadata": expose.Idempotent, "remove": expose.Idempotent,
	"join": expose.Idempotent, "leave": expose.Idempotent,
	"leave_dead": expose.Idempotent, "groups": expose.ReadOnly, "missing_members": expose.ReadOnly,
	"grant": expose.Idempotent, "renew": expose.Idempotent, "revoke": expose.Idempotent, "time_left": expose.ReadOnly,
	"unlock": expose.Idempotent, "locks": expose.ReadOnly, "holder": expose.ReadOnly, "transact": expose.Idempotent,
}

// adminContracts: a transfer to whichever node is best could move leadership twice when it is
// repeated, one to a certain node does not.  A node that was removed may be removed again: the
// first node that is asked may be the one that hangs, and is to go for that.
var adminContracts = map[string]expose.Contract{
	"nodes": expose.ReadOnly, "leader": expose.ReadOnly, "backup": expose.ReadOnly, "remove": expose.Idempotent,
}

var retriedAdminContracts = map[string]expose.Contract{"transfer": expose.Idempotent}

// NewClient returns a client that asks the nodes at these addresses: host, host:port, [ipv6]:port
// or ./u:path; a missing port is
// 9090.  It does no I/O.
func NewClient(nodes []string, opts ClientOptions) (*Client, error) {
	uris, err := nodeURIs(nodes)
	if err != nil {
		return nil, err
	}
	opts = opts.withDefaults()
	c := &Client{opts: opts, addresses: map[string]bool{}}
	var names, admins []python.URI
	for _, uri := range uris {
		if c.addresses[protocol.Location(uri)] {
			continue
		}
		c.addresses[protocol.Location(uri)] = true
		names = append(names, uri)
		uri.Object = AdminID
		admins = append(admins, uri)
	}
	c.names = failover.New(ObjectID, failover.Static(names...), c.opts.proxyOptions(nameContracts))
	c.admin = failover.New(AdminID, failover.Static(admins...), c.opts.proxyOptions(adminContracts))
	c.retriedAdmin = failover.New(AdminID, failover.Static(admins...), c.opts.proxyOptions(retriedAdminContracts))
	toLeader := c.opts.proxyOptions(nameContracts)
	toLeader.Pick, toLeader.AttemptTimeout = c.session.Pick, leaderTimeout
	c.writes = failover.New(ObjectID, failover.Static(names...), toLeader)
	c.Coordinator, c.Operator = Coordinator{client: c}, Operator{c}
	c.leases = newRenewer(c.renewals())
	waiting := c.opts.proxyOptions(map[string]expose.Contract{"changes": expose.ReadOnly, "members_after": expose.ReadOnly, "lock": expose.Idempotent})
	waiting.AttemptTimeout, waiting.NoHedging = protocol.WatchWait+time.Second, true
	c.watches = failover.New(ObjectID, failover.Static(names...), waiting)
	waiting.Pick = c.session.Pick
	c.leaderWatches = failover.New(ObjectID, failover.Static(names...), waiting)
	return c, nil
}

// renewals returns the function that renews leases.  It keeps to one node, so that a client that
// does nothing else needs no connection to each.  But calls by key are slow to leave a node that
// hangs, too slow for a short lease.  So for a minute after an error each call picks its node.
func (c *Client) renewals() func(ctx context.Context, ids []string) (gone []string, err error) {
	one, failed := c.names.ByKey(rand.Text()), time.Time{}
	return func(ctx context.Context, ids []string) (gone []string, err error) {
		var nodes core.Caller = one
		if time.Since(failed) < time.Minute {
			nodes = c.names
		}
		if err = c.call(ctx, nodes, "renew", &gone, protocol.Texts(ids)); err != nil {
			failed = time.Now()
		}
		return gone, err
	}
}

// Addresses returns where the nodes are that the client asks.  The event servers are there, too:
//
//	names, err := naming.Locate(ctx, nil, naming.ClientOptions{})
//	...
//	client, err := events.NewClient(names.Addresses(), events.ClientOptions{})
func (c *Client) Addresses() []string { return slices.Sorted(maps.Keys(c.addresses)) }

func (o *ClientOptions) proxyOptions(contracts map[string]expose.Contract) failover.Options {
	return failover.Options{
		Contracts:   contracts,
		CallTimeout: -1,        // Client.call bounds the call
		Refresh:     time.Hour, // the list is static
		Proxy:       o.Proxy,
		Logger:      o.Logger,
	}
}

// Close drops all connections.  Calls under way fail; later ones return core.ErrClosed.  Leases are
// lost, and the name server ends them when their time is over: to end them at once, revoke them
// before.
func (c *Client) Close() error {
	c.leases.close()
	return errors.Join(c.names.Close(), c.admin.Close(), c.retriedAdmin.Close(), c.watches.Close(), c.leaderWatches.Close(), c.writes.Close())
}

// bounded returns a context that ends within the client's timeout, unless ctx has a deadline.
func (o *ClientOptions) bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, o.Timeout)
}

// call makes a call within the client's timeout.
func (c *Client) call(ctx context.Context, p core.Caller, method string, out any, args ...any) error {
	ctx, cancel := c.opts.bounded(ctx)
	defer cancel()
	return withSentinel(p.Call(ctx, method, out, args...))
}

// invoke makes a call of the name server whose result is read without boxing.
func (c *Client) invoke(ctx context.Context, p *failover.Proxy, call *core.Invocation) error {
	ctx, cancel := c.opts.bounded(ctx)
	defer cancel()
	return withSentinel(p.Invoke(ctx, call))
}

func (c *Client) read(ctx context.Context, method string, out any, args ...any) error {
	return c.call(ctx, c.names, method, out, args...)
}

// write makes a call with a number, so that it happens once however often it is sent.
func (c *Client) write(ctx context.Context, method string, out any, args ...any) error {
	return c.session.Change(ctx, func(ctx context.Context) error { return c.call(ctx, c.writes, method, out, args...) })
}
