package naming

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/namingtest"
)

// TestViews: a client that knows one node asks all, and hears of each what it sees.
func TestViews(t *testing.T) {
	t.Parallel()
	admins := []*namingtest.Admin{{Self: "1"}, {Self: "2"}, {Self: "3"}}
	var all []NodeHealth
	for i, a := range admins {
		all = append(all, NodeHealth{ID: a.Self, PyroAddress: startAdmin(t, a), Role: "voter", Alive: true, Applied: uint64(i)})
	}
	all[1].LogStore = "wal"
	down := NodeHealth{ID: "4", PyroAddress: testport.Address(t), Role: "voter", Reason: "nobody listens there"}
	admins[0].HealthList = []NodeHealth{all[0], all[1], down}
	admins[1].HealthList = []NodeHealth{all[1], all[2]}
	admins[2].Err = python.ConnectionClosedError.New("no leader")
	c := newClient(t, ClientOptions{}, all[0].PyroAddress)
	got, err := c.Views(t.Context())
	if want := []NodeView{{ID: "1", Nodes: admins[0].HealthList}, {ID: "2", Nodes: admins[1].HealthList}}; err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
	c = newClient(t, ClientOptions{}, down.PyroAddress)
	if got, err := c.Views(t.Context()); err == nil {
		t.Errorf("nobody there: got %v and no error", got)
	}
}

func TestGroups(t *testing.T) {
	t.Parallel()
	store := newFakeStore()
	c := newClient(t, ClientOptions{}, startNode(t, store).address)
	for i := range 3 {
		store.Do(t, fsm.Command{Kind: fsm.KindJoin, Name: "shop", Member: fsm.Member{URI: fmt.Sprintf("PYRO:o@h:%d", i+1)}})
	}
	store.Suspect(t, "shop", "PYRO:o@h:2")
	store.Do(t, fsm.Command{Kind: fsm.KindJoinPrimary, Name: "bank", Member: fsm.Member{URI: "PYRO:o@h:1"}})
	store.Do(t, fsm.Command{Kind: fsm.KindRegister, Name: "single", URI: "PYRO:o@h:1"})
	for prefix, want := range map[string]map[string]GroupHealth{
		"":  {"shop": {3, 2, false}, "bank": {1, 1, true}},
		"s": {"shop": {3, 2, false}},
		"x": {},
	} {
		if got, err := c.Groups(t.Context(), prefix); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("prefix %q: got %v, %v, want %v", prefix, got, err, want)
		}
	}
	members, err := c.Members(t.Context(), "shop")
	if err != nil || len(members) != 3 || members[0].Reason != "" || members[1].Reason != "test" || members[1].Alive {
		t.Errorf("members: got %+v, %v, want the second one dead, with the reason", members, err)
	}
}
