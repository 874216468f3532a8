package naming

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/namingtest"
	"github.com/pyro-cluster/pyro-cluster/naming/nameserver"
)

func TestClient(t *testing.T) {
	t.Parallel()
	for _, serializer := range serializers {
		t.Run(serializer, func(t *testing.T) {
			t.Parallel()
			store := newFakeStore()
			c := newClient(t, ClientOptions{Proxy: core.ProxyOptions{Serializer: serializer}}, startNode(t, store).address)
			ctx := t.Context()
			ok := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			ok(c.Ping(ctx))
			ok(c.Register(ctx, "a", uri(uriA), RegisterOptions{Safe: true, Tags: []string{"y", "x", "y"}}))
			ok(c.Register(ctx, "b", uri(uriB), RegisterOptions{}))
			if err := c.Register(ctx, "a", uri(uriB), RegisterOptions{Safe: true}); !errors.Is(err, ErrAlreadyRegistered) || !errors.Is(err, python.NamingError) {
				t.Errorf("register again: got %v, want ErrAlreadyRegistered", err)
			}
			n, err := c.Count(ctx)
			if ok(err); n != 3 {
				t.Errorf("count: got %d, want 3", n)
			}
			e, err := c.Lookup(ctx, "a")
			if want := (Entry{Name: "a", URI: uri(uriA), Tags: []string{"x", "y"}, Revision: 2}); err != nil || !reflect.DeepEqual(e, want) {
				t.Errorf("lookup: got %+v, %v, want %+v", e, err, want)
			}
			_, err = c.Lookup(ctx, "none")
			if !errors.Is(err, ErrUnknownName) || !errors.Is(err, python.NamingError) || err.Error() != "NamingError: unknown name: none" {
				t.Errorf("lookup of nothing: got %v, want ErrUnknownName", err)
			}
			queries := []struct {
				q    Query
				want []string
			}{
				{Query{}, []string{ObjectID, "a", "b"}},
				{Query{Prefix: "a"}, []string{"a"}},
				{Query{Regex: "[ab]"}, []string{"a", "b"}},
				{Query{All: []string{"x", "y"}}, []string{"a"}},
				{Query{Any: []string{"y", "z"}}, []string{"a"}},
			}
			for _, tt := range queries {
				if got := names(t, c, tt.q); !slices.Equal(got, tt.want) {
					t.Errorf("list %+v: got %v, want %v", tt.q, got, tt.want)
				}
			}
			ok(c.SetTags(ctx, "b", []string{"z"}))
			if err := c.SetTags(ctx, "none", nil); !errors.Is(err, ErrUnknownName) {
				t.Errorf("tags of nothing: got %v, want ErrUnknownName", err)
			}
			if got := names(t, c, Query{All: []string{"z"}}); !slices.Equal(got, []string{"b"}) {
				t.Errorf("list of tag z: got %v, want b", got)
			}
			removed, err := c.Remove(ctx, "a")
			if ok(err); !removed {
				t.Error("remove: got false")
			}
			if removed, err = c.Remove(ctx, "a"); err != nil || removed {
				t.Errorf("remove again: got %v, %v, want false", removed, err)
			}
			ok(c.Register(ctx, "b2", uri(uriB), RegisterOptions{}))
			if n, err := c.RemoveAll(ctx, Query{Regex: "b."}); err != nil || n != 1 {
				t.Errorf("remove by regex: got %d, %v, want 1", n, err)
			}
			if n, err := c.RemoveAll(ctx, Query{Prefix: "b"}); err != nil || n != 1 {
				t.Errorf("remove by prefix: got %d, %v, want 1", n, err)
			}
			testRegisterAll(t, c, store)
			testClientGroup(t, c, store)
			if got := store.Last(t).Actor; got == "" || got == "@" {
				t.Errorf("actor of the last command: got %q, want an address", got)
			}
		})
	}
}

func testRegisterAll(t *testing.T, c *Client, store *namingtest.Store) {
	t.Helper()
	ctx := t.Context()
	entries := make([]Entry, 2500)
	for i := range entries {
		entries[i] = Entry{Name: fmt.Sprintf("all.%04d", i), URI: uri(uriA), Tags: []string{"x"}}
	}
	entries[7].Tags = []string{"y", "x", "y"}
	revision := store.State.View().Revision()
	if err := c.RegisterAll(ctx, entries, true); err != nil {
		t.Fatal(err)
	}
	if n := store.State.View().Revision() - revision; n != 3 {
		t.Errorf("2,500 names took %d commands, want 3", n)
	}
	got, err := c.List(ctx, Query{Prefix: "all."})
	if err != nil {
		t.Fatal(err)
	}
	entries[7].Tags = []string{"x", "y"}
	if got := slices.Collect(values(got)); !reflect.DeepEqual(got, entries) {
		t.Errorf("got %d entries, want the %d that were registered: %+v", len(got), len(entries), got[:min(8, len(got))])
	}
	more := []Entry{{Name: "all.new", URI: uri(uriA)}, entries[1], {Name: "all.never", URI: uri(uriA)}}
	if err := c.RegisterAll(ctx, more, true); !errors.Is(err, ErrAlreadyRegistered) {
		t.Errorf("an existing name: got %v, want ErrAlreadyRegistered", err)
	}
	if got := names(t, c, Query{Prefix: "all.n"}); !slices.Equal(got, []string{"all.new"}) {
		t.Errorf("after a refusal: got %q, want all.new alone", got)
	}
	if err := c.RegisterAll(ctx, []Entry{{Name: ObjectID, URI: uri(uriA)}}, false); !errors.Is(err, ErrAlreadyRegistered) {
		t.Errorf("the name server's own name: got %v, want ErrAlreadyRegistered", err)
	}
	if _, err := c.RemoveAll(ctx, Query{Prefix: "all."}); err != nil {
		t.Fatal(err)
	}
}

func values(entries iter.Seq2[string, Entry]) iter.Seq[Entry] {
	return func(yield func(Entry) bool) {
		for _, e := range entries {
			if !yield(e) {
				return
			}
		}
	}
}

func testClientGroup(t *testing.T, c *Client, store *namingtest.Store) {
	t.Helper()
	ctx := t.Context()
	for i := range 3 {
		uri := python.URI{Protocol: "PYRO", Object: "o", Host: "h", Port: i + 1}
		id, err := c.Join(ctx, "g", uri, JoinOptions{Member: fmt.Sprint("m", i), Zone: "z", Weight: i})
		if want := fmt.Sprint("m", i); err != nil || id != want {
			t.Fatalf("join: got %q, %v, want %q", id, err, want)
		}
	}
	if _, err := c.Join(ctx, "g", uri("PYRONAME:other"), JoinOptions{Member: "indirect"}); err != nil {
		t.Fatal(err)
	}
	store.Suspect(t, "g", "m1")
	g, err := c.Group(ctx, "g")
	want := failover.Group{Name: "g", Version: store.State.View().Revision(), Members: []failover.Member{
		{ID: "m0", URI: uri("PYRO:o@h:1"), Zone: "z", Weight: 1, Alive: true},
		{ID: "m1", URI: uri("PYRO:o@h:2"), Zone: "z", Weight: 1},
		{ID: "m2", URI: uri("PYRO:o@h:3"), Zone: "z", Weight: 2, Alive: true},
	}}
	if err != nil || !reflect.DeepEqual(g, want) {
		t.Errorf("group: got %+v, %v, want %+v", g, err, want)
	}
	if left, err := c.Leave(ctx, "g", "PYRO:o@h:1"); err != nil || !left {
		t.Errorf("leave: got %v, %v, want true", left, err)
	}
	if left, err := c.Leave(ctx, "g", "m0"); err != nil || left {
		t.Errorf("leave again: got %v, %v, want false", left, err)
	}
	if _, err := c.Group(ctx, "none"); !errors.Is(err, ErrUnknownName) {
		t.Errorf("group none: got %v, want ErrUnknownName", err)
	}
}

func names(t *testing.T, c *Client, q Query) []string {
	t.Helper()
	list, err := c.List(t.Context(), q)
	if err != nil {
		t.Fatalf("list %+v: %v", q, err)
	}
	return slices.Sorted(maps.Keys(maps.Collect(list)))
}

func TestClientMisuse(t *testing.T) {
	t.Parallel()
	c := newClient(t, ClientOptions{}, "localhost:1")
	if _, err := c.List(t.Context(), Query{Prefix: "a", Regex: "b"}); !errors.Is(err, python.ValueError) {
		t.Errorf("two filters: got %v, want ValueError", err)
	}
	for _, q := range []Query{{}, {All: []string{"x"}}, {Prefix: "a", Regex: "b"}} {
		if _, err := c.RemoveAll(t.Context(), q); !errors.Is(err, python.ValueError) {
			t.Errorf("remove %+v: got %v, want ValueError", q, err)
		}
	}
	if removed, err := c.Remove(t.Context(), ""); err != nil || removed {
		t.Errorf("remove of nothing: got %v, %v, want false", removed, err)
	}
	c.Close()
	if err := c.Ping(t.Context()); !errors.Is(err, core.ErrClosed) {
		t.Errorf("after Close: got %v, want ErrClosed", err)
	}
}

func TestNodeAddress(t *testing.T) {
	t.Parallel()
	tests := []struct{ node, want string }{
		{"h", "PYRO:Pyro.NameServer@h:9090"},
		{" h:1 ", "PYRO:Pyro.NameServer@h:1"},
		{"10.0.0.1", "PYRO:Pyro.NameServer@10.0.0.1:9090"},
		{"[::1]", "PYRO:Pyro.NameServer@[::1]:9090"},
		{"[::1]:7", "PYRO:Pyro.NameServer@[::1]:7"},
		{"::1", "PYRO:Pyro.NameServer@[::1]:9090"},
		{"./u:/tmp/x", "PYRO:Pyro.NameServer@./u:/tmp/x"},
		{"PYRO:Pyro.NameServer@h:7", "PYRO:Pyro.NameServer@h:7"},
		{"PYRO:other@h:7", ""}, {"http://h:9090", ""}, {"h:1;h:2", ""}, {"h:1 h:2", ""},
		{"", ""}, {"h:x", ""}, {"h:0", ""}, {"h:70000", ""}, {"[::1", ""}, {"[[::1]]", ""}, {"h:1:2", ""}, {"./u:", ""},
	}
	for _, tt := range tests {
		uri, err := nodeURI(tt.node)
		if tt.want == "" {
			if err == nil {
				t.Errorf("%q: got %v, want an error", tt.node, uri)
			}
		} else if err != nil || uri.String() != tt.want {
			t.Errorf("%q: got %v, %v, want %s", tt.node, uri, err, tt.want)
		}
	}
	if _, err := NewClient(nil, ClientOptions{}); err == nil {
		t.Error("no nodes: got no error")
	}
}

// One of two nodes dies under load; no call fails and nothing is lost or done twice.
func TestNodeDies(t *testing.T) {
	t.Parallel()
	store := newFakeStore()
	first, second := startNode(t, store), startNode(t, store)
	c := newClient(t, ClientOptions{}, first.address, second.address)
	const workers, rounds = 8, 100
	var done atomic.Int32
	var work sync.WaitGroup
	for w := range workers {
		work.Go(func() {
			for i := range rounds {
				name := fmt.Sprintf("%d-%d", w, i)
				if err := c.Register(t.Context(), name, uri(uriA), RegisterOptions{Safe: true}); err != nil {
					t.Errorf("register %s: %v", name, err)
				}
				if _, err := c.Lookup(t.Context(), name); err != nil {
					t.Errorf("lookup %s: %v", name, err)
				}
				if done.Add(1) == workers*rounds/2 {
					first.kill()
				}
			}
		})
	}
	work.Wait()
	if n, err := c.Count(t.Context()); err != nil || n != workers*rounds+1 {
		t.Errorf("count: got %d, %v, want %d", n, err, workers*rounds+1)
	}
	if got := store.State.View().Revision() - 1; got != workers*rounds {
		t.Errorf("commands that ran: got %d, want %d", got, workers*rounds)
	}
}

// downStore is a node that lost its leader.
type downStore struct{ nameserver.Store }

func (downStore) View(context.Context) (*fsm.View, error) { return nil, namingtest.ErrDown }

func (downStore) Apply(context.Context, fsm.Command) (fsm.Result, error) {
	return fsm.Result{}, namingtest.ErrDown
}

// A node that answers but cannot decide must not be believed.
func TestNodeWithoutLeader(t *testing.T) {
	t.Parallel()
	c := newClient(t, ClientOptions{}, startNode(t, downStore{}).address, startNode(t, newFakeStore()).address)
	for i := range 20 {
		if err := c.Register(t.Context(), fmt.Sprint(i), uri(uriA), RegisterOptions{}); err != nil {
			t.Fatalf("register: %v", err)
		}
		if _, err := c.Lookup(t.Context(), fmt.Sprint(i)); err != nil {
			t.Fatalf("lookup: %v", err)
		}
	}
}

func TestNoNodeAnswers(t *testing.T) {
	t.Parallel()
	c := newClient(t, ClientOptions{Timeout: 50 * time.Millisecond}, startNode(t, downStore{}).address, testport.Address(t))
	err := c.Ping(t.Context())
	if e, ok := errors.AsType[*failover.CallError](err); !ok || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v (%v), want a CallError for the deadline", err, e)
	}
	if errors.Is(err, python.NamingError) {
		t.Errorf("got a NamingError: %v", err)
	}
}

// The reply to a write is lost; the write is sent again and happens once.
func TestLostReply(t *testing.T) {
	t.Parallel()
	store := newFakeStore()
	cut := startLossyProxy(t, startNode(t, store).address)
	c := newClient(t, ClientOptions{}, cut.address)
	writes := []struct {
		name string
		run  func() error
	}{
		{"register", func() error { return c.Register(t.Context(), "a", uri(uriA), RegisterOptions{Safe: true}) }},
		{"join", func() error {
			_, err := c.Join(t.Context(), "g", uri(uriA), JoinOptions{Member: "m"})
			return err
		}},
		{"leave", func() error { return wasThere(c.Leave(t.Context(), "g", uriA)) }},
		{"set tags", func() error { return c.SetTags(t.Context(), "a", []string{"x"}) }},
		{"remove", func() error { return wasThere(c.Remove(t.Context(), "a")) }},
	}
	for i, w := range writes {
		cut.lose.Store(2)
		if err := w.run(); err != nil {
			t.Errorf("%s: %v", w.name, err)
		}
		if got := store.State.View().Revision() - 1; got != uint64(i+1) {
			t.Errorf("%s: got %d commands that ran, want %d", w.name, got, i+1)
		}
	}
	if want := 2 * int32(len(writes)); cut.lost.Load() != want {
		t.Errorf("got %d lost replies, want %d", cut.lost.Load(), want)
	}

	// Without numbers the same register finds its own traces.
	plain := failover.New(ObjectID, failover.Static(uri("PYRO:"+ObjectID+"@"+cut.address)), failover.Options{Contracts: nameContracts})
	defer plain.Close()
	if err := plain.Call(t.Context(), "ping", nil); err != nil {
		t.Fatal(err)
	}
	cut.lose.Store(1)
	namingtest.CheckException(t, plain.Call(t.Context(), "register", nil, "b", uriA, true), python.NamingError, "name already registered: b")
}

func wasThere(there bool, err error) error {
	if err == nil && !there {
		err = errors.New("got false, want true")
	}
	return err
}

func TestLookupDelay(t *testing.T) {
	t.Parallel()
	unknown := withSentinel(unknownName("a"))
	tests := []struct {
		name  string
		delay time.Duration
		known time.Duration // when the name appears
		want  error
		calls int
		took  time.Duration
	}{
		{"no delay", 0, time.Hour, unknown, 1, 0},
		{"there at once", 5 * time.Second, 0, nil, 1, 0},
		{"appears", 5 * time.Second, 1500 * time.Millisecond, nil, 3, 2 * time.Second},
		{"never", 5 * time.Second, time.Hour, unknown, 6, 5 * time.Second},
		{"a short delay is asked for every 200 ms", 500 * time.Millisecond, time.Hour, unknown, 4, 500 * time.Millisecond},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := &Client{opts: ClientOptions{LookupDelay: tt.delay}}
				start, calls := time.Now(), 0
				err := c.withLookupDelay(t.Context(), func() error {
					calls++
					if time.Since(start) < tt.known {
						return unknown
					}
					return nil
				})
				if err != tt.want || calls != tt.calls || time.Since(start) != tt.took {
					t.Errorf("got %v after %d calls and %v, want %v, %d, %v", err, calls, time.Since(start), tt.want, tt.calls, tt.took)
				}
			})
		})
	}
}

func TestLookupDelayEndsWithContext(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		c, start := &Client{opts: ClientOptions{LookupDelay: time.Hour}}, time.Now()
		err := c.withLookupDelay(ctx, func() error { return withSentinel(unknownName("a")) })
		if !errors.Is(err, ErrUnknownName) || time.Since(start) != time.Second {
			t.Errorf("got %v after %v, want ErrUnknownName after 1s", err, time.Since(start))
		}
	})
}

func TestResolve(t *testing.T) {
	t.Parallel()
	here, there := newFakeStore(), newFakeStore()
	node, other := startNode(t, here), startNode(t, there)
	c := newClient(t, ClientOptions{Timeout: 5 * time.Second}, node.address)
	register := func(s *namingtest.Store, name, uri string, tags ...string) {
		s.Do(t, fsm.Command{Kind: fsm.KindRegister, Name: name, URI: uri, Tags: tags})
	}
	register(here, "a", uriA, "x", "y")
	register(there, "a", uriB, "x")
	here.Do(t, fsm.Command{Kind: fsm.KindJoin, Name: "g", Member: fsm.Member{ID: "1", URI: "PYRO:o@h:1"}})
	here.Do(t, fsm.Command{Kind: fsm.KindJoin, Name: "g", Member: fsm.Member{ID: "2", URI: "PYRO:o@h:2"}})
	here.Suspect(t, "g", "1")
	// A URI that names one of the nodes is for all of them: here that one is dead.
	dead := testport.Address(t)
	both := newClient(t, ClientOptions{Timeout: 5 * time.Second}, dead, node.address)
	if got, err := both.Resolve(t.Context(), uri("PYRONAME:a@"+dead)); err != nil || got.String() != uriA {
		t.Errorf("at a dead node: got %v, %v, want %s", got, err, uriA)
	}
	tests := []struct{ uri, want string }{
		{"PYRO:direct@h:1", "PYRO:direct@h:1"},
		{"PYRONAME:a", uriA},
		{"PYRONAME:a@" + node.address, uriA},
		{"PYRONAME:a@" + other.address, uriB},
		{"PYRONAME:g", "PYRO:o@h:2"},
		{"PYROMETA:x,y", uriA},
		{"PYROMETA:x@" + other.address, uriB},
		{"PYRONAME:none", ""},
		{"PYROMETA:x,none", ""},
		{"PYRONAME:g@" + other.address, ""},
	}
	for _, tt := range tests {
		got, err := c.Resolve(t.Context(), uri(tt.uri))
		if tt.want == "" {
			if !errors.Is(err, ErrUnknownName) {
				t.Errorf("%s: got %v, %v, want ErrUnknownName", tt.uri, got, err)
			}
		} else if err != nil || got.String() != tt.want {
			t.Errorf("%s: got %v, %v, want %s", tt.uri, got, err, tt.want)
		}
	}
	if _, err := c.Resolve(t.Context(), python.URI{Protocol: "PYROLOC", Object: "x"}); !errors.Is(err, python.PyroError) {
		t.Errorf("PYROLOC: got %v, want PyroError", err)
	}
}

// stockServant is what of a stock name server a group proxy needs.
func stockServant(entries map[string]python.URI) *expose.Servant {
	return &expose.Servant{Class: "NameServer", Methods: []expose.Method{
		{Name: "ping", Func: func(context.Context, []any) (any, error) { return nil, nil }},
		{
			Name: "lookup", Params: []expose.Param{{Name: "name"}, {Name: "return_metadata", Optional: true}},
			Func: func(_ context.Context, args []any) (any, error) {
				uri, ok := entries[args[0].(string)]
				if !ok {
					return nil, unknownName(args[0].(string))
				}
				return python.Tuple{uri, python.Set{}}, nil
			},
		},
		{
			Name: "register", Params: []expose.Param{{Name: "name"}, {Name: "uri"}, {Name: "safe"}, {Name: "metadata"}},
			Func: func(_ context.Context, args []any) (any, error) {
				name := args[0].(string)
				if _, ok := entries[name]; ok && args[2] == true {
					return nil, alreadyRegistered(name)
				}
				var err error
				entries[name], err = python.ParseURI(args[1].(string))
				return nil, err
			},
		},
	}}
}

func startStock(t *testing.T, entries map[string]python.URI) string {
	t.Helper()
	d := namingtest.Listen(t, core.DaemonOptions{})
	if _, err := d.Register(ObjectID, stockServant(entries), expose.Options{}); err != nil {
		t.Fatal(err)
	}
	namingtest.Serve(t, d, make(chan struct{}))
	return d.Addr().String()
}

func TestGroupOfStockNameServer(t *testing.T) {
	t.Parallel()
	c := newClient(t, ClientOptions{}, startStock(t, map[string]python.URI{"a": uri(uriA)}))
	g, err := c.Group(t.Context(), "a")
	want := failover.Group{Name: "a", Members: []failover.Member{{ID: uriA, URI: uri(uriA), Alive: true}}}
	if err != nil || !reflect.DeepEqual(g, want) {
		t.Errorf("got %+v, %v, want %+v", g, err, want)
	}
	if _, err := c.Group(t.Context(), "none"); !errors.Is(err, ErrUnknownName) {
		t.Errorf("got %v, want ErrUnknownName", err)
	}
}

func TestRegisterAllAtStockNameServer(t *testing.T) {
	t.Parallel()
	entries := map[string]python.URI{"taken": uri(uriB)}
	c := newClient(t, ClientOptions{}, startStock(t, entries))
	err := c.RegisterAll(t.Context(), []Entry{{Name: "a", URI: uri(uriA)}, {Name: "taken", URI: uri(uriA)}, {Name: "never", URI: uri(uriA)}}, true)
	if want := map[string]python.URI{"a": uri(uriA), "taken": uri(uriB)}; !errors.Is(err, ErrAlreadyRegistered) || !reflect.DeepEqual(entries, want) {
		t.Errorf("got %v, %v, want %v and ErrAlreadyRegistered", entries, err, want)
	}
}

func TestAnnotationRoundTrip(t *testing.T) {
	t.Parallel()
	store := newFakeStore()
	c := newClient(t, ClientOptions{}, startNode(t, store).address)
	id := ""
	for want := uint64(1); want <= 3; want++ {
		if err := c.Register(t.Context(), "a", uri(uriA), RegisterOptions{}); err != nil {
			t.Fatal(err)
		}
		got := store.Last(t)
		id = cmp.Or(id, got.Session)
		if id == "" || got.Session != id || got.Sequence != want || got.Floor != want {
			t.Errorf("got session %x, sequence %d, floor %d, want %x, %d, %d", got.Session, got.Sequence, got.Floor, id, want, want)
		}
	}
}

// TestPrimary: one member works, for Go clients and for lookups of stock ones, until it dies.
func TestPrimary(t *testing.T) {
	t.Parallel()
	store := newFakeStore()
	c := newClient(t, ClientOptions{}, startNode(t, store).address)
	join := func(member string, port int, opts JoinOptions) {
		t.Helper()
		opts.Member = member
		if _, err := c.Join(t.Context(), "bank", python.URI{Protocol: "PYRO", Object: "o", Host: "h", Port: port}, opts); err != nil {
			t.Fatal(err)
		}
	}
	works := func(want int) {
		t.Helper()
		for range 10 { // a lookup of other groups draws lots
			if e, err := c.Lookup(t.Context(), "bank"); err != nil || e.URI.Port != want {
				t.Fatalf("lookup: got %v, %v, want the member at port %d", e.URI, err, want)
			}
		}
		g, err := c.Group(t.Context(), "bank")
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range g.Members {
			if m.Standby == (m.URI.Port == want) {
				t.Errorf("member %s stands by: %v, want port %d to work", m.ID, m.Standby, want)
			}
		}
	}
	join("z", 1, JoinOptions{Primary: true})
	join("a", 2, JoinOptions{})
	works(1)
	store.Suspect(t, "bank", "z")
	works(2)
	join("z", 3, JoinOptions{Primary: true}) // it is back, without what its successor did meanwhile
	works(2)
	if _, err := c.Leave(t.Context(), "bank", "a"); err != nil {
		t.Fatal(err)
	}
	works(3)
}

func TestChangesGoToLeader(t *testing.T) {
	t.Parallel()
	var leader atomic.Pointer[node]
	stores := []*namingtest.Store{newFakeStore(), newFakeStore(), newFakeStore()}
	var nodes []*node
	var addresses []string
	for i, s := range stores {
		nodes = append(nodes, startFollower(t, s, func() string {
			if leader.Load() == nodes[i] {
				return ""
			}
			return leader.Load().address
		}))
		addresses = append(addresses, nodes[i].address)
	}
	leader.Store(nodes[0])
	c := newClient(t, ClientOptions{}, addresses...)
	// counts returns how many changes each node has got since the last call.
	before := make([]int, len(stores))
	counts := func() (n []int) {
		for i, s := range stores {
			total := len(s.Commands())
			n, before[i] = append(n, total-before[i]), total
		}
		return n
	}
	stalled := false // on a busy machine; the client then rightly avoids the leader for a while
	for _, leads := range []int{0, 2, 1} {
		leader.Store(nodes[leads])
		for giveUp := time.Now().Add(time.Minute); ; {
			for i := range 20 {
				start := time.Now()
				if err := c.Register(t.Context(), fmt.Sprint(i), uri(uriA), RegisterOptions{}); err != nil {
					t.Fatal(err)
				}
				stalled = stalled || time.Since(start) >= leaderTimeout
			}
			n := counts()
			if n[leads] >= 19 {
				break
			}
			if !stalled || time.Now().After(giveUp) {
				t.Fatalf("node %d leads: the nodes got %v of 20 changes, want the leader to get all but the first", leads, n)
			}
		}
	}
	leader.Load().kill()
	if err := c.Register(t.Context(), "later", uri(uriA), RegisterOptions{}); err != nil {
		t.Errorf("register without the leader: %v", err)
	}
}

// unknownName and alreadyRegistered return the exceptions of a stock name server.
func unknownName(name string) error { return python.NamingError.New("unknown name: %s", name) }

func alreadyRegistered(name string) error {
	return python.NamingError.New("name already registered: %s", name)
}
