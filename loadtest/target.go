package loadtest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/link"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/breakdown"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// target is the object or group under load.
type target struct {
	cfg    *Config
	kind   string
	name   string
	object core.Caller
	group  failover.Resolver
	names  *naming.Client // nil without a name server
	proxy  core.ProxyOptions

	breakdown breakdown.Collector
	ledgers   *remoteLedgers // nil unless the members' ledgers will be read; set before the load

	mu sync.Mutex // protects what follows
	// links holds the proxies for network faults of an external target, by backend address.
	links map[string]*link.Proxy
	seen  map[string]python.URI // the members met so far, by id
}

// The kinds of targets in reports.
const (
	kindObject  = "object"
	kindGroup   = "group"
	kindSpawned = "spawned"
	kindScript  = "script"
)

// open creates the target for a reference.  nodes are the addresses of the name server.
func (c *Config) open(ref python.Reference, nodes []string) (*target, error) {
	t := &target{cfg: c, name: ref.String(), kind: kindGroup, seen: map[string]python.URI{}, links: map[string]*link.Proxy{}}
	t.proxy = c.object()
	t.proxy.MaxConns, t.proxy.MaxIdle = c.Connections, c.Callers
	if c.spawn == nil && c.linkFaults() {
		t.proxy.Dial = link.Dialer(t.linkTo)
	}
	err := t.openNames(ref, nodes)
	if err != nil {
		return nil, err
	}
	switch {
	case ref.Protocol == "PYRO":
		t.group = failover.Static(ref.URIs()...)
	case ref.Protocol == "PYRONAME":
		t.group = t.names
	default:
		t.group = resolveOnce{t.names, python.URI{Protocol: ref.Protocol, Object: ref.Object}}
	}
	if uris := ref.URIs(); ref.Protocol == "PYRO" && len(uris) == 1 {
		t.kind, t.object = kindObject, &bounded{core.NewProxy(uris[0], t.proxy), c.Timeout}
		return t, nil
	}
	called := t.group
	if c.ViaRouter {
		if called, err = routers(ref, nodes); err != nil {
			return nil, err
		}
	}
	pick, err := failover.NewPicker(c.Pick)
	if err != nil {
		return nil, err
	}
	t.object = failover.New(ref.Object, called, failover.Options{
		Contracts: c.contracts(), SilenceTimeout: c.Silence, CallTimeout: c.Timeout, Proxy: t.proxy, Pick: pick, NoHedging: c.NoHedging,
		Observer: &t.breakdown,
	})
	return t, nil
}

// routers returns a group whose members are the nodes, which forward calls to the real members.
func routers(ref python.Reference, nodes []string) (failover.Resolver, error) {
	if ref.Protocol != "PYRONAME" {
		return nil, fmt.Errorf("--via-router needs the name of an object or a group, not %s", ref)
	}
	return onNodes(ref.Object, nodes)
}

// onNodes returns the group of an object that every node has.
func onNodes(object string, nodes []string) (failover.Resolver, error) {
	uris := make([]python.URI, len(nodes))
	for i, node := range nodes {
		var err error
		if uris[i], err = python.ParseURI("PYRO:" + object + "@" + node); err != nil {
			return nil, err
		}
	}
	return failover.Static(uris...), nil
}

// contracts declares every method that is called as --contract says.  A replicated counter
// declares its own.
func (c *Config) contracts() map[string]expose.Contract {
	if c.replicated() {
		return nil
	}
	contract := contracts[c.Contract]
	return map[string]expose.Contract{workAdd: contract, workEcho: contract, workOneway: contract, c.method: contract}
}

func (t *target) openNames(ref python.Reference, nodes []string) error {
	needed := ref.Protocol != "PYRO" || slices.ContainsFunc(t.cfg.works, func(w Work) bool { return w.kind().names })
	if !needed {
		return nil
	}
	proxy := t.cfg.Nodes
	proxy.MaxIdle = t.cfg.Callers
	var err error
	t.names, err = naming.NewClient(nodes, naming.ClientOptions{Timeout: t.cfg.Timeout, Proxy: proxy})
	return err
}

// bounded is a proxy that applies a timeout to each call.
type bounded struct {
	*core.Proxy
	timeout time.Duration
}

var _ core.Caller = (*bounded)(nil)

// Call implements [core.Caller].  It fills in a receipt, as the proxy of a group does.
func (b *bounded) Call(ctx context.Context, method string, out any, args ...any) error {
	ctx, cancel := context.WithTimeout(ctx, b.timeout)
	defer cancel()
	start := time.Now()
	err := b.Proxy.Call(ctx, method, out, args...)
	if r := failover.ReceiptFrom(ctx); r != nil {
		r.Tries = []failover.Try{{Member: b.URI(), Took: time.Since(start), Err: err}}
	}
	return err
}

// resolveOnce is a group of the one object that a PYROMETA URI stands for at the moment.
type resolveOnce struct {
	names *naming.Client
	uri   python.URI
}

func (r resolveOnce) Group(ctx context.Context, name string) (failover.Group, error) {
	uri, err := r.names.Resolve(ctx, r.uri)
	if err != nil {
		return failover.Group{}, err
	}
	return failover.Static(uri).Group(ctx, name)
}

// linkTo returns the proxy in front of an address, and creates it on first use.
func (t *target) linkTo(address string) (*link.Proxy, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.links[address]; p != nil {
		return p, nil
	}
	p, err := link.Listen(link.Options{Listen: "127.0.0.1:0", Backend: address, Frames: true})
	if err == nil {
		t.links[address] = p
	}
	return p, err
}

// members asks for the members of the target, and remembers them.
func (t *target) members(ctx context.Context) ([]failover.Member, error) {
	ctx, cancel := context.WithTimeout(ctx, t.cfg.Timeout)
	defer cancel()
	g, err := t.group.Group(ctx, t.cfg.ref.Object)
	if err != nil {
		return nil, err
	}
	if t.ledgers != nil {
		t.ledgers.meet(ctx, g.Members)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, m := range g.Members {
		t.seen[m.ID] = m.URI
	}
	return g.Members, nil
}

// metadata fetches the metadata of one member.
func (t *target) metadata(ctx context.Context, uri python.URI) (core.Metadata, error) {
	ctx, cancel := context.WithTimeout(ctx, t.cfg.Timeout)
	defer cancel()
	p := core.NewProxy(uri, t.cfg.object())
	defer p.Close()
	return p.Metadata(ctx)
}

// hasLedger returns nil if every reachable member keeps a ledger, and at least one is reachable.
func (t *target) hasLedger(ctx context.Context, members []failover.Member) error {
	asked := 0
	for _, m := range members {
		meta, err := t.metadata(ctx, m.URI)
		if err != nil {
			continue // a member that is down now has to be there when its ledger is read
		}
		asked++
		if !slices.Contains(meta.Methods, "ledger") {
			return fmt.Errorf("%s keeps no ledger; the servers of \"pyro-cluster loadtest serve --ledger FILE\" do", m.URI)
		}
	}
	if asked == 0 {
		return errors.New("no member is reachable")
	}
	return nil
}

// direct returns a proxy of one member, which bypasses the injected network faults.
func (t *target) direct(uri python.URI) core.Caller {
	return &bounded{core.NewProxy(uri, t.cfg.object()), t.cfg.Timeout}
}

func (t *target) close() {
	if t.object != nil {
		t.object.Close()
	}
	if t.names != nil {
		t.names.Close()
	}
	for _, p := range t.links {
		p.Close()
	}
}
