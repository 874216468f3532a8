package naming

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/namingtest"
)

// blockingStore tells that somebody waits for a change.  Only a change ends that wait, or the end of
// the test.
type blockingStore struct {
	*namingtest.Store
	t     *testing.T
	waits atomic.Bool
}

func (s *blockingStore) Next(_ context.Context, revision uint64) (*fsm.View, error) {
	s.waits.Store(true)
	return s.Store.Next(s.t.Context(), revision)
}

// countingResolver counts the answers that a proxy gets from a client.
type countingResolver struct {
	*Client
	polled, followed atomic.Int32
}

func (r *countingResolver) Group(ctx context.Context, name string) (failover.Group, error) {
	defer r.polled.Add(1)
	return r.Client.Group(ctx, name)
}

func (r *countingResolver) GroupAfter(ctx context.Context, name string, version uint64) (failover.Group, error) {
	g, err := r.Client.GroupAfter(ctx, name, version)
	if err == nil {
		r.followed.Add(1)
	}
	return g, err
}

// A proxy hears of a new member by the one question that waits at the name server.
func TestProxyFollowsGroup(t *testing.T) {
	t.Parallel()
	store := &blockingStore{Store: newFakeStore(), t: t}
	join := func(id string) {
		d := namingtest.Listen(t, core.DaemonOptions{})
		who := expose.Method{Name: "who", Func: func(context.Context, []any) (any, error) { return id, nil }}
		if _, err := d.Register("o", &expose.Servant{Methods: []expose.Method{who}}, expose.Options{}); err != nil {
			t.Fatal(err)
		}
		namingtest.Serve(t, d, make(chan struct{}))
		store.Do(t, fsm.Command{Kind: fsm.KindJoin, Name: "g", Member: fsm.Member{ID: id, URI: d.URI("o").String()}})
	}
	join("old")
	resolver := &countingResolver{Client: newClient(t, ClientOptions{}, startNode(t, store).address)}
	p := failover.New("g", resolver, failover.Options{Refresh: time.Hour})
	defer p.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	callUntil := func(what string, done func(who string) bool) {
		t.Helper()
		for who := ""; !done(who); {
			if err := p.Call(ctx, "who", &who); err != nil {
				t.Fatalf("until %s: %v", what, err)
			}
		}
	}
	callUntil("the proxy waits for a change", func(string) bool { return store.waits.Load() })
	join("new")
	callUntil("the new member answers", func(who string) bool { return who == "new" })
	if polled, followed := resolver.polled.Load(), resolver.followed.Load(); polled != 1 || followed != 1 {
		t.Errorf("got %d answers of Group and %d of GroupAfter, want one of each", polled, followed)
	}
}

// A proxy over the name goes on at another node when one dies.
func TestEventServerFailover(t *testing.T) {
	t.Parallel()
	store := newFakeStore()
	nodes := map[string]*node{}
	for _, id := range []string{"1", "2"} {
		n := startNode(t, store)
		servant := &expose.Servant{Class: "EventService", Methods: []expose.Method{
			{Name: "who", Func: func(context.Context, []any) (any, error) { return id, nil }},
		}}
		if _, err := n.Register(EventsID, servant, expose.Options{}); err != nil {
			t.Fatal(err)
		}
		store.Do(t, fsm.Command{Kind: fsm.KindPutNode, Node: fsm.Node{ID: id, PyroAddress: n.address}})
		nodes[id] = n
	}
	c := newClient(t, ClientOptions{}, nodes["1"].address, nodes["2"].address)
	for id, n := range nodes {
		want := n.URI(EventsID)
		if got, err := newClient(t, ClientOptions{}, n.address).Resolve(t.Context(), uri("PYRONAME:"+EventsID)); err != nil || got != want {
			t.Errorf("node %s: got %v, %v, want its own, %v", id, got, err, want)
		}
	}
	p := failover.New(EventsID, c, failover.Options{Contracts: map[string]expose.Contract{"who": expose.Idempotent}})
	defer p.Close()
	who := func() (id string) {
		t.Helper()
		if err := p.Call(t.Context(), "who", &id); err != nil {
			t.Fatal(err)
		}
		return id
	}
	seen := map[string]bool{}
	for range 100 { // to miss one of two has a chance of 2^-99
		seen[who()] = true
	}
	if len(seen) != 2 {
		t.Errorf("got answers of %v, want both nodes'", seen)
	}
	nodes["1"].kill()
	for range 20 {
		if got := who(); got != "2" {
			t.Fatalf("after node 1 died: got an answer of %q", got)
		}
	}
	if e, err := c.Lookup(t.Context(), EventsID); err != nil || e.URI != nodes["2"].URI(EventsID) {
		t.Errorf("lookup: got %v, %v, want that of node 2", e.URI, err)
	}
}
