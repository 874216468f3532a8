package naming

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/namingtest"
	"github.com/pyro-cluster/pyro-cluster/naming/nameserver"
)

func TestLeaveDead(t *testing.T) {
	t.Parallel()
	const maxReaped = 256 // how many members the name server removes in one call
	store := newFakeStore()
	c := newClient(t, ClientOptions{}, startNode(t, store).address)
	if _, err := c.LeaveDead(t.Context(), "g"); err == nil || !strings.Contains(err.Error(), "unknown name: g") {
		t.Errorf("no such group: got %v", err)
	}
	want := []string{}
	for i := range 2*maxReaped + 10 {
		m := fsm.Member{ID: string(rune('a'+i/26/26)) + string(rune('a'+i/26%26)) + string(rune('a'+i%26)), URI: uriA}
		store.Do(t, fsm.Command{Kind: fsm.KindJoin, Name: "g", Member: m})
		if i%10 == 0 {
			want = append(want, m.ID)
			continue
		}
		store.Suspect(t, "g", m.ID)
	}
	left, err := c.LeaveDead(t.Context(), "g")
	if got := namingtest.MembersOf(store, "g"); err != nil || left != 2*maxReaped+10-len(want) || !slices.Equal(got, want) {
		t.Errorf("got %d, %v, and the members %q; want those that live, %q", left, err, got, want)
	}
	for _, id := range want {
		store.Suspect(t, "g", id)
	}
	if left, err := c.LeaveDead(t.Context(), "g"); left != len(want) || err != nil {
		t.Errorf("all dead: got %d, %v, want %d", left, err, len(want))
	}
	if got := namingtest.MembersOf(store, "g"); len(got) > 0 {
		t.Errorf("the group still has %q", got)
	}
}

// From the death of a real daemon to the answer that stock clients get.
func TestDeathIsSeen(t *testing.T) {
	t.Parallel()
	store, leader := newFakeStore(), &namingtest.Leadership{}
	leader.Store(true)
	first, second := startNode(t, newFakeStore()), startNode(t, newFakeStore()) // any objects would do
	name := startNode(t, store)
	c := newClient(t, ClientOptions{}, name.address)
	for _, n := range []*node{first, second} {
		if _, err := c.Join(t.Context(), "g", n.URI(ObjectID), JoinOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	prober := &nameserver.Prober{Store: store, Leader: leader, Interval: 10 * time.Millisecond, Timeout: 5 * time.Second}
	ctx, cancel := context.WithCancel(t.Context())
	stopped := make(chan error, 1)
	go func() { stopped <- prober.Run(ctx) }()
	first.kill()
	deadline := time.After(20 * time.Second)
	for alive := 2; alive != 1; {
		changed := store.Changed()
		g, err := c.Group(t.Context(), "g")
		if err != nil {
			t.Fatal(err)
		}
		if alive = 0; g.Members[0].Alive {
			alive++
		}
		if g.Members[1].Alive {
			alive++
		}
		if alive == 1 {
			break
		}
		select {
		case <-changed:
		case <-deadline:
			t.Fatal("the death of a member was not seen")
		}
	}
	e, err := c.Lookup(t.Context(), "g")
	if err != nil || e.URI != second.URI(ObjectID) {
		t.Errorf("lookup: got %v, %v, want the living %v", e.URI, err, second.URI(ObjectID))
	}
	cancel()
	if err := <-stopped; !errors.Is(err, context.Canceled) {
		t.Errorf("run: got %v, want canceled", err)
	}
}

func TestOwnClientsStillRemoveAndReplaceGroups(t *testing.T) {
	t.Parallel()
	store := newFakeStore()
	c := newClient(t, ClientOptions{}, startNode(t, store).address)
	for name, end := range map[string]func() error{
		"remove":     func() error { _, err := c.Remove(t.Context(), "g"); return err },
		"remove all": func() error { _, err := c.RemoveAll(t.Context(), Query{Prefix: "g"}); return err },
		"register":   func() error { return c.Register(t.Context(), "g", uri(uriB), RegisterOptions{}) },
	} {
		if _, err := c.Join(t.Context(), "g", uri(uriA), JoinOptions{}); err != nil {
			t.Fatal(err)
		}
		if err := end(); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		namingtest.WantMembers(t, store, "g")
	}
}
