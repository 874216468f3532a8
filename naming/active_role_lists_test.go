package naming

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

func TestServersDoNotReadTheirGroup(t *testing.T) {
	t.Parallel()
	store := newFakeStore()
	for i := range 10 {
		store.Do(t, joinOf(i))
		store.Suspect(t, "g", joinOf(i).Member.ID)
	}
	spy := startListSpy(t, store)
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	var servers sync.WaitGroup
	defer servers.Wait()
	defer stop()
	serve := func() string {
		ready := make(chan string, 1)
		servers.Go(func() {
			defer close(ready)
			err := Serve(ctx, map[string]any{"g": &greeting{}}, ServeOptions{
				Address: "127.0.0.1:0", Nodes: []string{spy.address}, Group: &JoinOptions{Primary: true},
				Health: func(context.Context) error { return nil },
				Ready:  func(uris map[string]python.URI) { ready <- uris["g"].String() },
			})
			if err != nil {
				t.Error(err)
			}
		})
		return <-ready
	}
	awaitOnlyActive := func(want string) {
		for v := store.State.View(); activeMembers(v) != want; {
			var err error
			if v, err = store.Next(ctx, v.Revision()); err != nil {
				t.Fatalf("%s has not become the only active member: %v", want, err)
			}
		}
	}
	first, second := serve(), serve()
	awaitOnlyActive(first)
	store.Do(t, fsm.Command{Kind: fsm.KindDrainMember, Name: "g", Member: fsm.Member{ID: first}})
	awaitOnlyActive(second)
	stop()
	servers.Wait()
	if got := spy.longest.Load(); got > 1 {
		t.Errorf("a server got a list of %d members, want at most one", got)
	}
}

// activeMembers returns the URIs in the marks of the group g, joined by spaces.
func activeMembers(v *fsm.View) string {
	var uris []string
	for mark := range v.Locks(protocol.ActiveMarks("g")) {
		uris = append(uris, strings.Fields(mark.Holder().Value)[0])
	}
	return strings.Join(uris, " ")
}
