package nameserver

import (
	"testing"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// TestReplicatedObject looks an object up that the nodes take calls for, also when one of its
// members has registered itself under the name.
func TestReplicatedObject(t *testing.T) {
	t.Parallel()
	s := newSubject()
	s.store.Do(t, fsm.Command{Kind: fsm.KindPutNode, Node: fsm.Node{ID: "2", PyroAddress: "n2:9090"}})
	s.store.Do(t, fsm.Command{Kind: fsm.KindPutTopic, Name: protocol.ReplicatedPrefix + "bank"})
	here := "PYRO:bank@n1:9090"
	nodes := group("bank", 4, member(here, here, "", 1, true, ""), member("PYRO:bank@n2:9090", "PYRO:bank@n2:9090", "", 1, true, ""))
	nodes["replicated"] = true
	checkSteps(t, s, []step{
		call("lookup", uri(here), "bank"),
		call("list", dict{"bank": here, protocol.ObjectID: own}),
		call("count", 2),
		call("register", nil, "bank", uriA),
		call("count", 2),
		call("lookup", uri(here), "bank"),
		call("list", dict{"bank": uriA, protocol.ObjectID: own}), // its real address, as with routes
		call("members", nodes, "bank"),
	})
	s.Redirect(uri("PYRO:" + protocol.ObjectID + "@n2:9090"))
	checkSteps(t, s, []step{call("lookup", uri("PYRO:bank@n2:9090"), "bank")})
	s.store.Do(t, fsm.Command{Kind: fsm.KindRemoveTopics, Names: []string{protocol.ReplicatedPrefix + "bank"}})
	checkSteps(t, s, []step{call("lookup", uri(uriA), "bank")})
}

// A member's own address would let the callers that find it by a tag bypass replication.
func TestReplicatedObjectByTag(t *testing.T) {
	t.Parallel()
	s := newSubject()
	s.store.Do(t, fsm.Command{Kind: fsm.KindPutTopic, Name: protocol.ReplicatedPrefix + "bank"})
	finance := []any{"finance"}
	want := dict{"bank": "PYRO:bank@n1:9090", "rates": uriA}
	checkSteps(t, s, []step{
		call("register", nil, "bank", uriA, false, finance),
		call("register", nil, "rates", uriA, false, finance),
		call("yplookup", want, finance, nil, false),
		call("yplookup", want, nil, finance, false),
		call("list", dict{"bank": uriA}, "bank"), // Exports read this.
	})
}
