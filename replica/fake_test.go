package replica

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
)

// fakeLog is an eventLog in memory.
type fakeLog struct {
	delay time.Duration // how long each append takes

	mu     sync.Mutex
	first  uint64 // number of the oldest event
	events []event
	grows  chan struct{}
	refuse error // append returns this error if it is set
	asked  int   // calls of bounds
	wrote  int   // calls of append
}

func newFakeLog() *fakeLog {
	return &fakeLog{first: 1, grows: make(chan struct{}), delay: time.Millisecond}
}

func (l *fakeLog) append(ctx context.Context, next uint64, data []byte) error {
	select {
	case <-time.After(l.delay):
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	number := l.first + uint64(len(l.events))
	switch {
	case len(data) > maxEventBytes:
		return fmt.Errorf("event of %d bytes", len(data))
	case l.refuse != nil:
		return l.refuse
	case next != 0 && next != number:
		return errConflict
	}
	l.wrote++
	l.events = append(l.events, event{number, time.Now().UnixNano(), slices.Clone(data)})
	close(l.grows)
	l.grows = make(chan struct{})
	return nil
}

func (l *fakeLog) read(ctx context.Context, from uint64) ([]event, error) {
	for {
		l.mu.Lock()
		skip := int(max(from, l.first) - l.first)
		grows := l.grows
		if skip < len(l.events) {
			defer l.mu.Unlock()
			return slices.Clone(l.events[skip:min(skip+3, len(l.events))]), nil
		}
		l.mu.Unlock()
		select {
		case <-grows:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

func (l *fakeLog) bounds(ctx context.Context) (first, last uint64, err error) {
	time.Sleep(time.Microsecond)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.asked++
	return l.first, l.first + uint64(len(l.events)) - 1, context.Cause(ctx)
}

func (l *fakeLog) size(context.Context) (bytes int, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.events {
		bytes += len(e.data)
	}
	return bytes, nil
}

func (l *fakeLog) purge(_ context.Context, before uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if before > l.first {
		drop := min(int(before-l.first), len(l.events))
		l.first, l.events = l.first+uint64(drop), l.events[drop:]
	}
	return nil
}

// pausedLog is an eventLog for a replica that is stopped for a while.
type pausedLog struct {
	eventLog
	mu     sync.RWMutex
	resume chan struct{} // nil while it reads
}

func (l *pausedLog) pause() (resume func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.resume = make(chan struct{})
	return func() { close(l.resume) }
}

func (l *pausedLog) read(ctx context.Context, from uint64) ([]event, error) {
	events, err := l.eventLog.read(ctx, from)
	l.mu.RLock()
	resume := l.resume
	l.mu.RUnlock()
	if resume != nil {
		select {
		case <-resume:
		case <-ctx.Done():
		}
	}
	return events, err
}

// count returns one of the counts of l, or how many events it has.
func (l *fakeLog) count(of *int) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if of == nil {
		return len(l.events)
	}
	return *of
}

func (l *fakeLog) set(f func(l *fakeLog)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f(l)
}

// bank is the object of the tests.
type bank struct {
	Accounts   map[string]int
	Calls      int
	Odd        int `json:"-"` // added to each deposit: a replica with another program
	Times      []int64
	onSnapshot func()
	refuses    string `json:"-"` // Restore fails for a state with this text
	random     bool   `json:"-"` // Snapshot is not deterministic
	n          int    `json:"-"`
}

func (b *bank) Deposit(account string, amount int) (int, error) {
	b.Calls++
	if amount < 0 {
		return 0, python.ValueError.New("amount is %d", amount)
	}
	switch account {
	case "panic":
		panic("no such bank")
	case "exit":
		runtime.Goexit()
	case "lost":
		return 0, python.ConnectionClosedError.New("of a nested call")
	case "unavailable":
		return 0, core.Unavailable(errors.New("no database"))
	case "slow":
		time.Sleep(time.Duration(amount) * time.Millisecond)
	}
	if b.Accounts == nil {
		b.Accounts = make(map[string]int)
	}
	b.Accounts[account] += amount + b.Odd
	return b.Accounts[account], nil
}

func (b *bank) Balance(account string) int { return b.Accounts[account] }
func (b *bank) Balances() map[string]int   { return b.Accounts }
func (b *bank) Snapshot() ([]byte, error) {
	if b.onSnapshot != nil {
		b.onSnapshot()
	}
	if b.Accounts["unsavable"] != 0 {
		return nil, errors.New("unsavable")
	}
	if b.random {
		b.n++
		return fmt.Appendf(nil, `{"n": %d}`, b.n), nil
	}
	return json.Marshal(b)
}

func (b *bank) Restore(state []byte) error {
	if b.refuses != "" && bytes.Contains(state, []byte(b.refuses)) {
		return errors.New("this build refuses " + b.refuses)
	}
	*b = bank{Odd: b.Odd, refuses: b.refuses, onSnapshot: b.onSnapshot, random: b.random, n: b.n}
	return json.Unmarshal(state, b)
}

// secret cannot be sent.
type secret struct{}

func (secret) MarshalText() ([]byte, error) { panic("nobody may read it") }

// Secret returns what panics when it is encoded.
func (b *bank) Secret() secret { return secret{} }

// Clock returns the time of the call as people read it.
func (b *bank) Clock(ctx context.Context) string { return Now(ctx).String() }

// Draw returns what has to come from the log.
func (b *bank) Draw(ctx context.Context) []int64 {
	b.Times = []int64{Now(ctx).UnixNano(), Rand(ctx).Int64(), Rand(ctx).Int64(), int64(len(Caller(ctx).Address))}
	return b.Times
}

var bankOptions = expose.Options{Contracts: map[string]expose.Contract{
	"balance": expose.ReadOnly, "balances": expose.ReadOnly, "deposit": expose.Plain.Within(time.Minute),
}}

// site is a replica in a test.
type site struct {
	engine
	bank  *bank
	front *expose.Servant
	stop  func() error // returns why it has ended
}

type testbed struct {
	t              *testing.T
	log, snapshots *fakeLog
	marks          snapshotThresholds
	maxAge         time.Duration
	build          string         // that of the replicas that start from now on
	options        expose.Options // used by the replicas that start from now on
}

func newTestbed(t *testing.T) *testbed {
	return &testbed{t: t, build: "v1", options: bankOptions, log: newFakeLog(), snapshots: newFakeLog(), marks: snapshotThresholds{calls: 1 << 30, bytes: 1 << 30}}
}

func (w *testbed) start(b *bank) *site {
	w.t.Helper()
	return w.startAt(w.log, b)
}

func (w *testbed) startAt(log eventLog, b *bank) *site {
	w.t.Helper()
	return w.serve(b, func(s *state) engine { return newMember(s, w.config(log)) })
}

func (w *testbed) config(log eventLog) config {
	return config{build: w.build, log: log, snapshots: w.snapshots, marks: w.marks, maxAge: w.maxAge, logger: slog.New(slog.NewTextHandler(w.t.Output(), nil))}
}

func (w *testbed) serve(b *bank, run func(*state) engine) *site {
	w.t.Helper()
	servant, err := describe(b, nil, w.options)
	if err != nil {
		w.t.Fatal(err)
	}
	e := run(newState(b, mutatingMethods(servant), w.config(nil).logger))
	ctx, cancel := context.WithCancel(w.t.Context())
	wait := e.start(ctx)
	stop := sync.OnceValue(func() error { cancel(); return wait() })
	w.t.Cleanup(func() { stop() })
	if err := e.join(ctx); err != nil {
		w.t.Fatal(errors.Join(err, stop()))
	}
	return &site{e, b, front(servant, e), stop}
}

// leave retires a replica that has no calls.
func (s *site) leave(ctx context.Context) error { return s.retire(ctx, func() {}) }

// post makes a one-way call, and returns what its sender would not learn.
func (s *site) post(ctx context.Context, method string, args ...any) error {
	p := &pending{done: make(chan struct{}), oneway: true}
	p.method, p.serializer = method, python.Msgpack{}.ID()
	p.args, _ = python.Msgpack{}.AppendValue(nil, args)
	number, end := new(failover.Numbers).Next()
	p.end = end
	p.setNumber(number)
	_, err := s.change(ctx, p)
	return err
}

// call calls a method as a daemon does.
func (s *site) call(ctx context.Context, method string, args ...any) (any, error) {
	i := slices.IndexFunc(s.front.Methods, func(m expose.Method) bool { return m.Name == method })
	return s.front.Methods[i].Func(ctx, args)
}

// numbered makes a call that has that number.
func (s *site) numbered(ctx context.Context, n failover.Number, method string, args ...any) (any, error) {
	p := &pending{done: make(chan struct{})}
	p.method, p.serializer = method, python.Msgpack{}.ID()
	p.args, _ = python.Msgpack{}.AppendValue(nil, args)
	p.setNumber(n)
	o, err := s.change(ctx, p)
	if err != nil {
		return nil, err
	}
	return o.value(python.Msgpack{})
}

// accounts returns what the replica has when it has run the whole log.
func (s *site) accounts(t *testing.T) (accounts map[string]int, calls int) {
	t.Helper()
	_, err := s.read(t.Context(), "accounts", func() (any, error) {
		accounts, calls = maps.Clone(s.bank.Accounts), s.bank.Calls
		return nil, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return accounts, calls
}
