package naming

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/leaderwrite"
)

const (
	defaultTimeout = 10 * time.Second
	// leaderPatience is how long a change waits for the leader before another node gets it, too.
	// When the leader hangs, the others have replaced it after about that time.
	leaderPatience = 300 * time.Millisecond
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
	o.Logger = loggerOr(o.Logger)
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

	opts      ClientOptions
	addresses map[string]bool    // of the nodes, as location has them
	names     *failover.Proxy    // Pyro.NameServer
	admin     *failover.Proxy    // Pyro.Cluster
	repeated  *failover.Proxy    // the same, for what may be repeated though its method in general may not
	watches   *failover.Proxy    // Pyro.NameServer, for calls that wait there
	followers *failover.Proxy    // the same at the leader, see [WatchOptions].FromLeader
	writes    *failover.Proxy    // Pyro.NameServer, for changes, which go to the leader
	session   leaderwrite.Client // numbers changes, and knows the leader
	plain     atomic.Bool        // a node is a stock one, or of an earlier version, and lacks the methods that are faster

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

var repeatedContracts = map[string]expose.Contract{"transfer": expose.Idempotent}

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
		if c.addresses[location(uri)] {
			continue
		}
		c.addresses[location(uri)] = true
		names = append(names, uri)
		uri.Object = AdminID
		admins = append(admins, uri)
	}
	c.names = failover.New(ObjectID, failover.Static(names...), c.opts.proxyOptions(nameContracts))
	c.admin = failover.New(AdminID, failover.Static(admins...), c.opts.proxyOptions(adminContracts))
	c.repeated = failover.New(AdminID, failover.Static(admins...), c.opts.proxyOptions(repeatedContracts))
	toLeader := c.opts.proxyOptions(nameContracts)
	toLeader.Pick, toLeader.AttemptTimeout = c.session.Pick, leaderPatience
	c.writes = failover.New(ObjectID, failover.Static(names...), toLeader)
	c.Coordinator, c.Operator = Coordinator{client: c}, Operator{c}
	c.leases = newRenewer(c.renewals())
	waiting := c.opts.proxyOptions(map[string]expose.Contract{"changes": expose.ReadOnly, "members_after": expose.ReadOnly, "lock": expose.Idempotent})
	waiting.AttemptTimeout, waiting.NoHedging = watchWait+time.Second, true
	c.watches = failover.New(ObjectID, failover.Static(names...), waiting)
	waiting.Pick = c.session.Pick
	c.followers = failover.New(ObjectID, failover.Static(names...), waiting)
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
		if err = c.ask(ctx, nodes, "renew", &gone, texts(ids)); err != nil {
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
		CallTimeout: -1,        // ask bounds the call
		Refresh:     time.Hour, // the list is static
		Proxy:       o.Proxy,
		Logger:      o.Logger,
	}
}

// location is where a URI points to, comparable.
func location(uri python.URI) string {
	if uri.Socket != "" {
		return "./u:" + uri.Socket
	}
	return net.JoinHostPort(strings.ToLower(uri.Host), strconv.Itoa(uri.Port))
}

func nodeURIs(nodes []string) ([]python.URI, error) {
	if len(nodes) == 0 {
		return nil, errors.New("naming: client: no node given")
	}
	uris := make([]python.URI, len(nodes))
	for i, node := range nodes {
		uri, err := nodeURI(node)
		if err != nil {
			return nil, fmt.Errorf("naming: node %q: %w", node, err)
		}
		uris[i] = uri
	}
	return uris, nil
}

// nodeURI returns the URI of the name server at an address.
func nodeURI(node string) (python.URI, error) {
	node = strings.TrimSpace(node)
	if uri, err := python.ParseURI(node); err == nil && uri.Protocol == "PYRO" && uri.Object == ObjectID {
		return uri, nil // as a node prints it when it starts
	}
	switch {
	case node == "":
		return python.URI{}, errors.New("empty address: a comma too many")
	case strings.Contains(node, "://"):
		return python.URI{}, errors.New("a URL: want host:port, with the port for Pyro's protocol (9090)")
	case strings.ContainsAny(node, " ;"):
		return python.URI{}, errors.New("several addresses are separated by commas")
	}
	if strings.HasPrefix(node, "[") && !strings.Contains(node, "]") {
		return python.URI{}, errors.New("bracket without its counterpart")
	}
	if strings.Count(node, ":") > 1 && !strings.HasPrefix(node, "[") && !strings.HasPrefix(node, "./u:") {
		node = "[" + node + "]" // an IPv6 address alone
	}
	uri, err := python.ParseURI("PYRONAME:" + ObjectID + "@" + node) // the form with a default port
	if err != nil {
		return python.URI{}, err
	}
	if uri.Socket == "" && uri.Port == 0 {
		return python.URI{}, errors.New("port 0 cannot be called")
	}
	uri.Protocol = "PYRO"
	return uri, nil
}

// Close drops all connections.  Calls under way fail; later ones return core.ErrClosed.  Leases are
// lost, and the name server ends them when their time is over: to end them at once, revoke them
// before.
func (c *Client) Close() error {
	c.leases.close()
	return errors.Join(c.names.Close(), c.admin.Close(), c.repeated.Close(), c.watches.Close(), c.followers.Close(), c.writes.Close())
}

// bounded returns a context that ends within the client's timeout, unless ctx has a deadline.
func (o *ClientOptions) bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, o.Timeout)
}

// ask makes a call within the client's timeout.
func (c *Client) ask(ctx context.Context, p core.Caller, method string, out any, args ...any) error {
	ctx, cancel := c.opts.bounded(ctx)
	defer cancel()
	return withMeaning(p.Call(ctx, method, out, args...))
}

// invoke makes a call of the name server whose result is read without boxing.
func (c *Client) invoke(ctx context.Context, p *failover.Proxy, call *core.Invocation) error {
	ctx, cancel := c.opts.bounded(ctx)
	defer cancel()
	return withMeaning(p.Invoke(ctx, call))
}

func (c *Client) read(ctx context.Context, method string, out any, args ...any) error {
	return c.ask(ctx, c.names, method, out, args...)
}

// write makes a call with a number, so that it happens once however often it is sent.
func (c *Client) write(ctx context.Context, method string, out any, args ...any) error {
	return c.session.Change(ctx, func(ctx context.Context) error { return c.ask(ctx, c.writes, method, out, args...) })
}

// RegisterOptions say how to register a name.
type RegisterOptions struct {
	Safe bool     // an existing name is an error, else it is overwritten with its tags
	Tags []string // "group:NAME" makes the entry a member of that group, "group:NAME:primary" as with [JoinOptions].Primary
	// Lease keeps the name: it is removed when the lease ends.  With nil it stays until it is
	// removed.
	Lease *Lease
}

// Entry is a name as clients see it.
type Entry struct {
	Name string
	URI  python.URI // of a group: one member that is alive
	Tags []string   // sorted
	// Revision is that of the last change, for [Transaction.If].  [Client.Lookup] tells it, lists
	// do not.
	Revision uint64
}

// Query selects names; the zero value selects all.  At most one field may be set, as in Pyro.
type Query struct {
	Prefix string
	Regex  string   // anchored at the start only, as Python's match
	All    []string // tags that all must be there
	Any    []string // tags of which one must be there
}

func (q Query) fields() int {
	n := 0
	for _, set := range []bool{q.Prefix != "", q.Regex != "", len(q.All) > 0, len(q.Any) > 0} {
		if set {
			n++
		}
	}
	return n
}

// JoinOptions describe a new member of a group.
type JoinOptions struct {
	Member string // its id; empty means the URI
	Zone   string
	Weight int // of the calls it gets, relative to the others; 0 means 1
	// Primary makes the group one in which a single member works and the others stand by: the one
	// that has been alive for longest.  When it dies or leaves, the next one gets the calls.  It is
	// for servers that have state; one member that asks for it is enough.
	Primary bool
	// Contract is what each method promises ([ContractOf]).  The error is [ErrDisagreement] if the
	// group has one of the methods with another promise.  Nil compares nothing.
	Contract map[string]expose.Contract
	// NewContract makes Contract that of the group, whatever the group promised before.  It is for
	// the servers of a new version, while they replace the old ones.
	NewContract bool
	// Lease keeps the member, which leaves when the lease ends.  With nil it stays until it leaves,
	// or until the name server has found it dead for long.
	Lease *Lease
}

// Ping returns nil if a node answers a linearizable read.
func (c *Client) Ping(ctx context.Context) error { return c.read(ctx, "ping", nil) }

// Count returns the number of names, the name server's own included.
func (c *Client) Count(ctx context.Context) (int, error) {
	var n int
	err := c.read(ctx, "count", &n)
	return n, err
}

// Register registers an object under a name.  The error is [ErrAlreadyRegistered] if the name
// exists and opts.Safe is set.
func (c *Client) Register(ctx context.Context, name string, uri python.URI, opts RegisterOptions) error {
	if opts.Lease == nil && name != ObjectID && !c.plain.Load() {
		err := c.registerAll(ctx, c.writes, []Entry{{Name: name, URI: uri, Tags: opts.Tags}}, opts.Safe)
		if !errors.Is(err, python.AttributeError) {
			return err
		}
		c.plain.Store(true)
	}
	args := []any{name, uri.String(), opts.Safe, texts(opts.Tags)}
	err := c.write(ctx, "register", nil, append(args, keptByLease(opts.Lease)...)...)
	if err == nil {
		c.memberships.addRegistered(c, name, uri, opts)
	}
	return err
}

// texts makes sure of a list: None would not do everywhere.
func texts(s []string) []any {
	list := make([]any, len(s))
	for i := range s {
		list[i] = s[i]
	}
	return list
}

// Lookup returns the entry of that name, or of a group one member that is alive.  The error is
// [ErrUnknownName] if there is none.
func (c *Client) Lookup(ctx context.Context, name string) (e Entry, err error) {
	err = c.patiently(ctx, func() (err error) { e, err = lookupOnce(ctx, c, name); return err })
	return e, err
}

func lookupOnce(ctx context.Context, c *Client, name string) (Entry, error) {
	if !c.plain.Load() {
		e, err := findEntry(ctx, c, name)
		if !errors.Is(err, python.AttributeError) {
			return e, err
		}
		c.plain.Store(true)
	}
	var answer any
	if err := c.read(ctx, "lookup", &answer, name, withRevision); err != nil {
		return Entry{}, err
	}
	return entryOf(name, answer)
}

// findEntry is lookup by a method that stock name servers lack, and with which nothing is boxed.
func findEntry(ctx context.Context, c *Client, name string) (Entry, error) {
	call := core.NewInvocation("entry")
	defer call.Free()
	call.Args.String(name)
	if err := c.invoke(ctx, c.names, call); err != nil {
		return Entry{}, err
	}
	d := &call.Result
	d.ShareTexts()
	tags := make([]string, max(d.List()-2, 0))
	uri, revision := d.String(), d.Uint64()
	for i := range tags {
		tags[i] = d.String()
	}
	if d.Err() != nil {
		return Entry{}, d.Err()
	}
	e, err := newEntry(name, uri, tags)
	e.Revision = revision
	return e, err
}

// entryOf reads what the name server says of a name: a URI, tags, and the revision, which a stock
// one does not have.
func entryOf(name string, answer any) (Entry, error) {
	var pair []any
	if err := python.Convert(&pair, answer); err != nil || len(pair) < 2 {
		return Entry{}, fmt.Errorf("naming: entry of %q: got %T, want a URI and tags", name, answer)
	}
	e := Entry{Name: name}
	var err error
	switch uri := pair[0].(type) {
	case python.URI:
		e.URI = uri
	case string:
		e.URI, err = python.ParseURI(uri)
	default:
		err = fmt.Errorf("got %T, want a URI", uri)
	}
	if err != nil {
		return Entry{}, fmt.Errorf("naming: entry of %q: %w", name, err)
	}
	tags, err := tagsArg(pair[1])
	if err != nil {
		return Entry{}, fmt.Errorf("naming: entry of %q: tags: %w", name, err)
	}
	e.Tags = tags
	if len(pair) > 2 {
		if err := python.Convert(&e.Revision, pair[2]); err != nil {
			return Entry{}, fmt.Errorf("naming: entry of %q: revision: %w", name, err)
		}
	}
	return e, nil
}

// newEntry returns an entry.  The tags must be sorted.
func newEntry(name, uri string, tags []string) (e Entry, err error) {
	if e.Name = name; len(tags) > 0 {
		e.Tags = tags
	}
	if e.URI, err = python.ParseURI(uri); err != nil {
		return Entry{}, fmt.Errorf("naming: entry of %q: %w", name, err)
	}
	return e, nil
}

// Remove removes a name, or a group with all its members, and reports whether it was there.
func (c *Client) Remove(ctx context.Context, name string) (bool, error) {
	if name == "" { // to Pyro that means no name
		return false, nil
	}
	c.memberships.forget(func(key memberKey, _ membership) bool { return key.group == name || key.id == name })
	var n int
	err := c.write(ctx, "remove", &n, name)
	return n > 0, err
}

// RemoveAll removes the names with q's prefix, or that match its regular expression, and returns
// how many.  One of the two must be set; tags are not possible here.
func (c *Client) RemoveAll(ctx context.Context, q Query) (int, error) {
	if q.fields() != 1 || q.Prefix == "" && q.Regex == "" {
		return 0, python.ValueError.New("remove needs either a prefix or a regular expression")
	}
	var n int
	err := c.write(ctx, "remove", &n, nil, q.Prefix, q.Regex)
	return n, err
}

// SetTags replaces the tags of a name.  The error is [ErrUnknownName] if there is none.
func (c *Client) SetTags(ctx context.Context, name string, tags []string) error {
	return c.write(ctx, "set_metadata", nil, name, texts(tags))
}

// Join makes an object a member of a group, which begins to exist with its first member.  Joining
// again with the same id replaces what was said of the member, and clears a verdict of the prober.
// If a single object has that name, the name becomes a group with that object as a member.
func (c *Client) Join(ctx context.Context, group string, uri python.URI, opts JoinOptions) (member string, err error) {
	if member, err = c.join(ctx, group, uri, opts); err == nil {
		c.memberships.add(memberKey{group, member}, membership{opts.Lease, uri.String(), func(ctx context.Context) error {
			_, err := c.join(ctx, group, uri, opts)
			return err
		}})
	}
	return member, err
}

func (c *Client) join(ctx context.Context, group string, uri python.URI, opts JoinOptions) (member string, err error) {
	style := ""
	if opts.Primary {
		style = stylePrimary
	}
	args := []any{group, uri.String(), opts.Member, opts.Zone, max(opts.Weight, 1), style}
	if opts.Contract != nil {
		member, err = c.joinAgreeing(ctx, opts, args)
		if !errors.Is(err, python.TypeError) && !errors.Is(err, ErrOldNodes) {
			return member, err
		}
		// A node of an earlier version does not know contracts.
	}
	err = c.write(ctx, "join", &member, append(args, keptByLease(opts.Lease)...)...)
	return member, err
}

// Leave takes a member, called by its id or URI, out of a group and reports whether it was one.
func (c *Client) Leave(ctx context.Context, group, member string) (bool, error) {
	c.memberships.forget(func(key memberKey, m membership) bool {
		return key.group == group && (key.id == member || m.uri == member)
	})
	var left bool
	err := c.write(ctx, "leave", &left, group, member)
	return left, err
}
