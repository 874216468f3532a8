package naming

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// TestViews: a client that knows one node asks all, and hears of each what it sees.
func TestViews(t *testing.T) {
	t.Parallel()
	admins := []*fakeAdmin{{self: "1"}, {self: "2"}, {self: "3"}}
	var all []NodeHealth
	for i, a := range admins {
		all = append(all, NodeHealth{NodeInfo: NodeInfo{ID: a.self, PyroAddress: startAdmin(t, a), Role: "voter"}, Alive: true, Applied: uint64(i)})
	}
	down := NodeHealth{NodeInfo: NodeInfo{ID: "4", PyroAddress: freeAddress(t), Role: "voter"}, Reason: "nobody listens there"}
	admins[0].health = []NodeHealth{all[0], all[1], down}
	admins[1].health = []NodeHealth{all[1], all[2]}
	admins[2].err = python.ConnectionClosedError.New("no leader")
	c := newClient(t, ClientOptions{}, all[0].PyroAddress)
	got, err := c.Views(t.Context())
	if want := []NodeView{{ID: "1", Nodes: admins[0].health}, {ID: "2", Nodes: admins[1].health}}; err != nil || !reflect.DeepEqual(got, want) {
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
		store.do(t, fsm.Command{Kind: fsm.KindJoin, Name: "shop", Member: fsm.Member{URI: fmt.Sprintf("PYRO:o@h:%d", i+1)}})
	}
	store.suspect(t, "shop", "PYRO:o@h:2")
	store.do(t, fsm.Command{Kind: fsm.KindJoinPrimary, Name: "bank", Member: fsm.Member{URI: "PYRO:o@h:1"}})
	store.do(t, fsm.Command{Kind: fsm.KindRegister, Name: "single", URI: "PYRO:o@h:1"})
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
