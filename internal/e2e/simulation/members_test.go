package simulation

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e/workload"
	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/deltas"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// object stands in for the object of a stock Pyro server, which runs each connection in a thread.
type object struct {
	mu      sync.Mutex
	shared  *workload.Shared
	resyncs int
	member  *member
}

func (o *object) lock() (unlock func()) {
	o.mu.Lock()
	return o.mu.Unlock
}

// Add is slow at times, in every other schedule.  A slow call that outlasts a resync would corrupt a stock
// server, which docs/pyro/services.md names as a limit.  Here it ends its connection, as in the Python package.
func (o *object) Add(id string, n int) (int, error) {
	w := o.member.w
	if o.member.object == string(conductor.ModePrimary) {
		if _, again := w.started.LoadOrStore(id, true); again {
			w.repeated.Store(&id)
		}
	}
	defer o.lock()()
	if resyncs := o.resyncs; w.config.Seed%2 == 0 {
		o.mu.Unlock()
		time.Sleep(serviceTime(id, 2))
		if o.mu.Lock(); o.resyncs != resyncs {
			return 0, python.ConnectionClosedError.New("the caller is no longer the leader")
		}
	}
	return o.shared.Add(id, n), nil
}

// serviceTime is up to 1.5 s for one in so many calls, and otherwise zero.
func serviceTime(id string, oneIn uint32) time.Duration {
	if sum := crc32.ChecksumIEEE([]byte(id)); sum%oneIn == 0 {
		return time.Duration(sum%1500) * time.Millisecond
	}
	return 0
}

func (o *object) Swap(id, value string) string { defer o.lock()(); return o.shared.Swap(id, value) }
func (o *object) Count() int                   { defer o.lock()(); return o.shared.Count() }
func (o *object) Read() string                 { defer o.lock()(); return o.shared.Read() }
func (o *object) Balances() []int              { defer o.lock()(); return slices.Clone(o.shared.Balances()) }
func (o *object) State() (string, error)       { defer o.lock()(); return o.shared.State() }

func (o *object) Move(id string, from, to, amount int) error {
	defer o.lock()()
	return o.shared.Move(id, from, to, amount)
}

func (o *object) SetState(state string) error {
	defer o.lock()()
	o.resyncs++
	return o.shared.Restore([]byte(state))
}

// tablesObject is the name of the object that commits deltas.
const tablesObject = "tables"

// withTables stands in for an object of the Python package that has tables.
type withTables struct {
	*object
	deltas deltas.Member
}

func newWithTables(o *object) *withTables {
	return &withTables{o, deltas.Member{Save: o.shared.Snapshot, Restore: o.shared.Restore, PieceBytes: 500}}
}

func (o *withTables) PcGetState(ctx context.Context, args ...any) (any, error) {
	defer o.lock()()
	return o.deltas.GetState(ctx, args...)
}

func (o *withTables) PcSetState(args ...any) (any, error) {
	defer o.lock()()
	o.resyncs++
	result, err := o.deltas.SetState(args...)
	if errors.Is(err, deltas.ErrMismatch) {
		o.member.w.t.Errorf("member %s: %v", o.member.uri, err)
	}
	return result, err
}

// member is the server of an object.  It restarts with the initial state.
type member struct {
	w      *testbed
	uri    python.URI
	object string // name of its replicated object, if any

	// testbed.control guards what follows.
	stop  func() // nil while it is down
	holds int    // faults that keep it down
}

// startMembers starts three servers.
func (w *testbed) startMembers(object string) []*member {
	for range 3 {
		m := &member{w: w, object: object, uri: python.URI{Protocol: "PYRO", Object: "object", Host: fmt.Sprint("127.0.3.", len(w.members)+1), Port: pyroPort}}
		w.members = append(w.members, m)
		m.kill()()
	}
	return w.members[len(w.members)-3:]
}

func (m *member) startLocked() error {
	sockets := m.w.net.Start(m.uri.Host)
	_, address := m.uri.Address()
	ln, err := sockets.Listen(context.Background(), address)
	if err != nil {
		return err
	}
	daemon, err := core.NewDaemon(ln, core.DaemonOptions{})
	if err != nil {
		return err
	}
	m.stop = func() { sockets.Kill(); daemon.Close() }
	o := &object{shared: workload.NewShared(), member: m}
	var served any = o
	if m.object == tablesObject {
		served = newWithTables(o)
	}
	_, err = daemon.Register(m.uri.Object, served, expose.Options{})
	m.w.running.Go(func() { daemon.Serve(context.Background()) })
	return err
}

func (m *member) kill() (restart func()) {
	m.w.control.Lock()
	defer m.w.control.Unlock()
	if m.holds++; m.stop != nil {
		m.w.log.Info("member killed", "uri", m.uri)
		m.stop()
		m.stop = nil
	}
	return func() {
		m.w.control.Lock()
		defer m.w.control.Unlock()
		if m.holds--; m.holds == 0 {
			if err := m.startLocked(); err != nil {
				m.w.t.Error(err)
			}
		}
	}
}

func (w *testbed) startGroups() {
	for _, m := range w.startMembers("") {
		_, err := w.admin.Join(w.t.Context(), "service", m.uri, naming.JoinOptions{})
		w.must("join", err)
	}
	w.clients.StartGroupCalls("service")
	w.clients.StartGroups()
}

// startReplicated starts a replicated object and its callers.  A plain one is named after its first mode.
func (w *testbed) startReplicated(name string, mode conductor.Mode) {
	w.defineReplicated(name, mode)
	w.clients.StartCalls(name, 3)
}

// defineReplicated starts a replicated object without callers.
func (w *testbed) defineReplicated(name string, mode conductor.Mode) {
	w.startMembers(name)
	d := w.definition(name, nil)
	d.Mode = mode
	w.must("replicate", w.replicate(w.t.Context(), w.machines[0], name, d))
	w.replicated = append(w.replicated, name)
}

// saveTables has a snapshot replace the deltas, which never grow enough by themselves.  Other faults
// overlap with it.
func saveTables(t target) func() {
	ctx, cancel := context.WithTimeout(t.t.Context(), 5*time.Second)
	defer cancel()
	p := core.NewProxy(python.URI{Protocol: "PYRO", Object: conductor.ObjectID, Host: t.m.ip, Port: pyroPort}, t.config.Proxy)
	defer p.Close()
	t.log.Info("save", "err", p.Call(ctx, "save", nil, tablesObject))
	return nil
}

// definition lists the members of an object, except one that may be nil.
func (w *testbed) definition(object string, without *member) conductor.Definition {
	d := conductor.Definition{Get: "state", Set: "set_state", Read: []string{"count", "read", "balances"}}
	if object == tablesObject {
		d.Get, d.Set = "pc_get_state", "pc_set_state"
	}
	for _, m := range w.members {
		if m.object == object && m != without {
			d.Members = append(d.Members, m.uri.String())
		}
	}
	return d
}

// replicate creates or changes a replicated object through a node.
func (w *testbed) replicate(ctx context.Context, m *machine, name string, d conductor.Definition) error {
	definition, err := json.Marshal(d)
	if err != nil {
		return err
	}
	p := core.NewProxy(python.URI{Protocol: "PYRO", Object: conductor.ObjectID, Host: m.ip, Port: pyroPort}, w.config.Proxy)
	defer p.Close()
	return p.Call(ctx, "replicate", nil, name, string(definition))
}

// callThrough reads all replicated objects through one node, as a stock client does.  Clients that
// fail over would hide a node that is ready but cannot serve them.
func (w *testbed) callThrough(ctx context.Context, m *machine) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	for _, name := range w.replicated {
		p := core.NewProxy(python.URI{Protocol: "PYRO", Object: name, Host: m.ip, Port: pyroPort}, core.ProxyOptions{Dial: w.config.Proxy.Dial, Plain: true})
		err = errors.Join(err, p.Call(ctx, "count", nil), p.Close())
	}
	return err
}
