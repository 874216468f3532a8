package failover

import (
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestPickFirst has calls stay with a member until it fails, and then with the next one, though the
// first comes back.
func TestPickFirst(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newFakeGroup("a", "b", "c")
		p := g.proxy(t, Options{Pick: PickFirst()})
		call := func(n int) (names []string) {
			for range n {
				var name string
				if err := p.Call(t.Context(), "m", &name); err != nil {
					t.Fatal(err)
				}
				names = append(names, name)
			}
			return slices.Compact(names)
		}
		first := call(50)
		if len(first) != 1 {
			t.Fatalf("50 calls went to %q, want one member", first)
		}
		g.replica(first[0]).set(refuse)
		second := call(50)
		if len(second) != 1 || second[0] == first[0] {
			t.Fatalf("after %q failed, 50 calls went to %q, want one other member", first, second)
		}
		g.replica(first[0]).set(answer)
		time.Sleep(2 * ejectMax)
		if third := call(50); !slices.Equal(third, second) {
			t.Errorf("after %q came back, 50 calls went to %q, want %q", first, third, second)
		}
	})
}

// TestPicker has a policy of the caller choose among healthy members of the zone, but not for keys.
func TestPicker(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newFakeGroup("a", "b", "c", "d")
		for i := range 3 {
			g.group.Members[i].Zone = "here"
		}
		var offered [][]string
		p := g.proxy(t, Options{Pick: func(members []Member) int {
			var names []string
			for _, m := range members {
				names = append(names, m.ID)
			}
			offered = append(offered, names)
			return len(members) // out of range: the first
		}, Zone: "here"})
		g.replica("a").set(refuse)
		if err := p.Call(t.Context(), "m", nil); err != nil {
			t.Fatal(err)
		}
		if err := p.ByKey("k").Call(t.Context(), "m", nil); err != nil {
			t.Fatal(err)
		}
		if want := [][]string{{"a", "b", "c"}, {"b", "c"}}; !slices.EqualFunc(offered, want, slices.Equal) {
			t.Errorf("the policy was offered %q, want %q", offered, want)
		}
	})
}

// TestPolicies has each policy choose for calls that cost nothing, with members of weights 1, 2 and
// 3.
func TestPolicies(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name          string
		before, after map[string]float64 // shares of the calls, before and after a has failed
	}{
		{"two-choices", map[string]float64{"a": 1. / 6, "b": 2. / 6, "c": 3. / 6}, map[string]float64{"b": 0.4, "c": 0.6}},
		{"round-robin", map[string]float64{"a": 1. / 6, "b": 2. / 6, "c": 3. / 6}, map[string]float64{"b": 0.4, "c": 0.6}},
		{"random", map[string]float64{"a": 1. / 6, "b": 2. / 6, "c": 3. / 6}, map[string]float64{"b": 0.4, "c": 0.6}},
		{"in-order", map[string]float64{"a": 1}, map[string]float64{"b": 1}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			g := newFakeGroup("a", "b", "c")
			for i := range g.group.Members {
				g.group.Members[i].Weight = i + 1
			}
			pick, err := NewPicker(tt.name)
			if err != nil {
				t.Fatal(err)
			}
			p := g.proxy(t, Options{Pick: pick})
			<-waitView(p)
			checkShares(t, shares(p, 20000), tt.before)
			a := p.view.Load().candidates[0]
			a.ejected.Store(math.MaxInt64)
			checkShares(t, shares(p, 20000), tt.after)
			a.ejected.Store(0)
			checkShares(t, shares(p, 20000), tt.before)
		})
	}
	if _, err := NewPicker("best"); err == nil {
		t.Error("an unknown policy: no error")
	}
}

// TestRoundRobin has members take turns, and a heavy one not have its calls in a row.
func TestRoundRobin(t *testing.T) {
	t.Parallel()
	pick := PickRoundRobin()
	members := []Member{{URI: uriOf("a")}, {URI: uriOf("b")}, {URI: uriOf("c"), Weight: 2}}
	var got strings.Builder
	for range 8 {
		got.WriteString(members[pick(members)].URI.Host)
	}
	if got.String() != "cabccabc" {
		t.Errorf("got %s, want cabccabc", &got)
	}
}
