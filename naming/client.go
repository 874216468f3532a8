package naming

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/client/leaderwrite"
	"github.com/pyro-cluster/pyro-cluster/internal/client/nodelist"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

const (
	defaultTimeout = 10 * time.Second
	// attemptTimeout makes a read fail over from a node that answers pings, but is cut off from the
	// quorum.
	attemptTimeout = 750 * time.Millisecond
	// leaderTimeout is how long a write waits for the leader before it is also sent to another
	// node.  A leader that hangs is replaced after about this time.
	leaderTimeout = 300 * time.Millisecond
	// periodicTimeout is the attempt timeout of periodic calls.  With a shorter one, a fleet of
	// clients would fail over from overloaded nodes, and add thousands of handshakes to the load.
	periodicTimeout = 2 * time.Second
)

// ClientOptions configure a [Client].  The zero value is useful.
type ClientOptions struct {
	Timeout time.Duration // bounds an operation and its retries if its context has no deadline; zero means 10 s
	// LookupDelay is how long Lookup, Group and Resolve wait for a name that is not registered yet
	// (Pyro5's NS_LOOKUP_DELAY).  They poll five times in that period, at least 200 ms apart.  Zero
	// means that they do not wait.
	LookupDelay time.Duration
	// Proxy configures the connections to the nodes.  The serializer "marshal" is replaced by the
	// default, because it cannot carry the reply to a lookup with tags.
	Proxy  core.ProxyOptions
	Logger *slog.Logger // nil discards, but see [ServeOptions].Client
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
// When a node fails or cannot answer, the client retries at another one until the operation times
// out.  Any node accepts writes, but the client prefers the leader, which saves a hop.  It learns
// the other nodes of the cluster, and falls back to them when those that it was given fail.
//
// Each write carries an idempotency key.  A write that is retried after a lost reply is applied
// once, so a successful Register with Safe reports success.  A stock Pyro5 name server does not
// deduplicate: there a retry may collide with its own first attempt, or overwrite a later write.
//
// A python.NamingError is the name server's answer; see [ErrUnknownName] and
// [ErrAlreadyRegistered].  If no node answered, the error is a *failover.CallError.
type Client struct {
	Coordinator
	Operator

	opts          ClientOptions
	nodes         *nodelist.List
	names         *failover.Proxy    // Pyro.NameServer
	admin         *failover.Proxy    // Pyro.Cluster
	retriedAdmin  *failover.Proxy    // Pyro.Cluster, for calls whose arguments make them idempotent
	patientAdmin  *failover.Proxy    // Pyro.Cluster, without an attempt timeout; see [Operator.change]
	watches       *failover.Proxy    // Pyro.NameServer, for long polls
	leaderWatches *failover.Proxy    // long polls at the leader, see [WatchOptions].FromLeader
	writes        *failover.Proxy    // Pyro.NameServer, for writes, which go to the leader
	session       leaderwrite.Client // assigns idempotency keys and tracks the leader
	legacy        atomic.Bool        // a stock name server lacks the methods entry and register_all

	periodic *failover.Proxy // Pyro.NameServer, for callPeriodic
	homeKey  string          // random key that pins periodic calls to one node

	lists       memberLists // the members of the groups that the client reads
	memberships memberships // the memberships to restore if they vanish
}

var (
	_ core.Resolver = (*Client)(nil)
	_ Registry      = (*Client)(nil)
)

// nameContracts declares every write idempotent, because it carries an idempotency key.
var nameContracts = map[string]expose.Contract{
	"ping": expose.ReadOnly, "entry": expose.ReadOnly, "count": expose.ReadOnly, "lookup": expose.ReadOnly, "list": expose.ReadOnly,
	"yplookup": expose.ReadOnly, "members": expose.ReadOnly, "revision": expose.ReadOnly, "list_at": expose.ReadOnly,
	"register": expose.Idempotent, "register_all": expose.Idempotent, "set_metadata": expose.Idempotent, "remove": expose.Idempotent,
	"join": expose.Idempotent, "leave": expose.Idempotent, "report": expose.Idempotent,
	"leave_dead": expose.Idempotent, "set_drained": expose.Idempotent, "groups": expose.ReadOnly, "missing_members": expose.ReadOnly,
	"grant": expose.Idempotent, "renew": expose.Idempotent, "revoke": expose.Idempotent, "time_left": expose.ReadOnly,
	"lock": expose.Idempotent, "unlock": expose.Idempotent, "locks": expose.ReadOnly, "holder": expose.ReadOnly, "transact": expose.Idempotent,
}

// adminContracts leaves out transfer: without a target, a retry could move the leadership twice.
// It includes remove, because the first node that is asked may be the very one that hangs and is to
// be removed.
var adminContracts = map[string]expose.Contract{
	"nodes": expose.ReadOnly, "leader": expose.ReadOnly, "backup": expose.ReadOnly, "remove": expose.Idempotent,
	"call_rules": expose.ReadOnly, "authenticate": expose.Idempotent, "unenforced": expose.Idempotent,
	"report_stats": expose.Idempotent, "member_stats": expose.ReadOnly,
}

var retriedAdminContracts = map[string]expose.Contract{"transfer": expose.Idempotent, "remove": expose.Idempotent}

// NewClient returns a client of the nodes at these addresses: host, host:port, [ipv6]:port or
// ./u:path.  The default port is 9090.  It does not wait for a node.  Close the client after use.
func NewClient(nodes []string, opts ClientOptions) (*Client, error) {
	uris, err := nodeURIs(nodes)
	if err != nil {
		return nil, err
	}
	opts = opts.withDefaults()
	c := &Client{opts: opts, homeKey: rand.Text()}
	// The backoff stays out of c.opts, since a request to one specific node is not retried.
	opts.Proxy.Backoff = cmp.Or(opts.Proxy.Backoff, new(core.ConnectBackoff))
	c.nodes = nodelist.New(uris, opts.Proxy)
	c.names = failover.New(ObjectID, c.nodes, opts.proxyOptions(nameContracts))
	c.admin = failover.New(AdminID, c.nodes, opts.proxyOptions(adminContracts))
	c.retriedAdmin = failover.New(AdminID, c.nodes, opts.proxyOptions(retriedAdminContracts))
	patient := opts.proxyOptions(retriedAdminContracts)
	patient.AttemptTimeout, patient.NoHedging = 0, true
	c.patientAdmin = failover.New(AdminID, c.nodes, patient)
	c.periodic = failover.New(ObjectID, c.nodes, opts.periodicOptions())
	toLeader := opts.proxyOptions(nameContracts)
	toLeader.Pick, toLeader.AttemptTimeout = c.session.Pick, leaderTimeout
	c.writes = failover.New(ObjectID, c.nodes, toLeader)
	c.Coordinator, c.Operator = Coordinator{client: c}, Operator{c}
	c.leases = newRenewer(c.renew)
	waiting := opts.proxyOptions(map[string]expose.Contract{"changes": expose.ReadOnly, "members_after": expose.ReadOnly, "lock": expose.Idempotent})
	waiting.AttemptTimeout, waiting.NoHedging = protocol.WatchWait+time.Second, true
	c.watches = failover.New(ObjectID, c.nodes, waiting)
	waiting.Pick = c.session.Pick
	c.leaderWatches = failover.New(ObjectID, c.nodes, waiting)
	return c, nil
}

// callPeriodic is like call, for requests that every idle client repeats.  It sticks to one node, and
// tolerates a slow one.  A call with a close deadline, such as the renewal of a short lease, fails
// over as quickly as any other.
func (c *Client) callPeriodic(ctx context.Context, method string, out any, args ...any) error {
	end, hasDeadline := ctx.Deadline()
	if hasDeadline && time.Until(end) < 2*periodicTimeout {
		return c.call(ctx, c.names, method, out, args...)
	}
	return c.call(ctx, c.periodic.ByKey(c.homeKey), method, out, args...)
}

// renew renews leases, and returns those that have ended.
func (c *Client) renew(ctx context.Context, ids []string) (gone []string, err error) {
	err = c.callPeriodic(ctx, "renew", &gone, protocol.Texts(ids))
	return gone, err
}

// Addresses returns the addresses of the nodes that the client uses.  They serve events too:
//
//	names, err := naming.Locate(ctx, nil, naming.ClientOptions{})
//	...
//	client, err := events.NewClient(names.Addresses(), events.ClientOptions{})
func (c *Client) Addresses() []string {
	var addresses []string
	for _, uri := range c.nodes.URIs(ObjectID) {
		addresses = append(addresses, protocol.Location(uri))
	}
	slices.Sort(addresses)
	return slices.Compact(addresses)
}

func (o *ClientOptions) proxyOptions(contracts map[string]expose.Contract) failover.Options {
	return failover.Options{
		Contracts:      contracts,
		AttemptTimeout: attemptTimeout,
		CallTimeout:    -1,          // Client.call bounds the call
		Refresh:        time.Minute, // a failure renews the list at once
		Proxy:          o.Proxy,
		Logger:         o.Logger,
	}
}

func (o *ClientOptions) periodicOptions() failover.Options {
	opts := o.proxyOptions(nameContracts)
	opts.AttemptTimeout = periodicTimeout
	opts.ConnectTimeout = periodicTimeout
	opts.SilenceTimeout = defaultTimeout
	opts.NoHedging = true
	return opts
}

// Close closes all connections.  Calls in flight fail, and later ones return core.ErrClosed.  The
// client's leases are lost, and expire after their TTL.  To end them at once, revoke them first.
func (c *Client) Close() error {
	c.leases.close()
	c.nodes.Close()
	return errors.Join(c.names.Close(), c.periodic.Close(), c.admin.Close(), c.retriedAdmin.Close(),
		c.patientAdmin.Close(), c.watches.Close(), c.leaderWatches.Close(), c.writes.Close())
}

// bounded returns a context that ends within the client's timeout, unless ctx has a deadline.
func (o *ClientOptions) bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, o.Timeout)
}

// call calls a method within the client's timeout.
func (c *Client) call(ctx context.Context, p core.Caller, method string, out any, args ...any) error {
	ctx, cancel := c.opts.bounded(ctx)
	defer cancel()
	return withSentinel(p.Call(ctx, method, out, args...))
}

// invoke is like call, for a method whose result the caller decodes directly, without boxing.
func (c *Client) invoke(ctx context.Context, p *failover.Proxy, call *core.Invocation) error {
	ctx, cancel := c.opts.bounded(ctx)
	defer cancel()
	return withSentinel(p.Invoke(ctx, call))
}

func (c *Client) read(ctx context.Context, method string, out any, args ...any) error {
	return c.call(ctx, c.names, method, out, args...)
}

// write calls a method with an idempotency key, so that retries apply it once.
func (c *Client) write(ctx context.Context, method string, out any, args ...any) error {
	return c.session.Change(ctx, func(ctx context.Context) error { return c.call(ctx, c.writes, method, out, args...) })
}
