package diagnosis

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/naming"
)

func TestStatus(t *testing.T) {
	t.Parallel()
	well := func(id string) Node {
		r := Node{Alive: true, Ready: true, Leader: "a"}
		r.ID, r.Role, r.Version = id, "voter", "v1"
		if id == "a" {
			r.Role = naming.RoleLeader
		}
		return r
	}
	change := func(r Node, f func(*Node)) Node { f(&r); return r }
	dead := func(id string) Node {
		return change(well(id), func(r *Node) { r.Alive, r.Ready, r.Role, r.Reason = false, false, "voter", "connection refused" })
	}
	drained := func(id string) Node {
		return change(well(id), func(r *Node) { r.Ready, r.Reason = false, Drained+"joe" })
	}
	for name, row := range map[string]struct {
		rows    []Node
		groups  map[string]naming.GroupHealth
		mayFail int
		want    string // the problems, or the summary if there is none
	}{
		"all is well":      {[]Node{well("a"), well("b"), well("c")}, nil, 1, "All is well: a is the leader of 3 nodes, of which 1 may fail."},
		"one node":         {[]Node{well("a")}, nil, 0, "All is well: a is the leader of 1 node, of which 0 may fail."},
		"one is dead":      {[]Node{well("a"), well("b"), dead("c")}, nil, 0, "c is unreachable: connection refused"},
		"no majority":      {[]Node{dead("a"), well("b"), dead("c")}, nil, -1, "No quorum: 1 of 3 nodes are reachable, and 2 are needed|a is unreachable|c is unreachable"},
		"one is late":      {[]Node{well("a"), change(well("b"), func(r *Node) { r.Lag = 5000 }), well("c")}, nil, 1, "b lags by 5000 log entries"},
		"one is not ready": {[]Node{well("a"), change(well("b"), func(r *Node) { r.Ready, r.Reason = false, "disk" }), well("c")}, nil, 1, "b is not ready: disk"},
		"one is drained":   {[]Node{well("a"), drained("b"), well("c")}, nil, 1, "Running, with 1 note: a is the leader of 3 nodes, of which 1 may fail."},
		"all are drained":  {[]Node{drained("a"), drained("b"), drained("c")}, nil, 1, "No node is ready"},
		"the rest is dead": {[]Node{drained("a"), drained("b"), dead("c")}, nil, 0, "No node is ready|c is unreachable"},
		"a broken network": {[]Node{well("a"), change(well("b"), func(r *Node) { r.UnreachedBy = []string{"c"} }), well("c")}, nil, 1, "b is unreachable from c"},
		"one is cut off": {[]Node{
			change(well("a"), func(r *Node) { r.UnreachedBy = []string{"c"} }),
			change(well("b"), func(r *Node) { r.UnreachedBy = []string{"c"} }),
			change(well("c"), func(r *Node) { r.Ready, r.UnreachedBy = false, []string{"a", "b"} }),
		}, nil, 1, "c is not ready, and is unreachable from a, b"},
		"a drained one is cut off": {[]Node{
			change(well("a"), func(r *Node) { r.UnreachedBy = []string{"c"} }),
			change(well("b"), func(r *Node) { r.UnreachedBy = []string{"c"} }),
			change(drained("c"), func(r *Node) { r.UnreachedBy = []string{"a", "b"} }),
		}, nil, 1, "c is not ready, and is unreachable from a, b"},
		"hosts name the nodes": {[]Node{well("a"), well("b"), change(dead("c"), func(r *Node) { r.PyroAddress = "pyro3:9090" })}, nil, 0, "pyro3 is unreachable"},
		"a dead group": {[]Node{well("a"), well("b"), well("c")},
			map[string]naming.GroupHealth{"bank": {Members: 2}, "shop": {Members: 2, Alive: 1}}, 1, "No healthy member in bank"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := Judge(row.rows)
			s.AddGroups(row.groups)
			s.Conclude(row.rows)
			if s.MayFail != row.mayFail {
				t.Errorf("may fail: got %d, want %d", s.MayFail, row.mayFail)
			}
			if s.OK {
				if s.Summary != row.want {
					t.Errorf("got %q, want %q", s.Summary, row.want)
				}
				return
			}
			want := strings.Split(row.want, "|")
			if len(s.Problems) != len(want) {
				t.Fatalf("got problems %+v, want %q", s.Problems, want)
			}
			for i, p := range s.Problems {
				if !strings.HasPrefix(p.What, want[i]) || p.Do == "" {
					t.Errorf("Problem %d: got %+v, want %q", i, p, want[i])
				}
			}
		})
	}
}

func TestViewsDiffer(t *testing.T) {
	t.Parallel()
	node := func(id, role string, alive bool, leader string, applied uint64) naming.NodeHealth {
		return naming.NodeHealth{ID: id, Role: role, PyroAddress: id, Alive: alive, Ready: alive && leader != "", Leader: leader, Applied: applied}
	}
	// Node 1 is cut off from 2, and still follows 3, which has lost its office to 2.
	views := []naming.NodeView{
		{ID: "1", Nodes: []naming.NodeHealth{node("1", "voter", true, "3", 7), node("2", "voter", false, "", 0), node("3", "leader", true, "2", 9)}},
		{ID: "2", Nodes: []naming.NodeHealth{node("1", "voter", false, "", 0), node("2", "leader", true, "2", 9), node("3", "voter", true, "2", 9), node("4", "nonvoter", true, "2", 1)}},
		{ID: "3", Nodes: []naming.NodeHealth{node("1", "voter", true, "3", 7), node("2", "leader", true, "2", 9), node("3", "voter", true, "2", 9), node("4", "nonvoter", true, "2", 1)}},
	}
	rows := Merge(views)
	var got []string
	for _, r := range rows {
		got = append(got, fmt.Sprintf("%s %s %t %d %s %s", r.ID, r.Role, r.Alive, r.Lag, r.Leader, r.UnreachedBy))
	}
	want := []string{"1 voter true 2 3 [2]", "2 leader true 0 2 [1]", "3 voter true 0 2 []", "4 nonvoter true 8 2 []"}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("rows: got %q, want %q", got, want)
	}
	want = []string{
		"1 is unreachable from 2", "2 is unreachable from 1",
		"views differ: the leader according to 2, 3, 4: 2", "views differ: the leader according to 1: 3",
		"views differ: the nodes according to 1: 1, 2, 3", "views differ: the nodes according to 2, 3: 1, 2, 3, 4",
	}
	if got := Troubles(rows); !reflect.DeepEqual(got, want) {
		t.Errorf("troubles: got %q, want %q", got, want)
	}
}

func TestEmptyNodesHaveNoOtherVersion(t *testing.T) {
	t.Parallel()
	rows := make([]Node, 2)
	rows[0].ID, rows[0].Alive, rows[0].Version = "a", true, "v1"
	rows[1].ID, rows[1].Alive, rows[1].Role = "empty", true, "nonvoter"
	if notes := Judge(rows).Notes; len(notes) > 0 {
		t.Errorf("got %q", notes)
	}
}

func TestTitlesAndFind(t *testing.T) {
	t.Parallel()
	nodes := []naming.NodeInfo{
		{ID: "n-1", Name: "first", PyroAddress: "h1:9090"},
		{ID: "n-2", PyroAddress: "h2:9090"},
		{ID: "n-3", PyroAddress: "shared:1"},
		{ID: "n-4", PyroAddress: "shared:2"},
		{ID: "n-5", PyroAddress: "replaced:1"},
		{ID: "n-6", PyroAddress: "replaced:1"},
		{ID: "n-7"},
	}
	for i, want := range []string{"first", "h2", "shared:1", "shared:2", "n-5", "n-6", "n-7"} {
		if got := Title(nodes[i], nodes); got != want || Find(nodes, want) != i {
			t.Errorf("got the title %q, and node %d for %q, want %d", got, Find(nodes, want), want, i)
		}
	}
	for text, want := range map[string]int{"h1": 0, "n-2": 1, "shared": -1, "replaced:1": -1, "": -1} {
		if got := Find(nodes, text); got != want {
			t.Errorf("%q: got node %d, want %d", text, got, want)
		}
	}
}
