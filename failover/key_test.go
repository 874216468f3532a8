package failover

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
)

// owners returns which member each of n keys belongs to, as p sees it.
func owners(p *Proxy, n int) []string {
	names := make([]string, n)
	for i := range names {
		names[i] = p.pick(p.view.Load(), nil, p.now(), keyOf(fmt.Sprint("key", i)), "work").uri.Host
	}
	return names
}

// renew makes the proxy see the group as it is now.
func renew(t *testing.T, p *Proxy) {
	t.Helper()
	f := p.startFetch()
	if <-f.done; f.err != nil {
		t.Fatal(f.err)
	}
}

// All calls of a key go to its member, whatever kind they are of and whoever makes them.
func TestCallsByKey(t *testing.T) {
	t.Parallel()
	g := newFakeGroup("a", "b", "c", "d")
	g.group.Members[0].Zone, g.group.Members[1].Zone = "x", "y"
	ctx := t.Context()
	for i := range 20 {
		key := fmt.Sprint("key", i)
		g.set(func(g *fakeGroup) { g.log = nil })
		for _, opts := range []Options{{}, {Zone: "x"}, {Zone: "y"}} {
			k := g.proxy(t, opts).ByKey(key)
			v := core.NewInvocation("get")
			var results []any
			for result, err := range k.Batch().Call("get").Call("get").Do(ctx) {
				results = append(results, result, err)
			}
			for what, err := range map[string]error{
				"Call": k.Call(ctx, "get", nil), "CallOneway": k.CallOneway(ctx, "note"), "Invoke": k.Invoke(ctx, v),
				"Attr": k.Attr(ctx, "x", nil), "SetAttr": k.SetAttr(ctx, "x", 1), "Close": k.Close(),
			} {
				if err != nil {
					t.Errorf("%s: %v", what, err)
				}
			}
			v.Free()
			if len(results) != 4 || results[1] != nil || results[3] != nil {
				t.Errorf("Batch: got %v", results)
			}
		}
		if called := g.called(); len(called) != 3*6 || len(slices.Compact(called)) != 1 {
			t.Errorf("calls of %s: got members %v, want 18 times the same", key, called)
		}
	}
}

func TestKeysAreSpreadByWeight(t *testing.T) {
	t.Parallel()
	g := newFakeGroup("a", "b", "c")
	for i := range g.group.Members {
		g.group.Members[i].Weight = i + 1
	}
	p := g.proxy(t, Options{})
	<-waitView(p)
	const keys = 30000
	got := make(map[string]float64)
	for _, name := range owners(p, keys) {
		got[name] += 1. / keys
	}
	for name, want := range map[string]float64{"a": 1. / 6, "b": 2. / 6, "c": 3. / 6} {
		if math.Abs(got[name]-want) > 0.01 {
			t.Errorf("share of %s: got %.3f, want %.3f", name, got[name], want)
		}
	}
}

// The keys that a member has are all that moves when it joins, leaves, or changes its weight.
func TestKeysThatMove(t *testing.T) {
	t.Parallel()
	g := newFakeGroup("a", "b", "c")
	p := g.proxy(t, Options{})
	<-waitView(p)
	const keys = 20000
	last := owners(p, keys)
	for _, step := range []struct {
		name   string
		change func()
		moved  float64 // part of all keys, between d and the others
	}{
		{"join", func() { g.add("d") }, 1. / 4},
		{"twice the weight", func() {
			g.set(func(g *fakeGroup) {
				g.group.Members = slices.Clone(g.group.Members)
				g.group.Members[3].Weight = 2
				g.group.Version++
			})
		}, 2./5 - 1./4},
		{"restart with the same id elsewhere", func() {
			moved := g.add("d2").uri
			g.remove("d2")
			g.set(func(g *fakeGroup) {
				g.group.Members = slices.Clone(g.group.Members)
				g.group.Members[3].URI = moved
				g.group.Version++
			})
		}, 0},
		{"leave", func() { g.remove("d") }, 2. / 5},
	} {
		step.change()
		renew(t, p)
		now, moved := owners(p, keys), 0.0
		for i := range now {
			now[i] = now[i][:1] // d2 is d
			if now[i] == last[i] {
				continue
			}
			moved += 1. / keys
			if now[i] != "d" && last[i] != "d" {
				t.Fatalf("%s: key%d went from %s to %s, want only those of d to move", step.name, i, last[i], now[i])
			}
		}
		if math.Abs(moved-step.moved) > 0.01 {
			t.Errorf("%s: got %.3f of the keys moved, want %.3f", step.name, moved, step.moved)
		}
		last = now
	}
}

// Clients of all versions have to agree on these.
func TestKeysBelongToTheSameForever(t *testing.T) {
	t.Parallel()
	g := newFakeGroup("a", "b", "c")
	g.group.Members[2].Weight = 2
	g.group.Members[0].ID = "" // its URI counts
	p := g.proxy(t, Options{})
	<-waitView(p)
	if got, want := strings.Join(owners(p, 32), ""), "bccbbccccbcbcccbcbccaabcbccbcbac"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// When the member of a key dies, all clients go to the same other one, and back when it is back.
func TestKeyOfDeadMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newFakeGroup("a", "b", "c", "d")
		clients := []*Proxy{g.proxy(t, Options{}), g.proxy(t, Options{Zone: "x"}), g.proxy(t, Options{})}
		who := func(key string) string {
			t.Helper()
			var names []string
			for _, p := range clients {
				for range 3 {
					var name string
					if err := p.ByKey(key).Call(t.Context(), "plain", &name); err != nil {
						t.Fatal(err)
					}
					names = append(names, name)
				}
			}
			if len(slices.Compact(names)) != 1 {
				t.Errorf("calls of %s: got members %v, want the same", key, names)
			}
			return names[0]
		}
		others := make(map[string]bool)
		for i := range 20 {
			key := fmt.Sprint("key", i)
			first := who(key)
			g.replica(first).set(refuse)
			second := who(key)
			if second == first {
				t.Errorf("%s stays with %s, which is dead", key, first)
			}
			others[first+second] = true
			g.replica(first).set(answer)
			time.Sleep(2 * ejectMax)
			for _, p := range clients { // which has the member probed, while this call may still go elsewhere
				if err := p.ByKey(key).Call(t.Context(), "plain", nil); err != nil {
					t.Fatal(err)
				}
			}
			synctest.Wait()
			if back := who(key); back != first {
				t.Errorf("%s: got %s, want %s, which is back", key, back, first)
			}
		}
		if len(others) < 6 {
			t.Errorf("members and who replaces them: got %v, want the keys of one spread over the others", others)
		}
	})
}

// Impatient callers of a slow method do not lose the member that has their state, as long as it
// answers PINGs; if it hangs they do.
func TestKeyOfSilentMember(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name   string
		behave func(context.Context, string) error
		stays  bool
	}{{"slow", takes(time.Second), true}, {"hangs", hang, false}} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				g := newFakeGroup("a", "b", "c")
				k := g.proxy(t, Options{}).ByKey("irmen")
				if err := k.Call(t.Context(), "plain", nil); err != nil {
					t.Fatal(err)
				}
				g.replica(g.called()[0]).set(tt.behave)
				for range 20 {
					ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
					k.Call(ctx, "plain", nil)
					cancel()
				}
				if stays := len(slices.Compact(g.called())) == 1; stays != tt.stays {
					t.Errorf("calls went to %v; stays: got %v, want %v", g.called(), stays, tt.stays)
				}
			})
		})
	}
}

func TestCallsByKeyDoNotAllocate(t *testing.T) {
	p := instantProxy(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	p.Call(ctx, "plain", nil)
	if got := testing.AllocsPerRun(1000, func() { p.ByKey("irmen").Call(ctx, "plain", nil) }); got >= 1 {
		t.Errorf("allocations per call: got %v, want 0", got)
	}
}

// TestKeyLoad has a key in great demand, whose member shares it with others only if there is a
// bound.
func TestKeyLoad(t *testing.T) {
	t.Parallel()
	for _, load := range []float64{0, 1.25} {
		synctest.Test(t, func(t *testing.T) {
			g := newFakeGroup("a", "b", "c", "d")
			p := g.proxy(t, Options{KeyLoad: load})
			for _, r := range g.replicas {
				r.set(takes(time.Second))
			}
			var calls sync.WaitGroup
			for range 80 {
				calls.Go(func() {
					if err := p.ByKey("hot").Call(t.Context(), "m", nil); err != nil {
						t.Error(err)
					}
				})
			}
			calls.Wait()
			most := 0
			for _, r := range g.replicas {
				most = max(most, r.ran)
			}
			if want := map[float64]int{0: 80, 1.25: 25}[load]; most > want+1 || most < want-5 {
				t.Errorf("KeyLoad %v: a member had %d of 80 calls at once, want %d", load, most, want)
			}
			g.set(func(g *fakeGroup) { g.log = nil })
			for range 10 {
				if err := p.ByKey("hot").Call(t.Context(), "m", nil); err != nil {
					t.Error(err)
				}
			}
			if names := slices.Compact(g.called()); len(names) != 1 {
				t.Errorf("KeyLoad %v: calls one after the other went to %q", load, names)
			}
		})
	}
}

func TestKeyOfBusyMember(t *testing.T) {
	t.Parallel()
	overloaded, handedBack := errcode.Overloaded.New("the queue is full"), builtinTimeout.New("all calls are stuck")
	overloaded.NotExecuted, handedBack.NotExecuted = true, true
	for name, behave := range map[string]func(context.Context, string) error{
		"overloaded": raise(overloaded), "hands calls back": raise(handedBack), "times out": takes(time.Hour),
	} {
		for _, keyLoad := range []float64{0, 1.25} {
			synctest.Test(t, func(t *testing.T) {
				g := newFakeGroup("a", "b", "c")
				k := g.proxy(t, Options{KeyLoad: keyLoad}).ByKey("irmen")
				k.Call(t.Context(), "plain", nil)
				home := g.replica(g.called()[0])
				home.set(behave)
				for range 3 {
					k.Call(t.Context(), "plain", nil)
				}
				if stays := len(slices.Compact(g.called())) == 1; stays != (keyLoad == 0) {
					t.Errorf("%s, KeyLoad %v: calls went to %v", name, keyLoad, slices.Compact(g.called()))
				}
				home.set(refuse)
				if err := k.Call(t.Context(), "plain", nil); err != nil {
					t.Errorf("%s: the key stays with a dead member: %v", name, err)
				}
			})
		}
	}
}

func TestAttemptTimeoutMovesKeyOutOfQueue(t *testing.T) {
	t.Parallel()
	g := newFakeGroup("a", "b")
	k := g.proxy(t, Options{AttemptTimeout: time.Minute, Contracts: readOnlyPredict}).ByKey("irmen")
	k.Call(t.Context(), "predict", nil)
	overloaded := errcode.Overloaded.New("the call cannot finish in time")
	overloaded.NotExecuted = true
	g.replica(g.called()[0]).set(raise(overloaded))
	if err := k.Call(t.Context(), "predict", nil); err != nil {
		t.Error(err)
	}
}
