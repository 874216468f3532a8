package broker

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/fakenet"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// FakeCluster is a cluster of brokers that share one state machine and reach each other by function
// calls, which a test can cut.
type FakeCluster struct {
	t      *testing.T
	State  *fsm.State
	events memory
	tls    *tls.Config // for the calls of callbacks
	// Appended is called after events are committed and before the publisher gets the reply. It may
	// be nil.
	Appended func(by *FakeNode)
	// Net carries the calls of clients and those of callbacks.
	Net *fakenet.Net

	mu    sync.Mutex // guards what follows
	index uint64
	nodes map[string]*FakeNode
}

type FakeNode struct {
	c      *FakeCluster
	id     string
	Broker *Broker
	Stop   func()

	address   string // this and daemon are set by serve
	Daemon    *core.Daemon
	serveOnce sync.Once
	proxy     *core.Proxy // once it is served

	mu     sync.Mutex // guards what follows
	silent bool       // does not answer, and reaches nobody
	old    *fsm.View  // all that it knows until it asks the leader; nil if it knows everything
	leads  bool
	hangs  bool        // answers other nodes, but cannot catch up with the log
	unseen []fakeEntry // what it has missed meanwhile
}

// fakeEntry is the changes of a log entry, and the state after it.
type fakeEntry struct {
	changes []fsm.Change
	view    *fsm.View
}

// NewFakeCluster starts nodes, of which the first leads. Call it within [synctest.Test]: on a real
// clock, a busy machine would let the brokers' leases and timeouts expire.
func NewFakeCluster(t *testing.T, ids ...string) *FakeCluster {
	t.Helper()
	return newFakeClusterWithTLS(t, nil, ids...)
}

// newFakeClusterWithTLS returns a cluster whose nodes call their callbacks over TLS, unless config is nil.
func newFakeClusterWithTLS(t *testing.T, config *tls.Config, ids ...string) *FakeCluster {
	t.Helper()
	c := &FakeCluster{t: t, tls: config, State: fsm.New(), Net: fakenet.New(t), nodes: map[string]*FakeNode{}}
	c.State.Observe(func(changes []fsm.Change) {
		for _, n := range c.nodes { // Apply holds c.mu
			n.observe(changes)
		}
	})
	c.State.Store(c.events.write)
	c.Apply(fsm.Command{Kind: fsm.KindSetFormat, Format: fsm.Format})
	for _, id := range ids {
		c.start(id)
	}
	c.Lead(ids[0])
	for _, id := range ids {
		c.Await("links of "+id, func() bool { return c.Node(id).Broker.Stats().Peers == len(ids)-1 })
	}
	t.Cleanup(func() {
		for _, n := range c.nodes {
			n.Stop()
		}
	})
	return c
}

// start runs a node, in place of the one of that id if there is one.
func (c *FakeCluster) start(id string) *FakeNode {
	c.t.Helper()
	ctx, cancel := context.WithCancel(context.WithoutCancel(c.t.Context()))
	n := &FakeNode{c: c, id: id, Broker: New(Options{Proxy: core.ProxyOptions{Dial: c.Net.Dial, TLS: c.tls}})}
	done := make(chan struct{})
	n.Stop = func() { cancel(); <-done }
	c.mu.Lock()
	c.nodes[id] = n
	c.mu.Unlock()
	if _, err := n.Apply(ctx, fsm.Command{Kind: fsm.KindPutNode, Node: fsm.Node{ID: id}}); err != nil {
		c.t.Fatal(err)
	}
	go func() {
		defer close(done)
		n.Broker.Run(ctx, n)
	}()
	<-n.Broker.started
	return n
}

func (c *FakeCluster) Node(id string) *FakeNode {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nodes[id]
}

// Lead moves the leadership to a node, once the effects of the previous move have settled.
func (c *FakeCluster) Lead(id string) {
	synctest.Wait()
	for other, n := range c.nodes {
		n.mu.Lock()
		n.leads = other == id
		n.mu.Unlock()
	}
}

// awaitRefreshed waits until all nodes know who is to call which callback.
func (c *FakeCluster) awaitRefreshed() {
	c.t.Helper()
	c.Await("knowledge of the subscribers", func() bool {
		version := c.State.View().SubscribersVersion()
		for _, n := range c.nodes {
			n.Broker.peers.mu.Lock()
			ok := n.Broker.peers.subscribersVersion == version
			n.Broker.peers.mu.Unlock()
			if !ok {
				return false
			}
		}
		return true
	})
}

// Await waits until cond holds.
func (c *FakeCluster) Await(what string, cond func() bool) {
	c.t.Helper()
	awaitThat(c.t, what, cond)
}

// awaitThat polls cond, each time after all other goroutines have blocked. It thus never sees an
// operation half done.
func awaitThat(t *testing.T, what string, cond func() bool) {
	t.Helper()
	synctest.Wait()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	for tick := time.NewTicker(time.Millisecond); !cond(); {
		select {
		case <-tick.C:
			synctest.Wait()
		case <-ctx.Done():
			t.Fatalf("%s: not within 20 s", what)
		}
	}
}

func (n *FakeNode) SetSilent(silent bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.silent = silent
}

func (n *FakeNode) isSilent() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.silent
}

func (n *FakeNode) ID() string { return n.id }

func (n *FakeNode) IsLeader() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.leads
}

func (n *FakeNode) LocalView() *fsm.View {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.old != nil {
		return n.old
	}
	return n.c.State.View()
}

// lag makes the node know nothing new until it asks the leader.
func (n *FakeNode) lag() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.old = n.c.State.View()
}

var errSilent = errors.New("no way to the other nodes")

// observe passes changes to the broker, or keeps them while the node's disk hangs.
func (n *FakeNode) observe(changes []fsm.Change) {
	n.mu.Lock()
	hangs := n.hangs
	if hangs {
		n.unseen = append(n.unseen, fakeEntry{slices.Clone(changes), n.c.State.View()})
	}
	n.mu.Unlock()
	if !hangs {
		n.Broker.Changes(changes)
	}
}

// setHangs makes the node's disk hang, or work again. The node then applies the entries that it has missed.
func (n *FakeNode) setHangs(hangs bool) {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, entry := range n.unseen {
		n.old = entry.view
		n.mu.Unlock()
		n.Broker.Changes(entry.changes)
		n.mu.Lock()
	}
	n.hangs, n.unseen, n.old = hangs, nil, nil
	if hangs {
		n.old = n.c.State.View()
	}
}

func (n *FakeNode) View(ctx context.Context) (*fsm.View, error) {
	if n.isSilent() {
		return nil, errSilent
	}
	n.mu.Lock()
	if n.hangs {
		n.mu.Unlock()
		<-ctx.Done()
		return nil, ctx.Err()
	}
	defer n.mu.Unlock()
	n.old = nil
	return n.c.State.View(), nil
}

func (n *FakeNode) Refusal(context.Context) error {
	if n.isSilent() {
		return errSilent
	}
	return nil
}

func (n *FakeNode) LeaseView(ctx context.Context) (*fsm.View, error) { return n.View(ctx) }

func (n *FakeNode) Apply(_ context.Context, cmd fsm.Command) (fsm.Result, error) {
	if n.isSilent() {
		return fsm.Result{}, errSilent
	}
	r, err := n.c.Apply(cmd)
	if cmd.Kind == fsm.KindAppend && n.c.Appended != nil {
		n.c.Appended(n)
	}
	return r, err
}

func (c *FakeCluster) Apply(cmd fsm.Command) (fsm.Result, error) {
	cmd.Time = time.Now().UnixNano()
	entry, err := fsm.EncodeEntry([]fsm.Command{cmd})
	if err != nil {
		return fsm.Result{}, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.index++
	results, err := c.State.Apply(c.index, entry)
	if err != nil {
		return fsm.Result{}, err
	}
	return results[0], nil
}

func (n *FakeNode) ReadEvents(_ context.Context, topic string, from uint64, maxBytes int) ([]fsm.Event, error) {
	return n.c.events.read(n.c.State.View(), topic, from, maxBytes)
}

// LeaderAddress is empty unless another node that is served leads.
func (n *FakeNode) LeaderAddress() string {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	for _, other := range n.c.nodes {
		if other != n && other.IsLeader() {
			return other.address
		}
	}
	return ""
}

func (n *FakeNode) Send(ctx context.Context, node string, body []byte) ([]byte, error) {
	other := n.c.Node(node)
	if other == nil || n.isSilent() || other.isSilent() {
		return nil, errSilent
	}
	return other.Broker.Message(ctx, n.id, slices.Clone(body))
}

// Call calls a method of the node's servant, as a client does.
func (n *FakeNode) Call(method string, args ...any) (any, error) {
	for _, m := range n.Broker.Servant().Methods {
		if m.Name == method && m.Direct != nil {
			return n.callRemotely(method, args)
		}
		if m.Name == method {
			for len(args) < len(m.Params) {
				args = append(args, m.Params[len(args)].Default)
			}
			return m.Func(context.Background(), args)
		}
	}
	return nil, fmt.Errorf("no method %s", method)
}

// callRemotely is call over a connection, which methods need that do not box their arguments.
func (n *FakeNode) callRemotely(method string, args []any) (result any, err error) {
	n.serveOnce.Do(func() {
		address, _ := n.Serve()
		uri, err := python.ParseURI("PYRO:" + ObjectID + "@" + address)
		if err != nil {
			n.c.t.Fatal(err)
		}
		n.proxy = core.NewProxy(uri, core.ProxyOptions{Serializer: protocol.DefaultSerializer, Dial: n.c.Net.Dial})
		n.c.t.Cleanup(func() { n.proxy.Close() })
	})
	err = n.proxy.Call(context.Background(), method, &result, args...)
	return result, err
}

func (n *FakeNode) MustCall(method string, args ...any) any {
	n.c.t.Helper()
	v, err := n.Call(method, args...)
	if err != nil {
		n.c.t.Fatalf("%s%v at %s: %v", method, args, n.id, err)
	}
	return v
}

// listen opens a stream.
func (n *FakeNode) listen(options map[string]any) string {
	n.c.t.Helper()
	return n.MustCall("open_stream", options).(string)
}

// read reads events of a stream until there are so many, and returns their messages with the losses
// between them.
func (n *FakeNode) read(stream string, want int) []any {
	n.c.t.Helper()
	var got []any
	events := 0
	awaitThat(n.c.t, fmt.Sprintf("%d events at %s", want, n.id), func() bool {
		raw := n.MustCall("read_stream", stream, 0.05).([]byte)
		b, err := protocol.ParseBatch(raw)
		if err != nil {
			n.c.t.Fatal(err)
		}
		if b.Lost > 0 || b.Reason != "" {
			got = append(got, fmt.Sprintf("lost %d %s", b.Lost, b.Reason))
		}
		for !b.IsEmpty() {
			e, nextErr := b.Next()
			v, err := e.Message()
			if err := errors.Join(err, nextErr); err != nil {
				n.c.t.Fatal(err)
			}
			got = append(got, v)
			events++
		}
		return events >= want || b.Status != protocol.StreamOpen
	})
	return got
}

// listener is a callback object.
type listener struct {
	uri python.URI

	mu   sync.Mutex // guards what follows
	got  []any      // messages, with the losses before them
	hold chan struct{}
}

func (l *listener) event(ctx context.Context, v any) error {
	l.mu.Lock()
	hold := l.hold
	l.mu.Unlock()
	if hold != nil {
		select {
		case <-hold:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	e := v.(map[string]any)
	l.mu.Lock()
	defer l.mu.Unlock()
	if e["lost"] != nil {
		l.got = append(l.got, fmt.Sprintf("lost %v", e["lost"]))
	}
	l.got = append(l.got, e["msg"])
	return nil
}

func (l *listener) proxy() python.ProxyState {
	return python.ProxyState{URI: l.uri, Serializer: "serpent"}
}

func (l *listener) heard() []any {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.got)
}

func (l *listener) await(t *testing.T, want ...any) {
	t.Helper()
	awaitThat(t, fmt.Sprintf("want %v", want), func() bool {
		return len(l.heard()) >= len(want)
	})
	if got := l.heard(); !reflect.DeepEqual(got, want) {
		t.Fatalf("callback heard %v, want %v", got, want)
	}
}

func numbers(from, to int) []any {
	var list []any
	for i := from; i <= to; i++ {
		list = append(list, int64(i))
	}
	return list
}

// newListener serves a callback object until the test ends.
func newListener(t *testing.T, net *fakenet.Net) *listener {
	t.Helper()
	l := &listener{uri: python.URI{Protocol: "PYRO", Object: ObjectID, Host: "listener", Port: 1}}
	net.Serve("listener:1", &expose.Servant{Class: "Listener", Methods: []expose.Method{{
		Name: "event", Oneway: true, Params: []expose.Param{{Name: "event"}},
		Func: func(ctx context.Context, args []any) (any, error) { return nil, l.event(ctx, args[0]) },
	}}})
	return l
}

// Serve lets clients reach a node. It returns the address, and a function that cuts them off.
func (n *FakeNode) Serve() (address string, cut func()) {
	n.c.t.Helper()
	address = n.id + ":9090"
	served := n.c.Net.Serve(address, n.Broker.Servant())
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	n.address, n.Daemon = address, served.Daemon
	return address, served.Cut
}
