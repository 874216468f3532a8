package conductor

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"iter"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/simnet"
)

// network connects programs in memory, so that tests run in virtual time.
type network struct {
	sim  *simnet.Network
	deaf sync.Map // addresses at which a dial hangs

	mu sync.Mutex // guards what follows
	// write is called before bytes go to an address; nil does nothing.
	write func(address string)
}

func (n *network) listen(host string) net.Listener {
	l, err := n.sim.Start(host).Listen(context.Background(), host+":1")
	if err != nil {
		panic(err)
	}
	return l
}

// stopAccepting makes new connections to an address hang.  Those that exist go on.
func (n *network) stopAccepting(address string) { n.deaf.Store(address, true) }

func (n *network) dial(ctx context.Context, _, address string) (net.Conn, error) {
	if _, deaf := n.deaf.Load(address); deaf {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	conn, err := n.sim.Start("client").Dial(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return &wire{conn, n, address}, nil
}

// wire is the client's end of a connection.
type wire struct {
	net.Conn
	network *network
	address string
}

func (w *wire) Write(b []byte) (int, error) {
	w.network.mu.Lock()
	before := w.network.write
	w.network.mu.Unlock()
	if before != nil {
		before(w.address)
	}
	return w.Conn.Write(b)
}

// bank is the class of the members.
type bank struct {
	member *server

	mu    sync.Mutex // guards what follows
	state map[string]int

	reads atomic.Int64
}

func (b *bank) Deposit(name string, amount int) int {
	b.member.wait()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.state[name] += amount + int(b.member.mistake.Load())
	return b.state[name]
}

// Slowly is Deposit, and takes a second before it has an effect.
func (b *bank) Slowly(name string, amount int) int {
	time.Sleep(time.Second)
	return b.Deposit(name, amount)
}

// Who returns something else at each member.
func (b *bank) Who() string { return b.member.host }

// Crash ends the server.
func (b *bank) Crash() { b.member.daemon.Close() }

func (b *bank) Balance(name string) int {
	b.member.wait()
	b.reads.Add(1)
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.state[name]
}

func (b *bank) Names() iter.Seq[string] { return maps.Keys(b.state) }

func (b *bank) GetState() map[string]int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.state)
}

func (b *bank) SetState(state map[string]int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.state = maps.Clone(state)
	if b.state == nil {
		b.state = map[string]int{}
	}
}

// server is a program with a member.
type server struct {
	host    string
	mistake atomic.Int64                  // the amount by which each deposit is wrong
	hangs   atomic.Pointer[chan struct{}] // until it is closed; nil if it does not
	daemon  *core.Daemon
	bank    *bank
	served  chan struct{}
}

// wait returns when the member does not hang.
func (s *server) wait() {
	if hangs := s.hangs.Load(); hangs != nil {
		<-*hangs
	}
}

func (s *server) kill() {
	s.daemon.Close()
	<-s.served
}

// testbed is a cluster of nodes a and b, and the members of an object.
type testbed struct {
	*testing.T
	network
	members map[string]*server
	nodes   map[string]*node
	guard   fakeGuard

	cuts       sync.Map // paths without new connections, such as "a>x:1"
	transfers  atomic.Int64
	appendTime atomic.Int64 // how long each event takes to append, as a time.Duration
	// intercept runs in place of each command, unless it is nil.
	intercept atomic.Pointer[func(c fsm.Command, apply func() (fsm.Result, error)) (fsm.Result, error)]

	mu      sync.Mutex // guards what follows
	state   *fsm.State
	index   uint64
	events  map[uint64][]fsm.Event // by topic
	changed chan struct{}
	leader  *node
	reign   context.Context
	depose  context.CancelFunc
}

// fakeGuard refuses what a test says, such as "register:bank".
type fakeGuard struct{ refused sync.Map }

// fakeIdentity is that of every client.  A test refuses it alone with "shop@host register:bank".
const fakeIdentity = "shop@host"

type identityKey struct{}

func (g *fakeGuard) Who(context.Context) string { return fakeIdentity }

func (g *fakeGuard) As(ctx context.Context, who string) context.Context {
	return context.WithValue(ctx, identityKey{}, who)
}

func (g *fakeGuard) Check(ctx context.Context, action, name string) error {
	who, _ := ctx.Value(identityKey{}).(string)
	_, refusedToAll := g.refused.Load(action + ":" + name)
	_, refusedToCaller := g.refused.Load(who + " " + action + ":" + name)
	if refusedToAll || refusedToCaller {
		return python.PermissionError.New("you may not %s:%s", action, name)
	}
	return nil
}

func (g *fakeGuard) Allowed(ctx context.Context, action string) (func(name string) bool, error) {
	return func(name string) bool { return g.Check(ctx, action, name) == nil }, nil
}

// node is one node with its service and its clients' port.
type node struct {
	*testbed
	id      string
	service *Service
}

// inTestbed runs f in virtual time with a bank of three members, while node a leads.
func inTestbed(t *testing.T, f func(w *testbed)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := &testbed{
			T: t, sim: simnet.NewUnbuffered(), members: map[string]*server{}, nodes: map[string]*node{},
			state: fsm.New(), events: map[uint64][]fsm.Event{}, changed: make(chan struct{}),
		}
		w.state.Store(w.store)
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		for _, id := range []string{"a", "b"} {
			n := &node{testbed: w, id: id, service: New(Options{
				Guard: &w.guard, Logger: slog.New(slog.NewTextHandler(t.Output(), nil)).With("node", id),
				Proxy: core.ProxyOptions{MaxMessageBytes: testMaxResult, Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
					if _, cut := w.cuts.Load(id + ">" + address); cut {
						return nil, syscall.EHOSTUNREACH
					}
					return w.dial(ctx, network, address)
				}},
				Transfer: func(_ context.Context, to string) error {
					w.transfers.Add(1)
					w.elect(to)
					return nil
				},
			})}
			w.nodes[id] = n
			for _, c := range []fsm.Command{{Kind: fsm.KindSetFormat, Format: fsm.Format}, {Kind: fsm.KindPutNode, Node: fsm.Node{ID: id, PyroAddress: id + ":1"}}} {
				if _, err := n.Apply(ctx, c); err != nil {
					t.Fatal(err)
				}
			}
			d, err := core.NewDaemon(w.listen(id), core.DaemonOptions{Forward: n.service.Forward(nil)})
			if err != nil {
				t.Fatal(err)
			}
			if _, err := d.Register(ObjectID, n.service.Servant(), expose.Options{}); err != nil {
				t.Fatal(err)
			}
			running.Go(func() { d.Serve(ctx) })
			defer d.Close()
			running.Go(func() { n.service.Run(ctx, n) })
		}
		for _, n := range w.nodes {
			<-n.service.started
		}
		w.elect("a")
		for _, host := range []string{"x", "y", "z"} {
			w.start(host)
		}
		defer func() {
			for _, m := range w.members {
				m.kill()
			}
		}()
		w.replicate("x", "y", "z")
		f(w)
	})
}

// start starts a member that knows nothing.
func (w *testbed) start(host string) *server {
	w.Helper()
	s := &server{host: host, served: make(chan struct{})}
	s.bank = &bank{member: s, state: map[string]int{}}
	var err error
	if s.daemon, err = core.NewDaemon(w.listen(host), core.DaemonOptions{}); err != nil {
		w.Fatal(err)
	}
	if _, err := s.daemon.Register("bank", s.bank, expose.Options{}); err != nil {
		w.Fatal(err)
	}
	go func() {
		defer close(s.served)
		s.daemon.Serve(context.Background())
	}()
	w.members[host] = s
	return s
}

// replicate makes the members at these hosts one object.
func (w *testbed) replicate(hosts ...string) {
	w.Helper()
	if err := w.tryReplicate("bank", hosts...); err != nil {
		w.Fatal(err)
	}
}

func (w *testbed) tryReplicate(name string, hosts ...string) error {
	w.Helper()
	d := Definition{Get: "get_state", Set: "set_state", Read: []string{"balance"}}
	for _, host := range hosts {
		d.Members = append(d.Members, "PYRO:bank@"+host+":1")
	}
	definition, err := json.Marshal(d)
	if err != nil {
		w.Fatal(err)
	}
	return w.proxy("a", ObjectID).Call(w.Context(), "replicate", nil, name, string(definition))
}

// proxy calls an object at a node.
func (w *testbed) proxy(node, object string) *core.Proxy {
	uri, err := python.ParseURI("PYRO:" + object + "@" + node + ":1")
	if err != nil {
		w.Fatal(err)
	}
	p := core.NewProxy(uri, core.ProxyOptions{Dial: w.dial, Plain: true})
	w.Cleanup(func() { p.Close() })
	return p
}

func (w *testbed) deposit(p *core.Proxy, method string, amount, want int) {
	w.Helper()
	var got int
	if err := p.Call(w.Context(), method, &got, "irmen", amount); err != nil || got != want {
		w.Fatalf("%s %d: got %d, %v, want %d", method, amount, got, err, want)
	}
}

// status returns how the object is, when all members are in sync and have run all calls.
func (w *testbed) status() (s Status) {
	w.Helper()
	for range 1000 {
		var text string
		if err := w.proxy("b", ObjectID).Call(w.Context(), "status", &text, "bank"); err != nil {
			w.Fatal(err)
		}
		s = Status{}
		if err := json.Unmarshal([]byte(text), &s); err != nil {
			w.Fatal(err)
		}
		if !slices.ContainsFunc(s.Members, func(m MemberStatus) bool { return !m.InStep || m.Behind > 0 }) {
			return s
		}
		time.Sleep(10 * time.Millisecond)
	}
	w.Fatalf("members are not in sync: %+v", s)
	return s
}

// agree checks the balance of all members.
func (w *testbed) agree(want int) Status {
	w.Helper()
	s := w.status()
	for host, m := range w.members {
		if got := m.bank.GetState()["irmen"]; got != want {
			w.Errorf("member %s has %d, want %d", host, got, want)
		}
	}
	return s
}

// elect makes a node the leader, and ends the term of the one before.
func (w *testbed) elect(id string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.depose != nil {
		w.depose()
	}
	w.leader = w.nodes[id]
	w.reign, w.depose = context.WithCancel(w.Context())
	w.wakeLocked()
}

func (w *testbed) wakeLocked() {
	close(w.changed)
	w.changed = make(chan struct{})
}

// store takes what belongs into the files of topics.
func (w *testbed) store(writes []fsm.Write) {
	for _, write := range writes {
		for b := bytes.Clone(write.Data); len(b) > 0; {
			e, n, err := fsm.ParseEvent(b)
			if err != nil || n == 0 {
				panic("an event that cannot be read")
			}
			w.events[write.Topic], b = append(w.events[write.Topic], e), b[n:]
		}
	}
}

func (n *node) LeaderAddress() string {
	n.testbed.mu.Lock()
	defer n.testbed.mu.Unlock()
	if n.leader == nil || n.leader == n {
		return ""
	}
	return n.leader.id + ":1"
}

func (n *node) LocalView() *fsm.View                    { return n.state.View() }
func (n *node) View(context.Context) (*fsm.View, error) { return n.state.View(), nil }

func (n *node) Next(ctx context.Context, revision uint64) (*fsm.View, error) {
	for {
		n.testbed.mu.Lock()
		changed := n.changed
		n.testbed.mu.Unlock()
		if v := n.state.View(); v.Revision() > revision {
			return v, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

func (n *node) Apply(_ context.Context, c fsm.Command) (fsm.Result, error) {
	if intercept := n.intercept.Load(); intercept != nil {
		return (*intercept)(c, func() (fsm.Result, error) { return n.commit(c) })
	}
	return n.commit(c)
}

func (n *node) commit(c fsm.Command) (fsm.Result, error) {
	if d := n.appendTime.Load(); d > 0 {
		time.Sleep(time.Duration(d) * time.Duration(len(c.Events)))
	}
	c.Time = time.Now().UnixNano()
	entry, err := fsm.EncodeEntry([]fsm.Command{c})
	if err != nil {
		return fsm.Result{}, err
	}
	if len(entry) > 1<<20+128<<10 {
		n.Errorf("a command of %d bytes, which a cluster refuses", len(entry))
	}
	n.testbed.mu.Lock()
	defer n.testbed.mu.Unlock()
	n.index++
	results, err := n.state.Apply(n.index, entry)
	n.wakeLocked()
	if err != nil {
		return fsm.Result{}, err
	}
	return results[0], nil
}

func (n *node) ReadEvents(_ context.Context, topic string, from uint64, maxBytes int) (events []fsm.Event, err error) {
	n.testbed.mu.Lock()
	defer n.testbed.mu.Unlock()
	t, _ := n.state.View().Topic(topic)
	for _, e := range n.testbed.events[t.Created] {
		if e.Number >= max(from, t.First) && maxBytes > 0 {
			events = append(events, e)
			maxBytes -= len(e.Data)
		}
	}
	return events, nil
}

func (n *node) Lead(ctx context.Context) (context.Context, func(context.Context) (time.Time, error), error) {
	for {
		n.testbed.mu.Lock()
		leader, reign, changed := n.leader, n.reign, n.changed
		n.testbed.mu.Unlock()
		if leader == n && reign.Err() == nil {
			return reign, func(context.Context) (time.Time, error) {
				n.testbed.mu.Lock()
				defer n.testbed.mu.Unlock()
				if n.leader != n || n.reign != reign {
					return time.Time{}, errors.New("another node leads")
				}
				return time.Now().Add(50 * time.Millisecond), nil
			}, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, nil, context.Cause(ctx)
		}
	}
}

func (n *node) Send(ctx context.Context, to string, body []byte) ([]byte, error) {
	if len(body) > 512<<10 {
		return nil, errors.New("the message is too long: " + strconv.Itoa(len(body)))
	}
	answer, err := n.nodes[to].service.Message(nil)(ctx, n.id, body)
	if len(answer) > 512<<10 {
		return nil, errors.New("the answer is too long: " + strconv.Itoa(len(answer)))
	}
	return answer, err
}

// testMaxResult is the limit of a result in every testbed.
const testMaxResult = 4 << 20
