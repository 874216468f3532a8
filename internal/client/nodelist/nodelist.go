// Package nodelist keeps a long-lived client's list of nodes up to date, so that it survives their
// replacement.
//
// The configured addresses always stay, and are preferred unless their nodes have been removed:
// behind NAT or a port forward, no others work.  In such a network an advertised address may even
// lead to another cluster.  So it is used only after the server behind it has listed a known node.
package nodelist

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/backoff"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

const (
	clusterID = "Pyro.Cluster"

	pollPeriod = 5 * time.Second
	minPause   = time.Second // between two polls, even after a Refresh
	// firstPause precedes the first poll.  A program that makes one call thus never polls.
	firstPause = 250 * time.Millisecond
	askTimeout = 2 * time.Second
	// retryPeriod is the longest pause after persistent failures, such as a stock name server, wrong
	// credentials or an unreachable address.
	retryPeriod = time.Minute
)

// List is a [failover.Resolver] of the nodes' objects.  It polls the cluster until Close,
// beginning with its first use or after one period, and is safe for concurrent use.
type List struct {
	configured []python.URI
	learned    atomic.Pointer[[]python.URI]
	removed    []atomic.Bool // removed[i] is set if configured[i] is no longer advertised
	opts       core.ProxyOptions

	life    context.Context
	cancel  context.CancelFunc
	start   sync.Once
	unused  *time.Timer // starts the polling if the list has not been used
	polling sync.WaitGroup
	soon    chan struct{} // size 1; asks for an early poll

	source atomic.Pointer[core.Proxy] // the node that answered last, or nil
	isSlow atomic.Bool                // since the last answer, an attempt has timed out or the list has waited for retryPeriod

	// Only the polling goroutine uses these.
	certificate []byte // the client's certificate chain at the last poll, or nil
	advertised  []bool // advertised[i] is set if configured[i] was ever advertised
	unverified  map[python.URI]*candidate
}

// candidate is an advertised address that has not answered yet.
type candidate struct {
	due   time.Time
	pause backoff.Backoff
}

type node struct {
	ID      string `pyro:"id"`
	Address string `pyro:"pyro"`
}

func (n node) uri() (python.URI, error) {
	return python.ParseURI("PYRO:" + clusterID + "@" + n.Address)
}

// New returns a list that begins with the locations of these URIs.  It does no I/O.
func New(configured []python.URI, opts core.ProxyOptions) *List {
	opts.Observer, opts.Intercept = nil, nil // polls are not the program's calls
	l := &List{opts: opts, soon: make(chan struct{}, 1)}
	for _, uri := range configured {
		uri.Object = clusterID
		if !slices.Contains(l.configured, uri) {
			l.configured = append(l.configured, uri)
		}
	}
	l.removed, l.advertised = make([]atomic.Bool, len(l.configured)), make([]bool, len(l.configured))
	l.learned.Store(new([]python.URI))
	l.life, l.cancel = context.WithCancel(context.Background())
	l.unused = time.AfterFunc(pollPeriod-firstPause, l.Refresh)
	return l
}

// URIs returns an object at each node, the configured ones first.
func (l *List) URIs(object string) []python.URI {
	uris := slices.Concat(l.configured, *l.learned.Load())
	for i := range uris {
		uris[i].Object = object
	}
	return uris
}

// Refresh makes the list poll soon.
func (l *List) Refresh() {
	l.start.Do(func() { l.polling.Go(l.follow) })
	select {
	case l.soon <- struct{}{}:
	default:
	}
}

// Group returns the object with that name at each node.  It also refreshes the list, since a proxy
// asks at its first call and after failures.
func (l *List) Group(_ context.Context, name string) (failover.Group, error) {
	l.Refresh()
	g := failover.Group{Name: name}
	remains := false // some configured address is still preferred
	for i, uri := range l.URIs(name) {
		preferred := !remains
		if i < len(l.configured) {
			preferred = !l.removed[i].Load()
			remains = remains || preferred
		}
		g.Members = append(g.Members, failover.Member{ID: uri.String(), URI: uri, Alive: preferred})
	}
	return g, nil
}

// ErrReconnecting is the error of [List.Ask] while the list has no connection, and its attempts fail
// at once.  It tries all nodes again within five seconds.
var ErrReconnecting = errors.New("no node answers")

// errSlow replaces ErrReconnecting while the list may take longer than that.
var errSlow = errors.New("no node has answered lately")

// Ask calls a method of Pyro.Cluster once, over the connection of the polls.  It is for periodic calls that
// may fail, which must not compete with the program's other calls for a node's handshakes.
func (l *List) Ask(ctx context.Context, method string, out any, args ...any) error {
	source := l.source.Load()
	if source == nil {
		if l.isSlow.Load() {
			return errSlow
		}
		return ErrReconnecting
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	err := source.Call(ctx, method, out, args...)
	_, isUnanswered := errors.AsType[*core.TransportError](err)
	if isUnanswered {
		l.Refresh()
	}
	return err
}

// Close stops the polling.
func (l *List) Close() {
	l.unused.Stop()
	l.start.Do(func() {}) // keeps a later Refresh from starting the polling
	l.cancel()
	l.polling.Wait()
}

func (l *List) follow() {
	defer l.dropSource()
	for pause := firstPause; deadline.Sleep(l.life, pause); {
		select {
		case <-l.soon: // the poll below satisfies a pending Refresh
		default:
		}
		l.reconnectIfRenewed()
		nodes, err := l.poll()
		if err == nil {
			l.isSlow.Store(false)
			l.learn(nodes)
		}
		pause = minPause
		if code, _ := errcode.OfRefusal(err); code == errcode.UnknownObject || errors.Is(err, core.ErrNotAdmitted) {
			pause = retryPeriod
			l.isSlow.Store(true)
		}
		if errors.Is(err, context.DeadlineExceeded) {
			// The nodes may be overloaded, and their list is the least urgent thing that they serve.
			pause += rand.N(2 * pollPeriod)
		}
		select {
		case <-l.soon:
		case <-time.After(pollPeriod - minPause):
		case <-l.life.Done():
		}
	}
}

// poll asks the node that answered last, and then the others.
func (l *List) poll() (nodes []node, err error) {
	source := l.source.Load()
	if source != nil {
		nodes, err = l.askOne(source)
		if err == nil {
			return nodes, nil
		}
		l.dropSource()
	}
	uris := l.URIs(clusterID)
	for _, i := range rand.Perm(len(uris)) {
		source = core.NewProxy(uris[i], l.opts)
		nodes, err = l.askOne(source)
		if err == nil {
			l.source.Store(source)
			return nodes, nil
		}
		source.Close()
	}
	return nil, err
}

// askOne asks one node, and notes a timeout.
func (l *List) askOne(source *core.Proxy) ([]node, error) {
	nodes, err := ask(l.life, source, askTimeout)
	if errors.Is(err, context.DeadlineExceeded) {
		l.isSlow.Store(true)
	}
	return nodes, err
}

// reconnectIfRenewed makes the next poll use a new connection if the client has another certificate.  The
// nodes see a certificate only in a handshake, so their status would go on warning of the old one.
// For a stock client, or one that uses GetClientCertificate, the warning stays until the client reconnects.
func (l *List) reconnectIfRenewed() {
	if l.opts.TLSSource == nil {
		return
	}
	config := l.opts.TLSSource()
	if config == nil || len(config.Certificates) == 0 {
		return
	}
	current := slices.Concat(config.Certificates[0].Certificate...)
	if !slices.Equal(current, l.certificate) {
		l.certificate = current
		l.dropSource()
	}
}

func (l *List) dropSource() {
	source := l.source.Swap(nil)
	if source != nil {
		source.Close()
	}
}

func ask(ctx context.Context, p *core.Proxy, timeout time.Duration) (nodes []node, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err = p.Call(ctx, "nodes", &nodes)
	return nodes, err
}

// learn replaces the learned addresses with the nodes' advertised addresses that pass verification.
func (l *List) learn(nodes []node) {
	var learned, all []python.URI
	unverified := make(map[python.URI]*candidate)
	for _, n := range nodes {
		uri, err := n.uri()
		all = append(all, uri)
		if err != nil || slices.Contains(l.configured, uri) { // a node that has just joined has no address yet
			continue
		}
		c := cmp.Or(l.unverified[uri], &candidate{pause: backoff.New(time.Second, retryPeriod)})
		due := !time.Now().Before(c.due)
		if slices.Contains(*l.learned.Load(), uri) || (due && verify(l.life, uri, n, l.opts)) {
			learned = append(learned, uri)
			continue
		}
		unverified[uri] = c
		if due {
			c.due = time.Now().Add(c.pause.Next())
		}
	}
	l.learned.Store(&learned)
	l.unverified = unverified
	for i, uri := range l.configured {
		listed := slices.Contains(all, uri)
		l.advertised[i] = l.advertised[i] || listed
		l.removed[i].Store(l.advertised[i] && !listed)
	}
}

// verify reports whether an address leads to the cluster that has this node.
func verify(ctx context.Context, uri python.URI, n node, opts core.ProxyOptions) bool {
	p := core.NewProxy(uri, opts)
	defer p.Close()
	nodes, err := ask(ctx, p, askTimeout)
	return err == nil && slices.Contains(nodes, n)
}
