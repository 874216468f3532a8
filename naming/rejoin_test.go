package naming

import (
	"context"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/namingtest"
)

func TestVanishedMembersJoinAgain(t *testing.T) {
	t.Parallel()
	store := newFakeStore()
	c := newClient(t, ClientOptions{}, startNode(t, store).address)
	var lease *Lease
	end, err := c.Keep(t.Context(), time.Hour, func(ctx context.Context, l *Lease) error {
		lease = l
		for _, id := range []string{"joined", "left", "replaced"} {
			if _, err := c.Join(ctx, "g", uri(uriA), JoinOptions{Member: id, Lease: l}); err != nil {
				return err
			}
		}
		return c.Register(ctx, "tagged", uri(uriB), RegisterOptions{Safe: true, Tags: []string{"group:g"}, Lease: l})
	})
	if err != nil {
		t.Fatal(err)
	}
	defer end(t.Context())
	if _, err := c.Leave(t.Context(), "g", "left"); err != nil {
		t.Fatal(err)
	}
	store.Do(t, fsm.Command{Kind: fsm.KindRemove, Names: []string{"g"}})
	store.Do(t, fsm.Command{Kind: fsm.KindJoin, Name: "g", Member: fsm.Member{ID: "replaced", URI: uriC}})
	c.rejoin(t.Context(), lease, map[memberKey]bool{})
	namingtest.WantMembers(t, store, "g", "joined", "replaced", "tagged")
	if g, _ := store.State.View().Group("g"); len(g.Members) > 1 && g.Members[1].URI != uriC {
		t.Errorf("the successor with the same id was pushed out: %+v", g.Members[1])
	}
}

func TestServeJoinsAgainAfterRemoval(t *testing.T) {
	t.Parallel()
	store := newFakeStore()
	n := startNode(t, store)
	ctx, cancel := context.WithCancel(t.Context())
	served, ready := make(chan error, 1), make(chan struct{})
	go func() {
		served <- Serve(ctx, map[string]any{"g": &greeting{}}, ServeOptions{
			Address: "127.0.0.1:0", Nodes: []string{n.address}, Group: &JoinOptions{}, TTL: time.Second,
			Ready: func(map[string]python.URI) { close(ready) },
		})
	}()
	defer func() { cancel(); <-served }()
	<-ready
	waiting, stop := context.WithTimeout(ctx, 20*time.Second)
	defer stop()
	for revision := store.Do(t, fsm.Command{Kind: fsm.KindRemove, Names: []string{"g"}}).Revision; ; {
		v, err := store.Next(waiting, revision)
		if err != nil {
			t.Fatalf("the server has not joined again: %v", err)
		}
		if _, ok := v.Group("g"); ok {
			return
		}
		revision = v.Revision()
	}
}
