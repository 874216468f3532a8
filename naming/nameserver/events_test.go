package nameserver

import (
	"reflect"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

var ownEventsURI = python.URI{Protocol: "PYRO", Object: protocol.EventsID, Host: "n1", Port: 9090}

func TestEventServer(t *testing.T) {
	t.Parallel()
	ownEvents := ownEventsURI.String()
	madeUp := []step{
		call("lookup", ownEventsURI, protocol.EventsID),
		call("lookup", python.Tuple{ownEventsURI, python.Set{eventsTag}}, protocol.EventsID, true),
	}
	tests := []struct {
		name  string
		steps []step
	}{
		{"is found", madeUp},
		{"is no entry", []step{
			call("count", 1),
			call("list", dict{protocol.ObjectID: own}),
			call("list", dict{}, protocol.EventsID),
			call("list", dict{}, nil, ".*Event"),
			call("yplookup", dict{}, []any{eventsTag}),
			call("remove", 0, protocol.EventsID),
			call("remove", 0, nil, "Pyro."),
			call("leave", false, protocol.EventsID, ownEvents),
			fails("set_metadata", python.NamingError, "unknown name: "+protocol.EventsID, protocol.EventsID, []any{"x"}),
		}},
		{"a registration wins until it is removed", append([]step{
			call("register", nil, protocol.EventsID, uriA, true, []any{"x"}),
			call("lookup", python.Tuple{uri(uriA), python.Set{"x"}}, protocol.EventsID, true),
			call("members", group(protocol.EventsID, 2, member(uriA, uriA, "", 1, true, "")), protocol.EventsID),
			call("count", 2),
			call("list", dict{protocol.EventsID: uriA, protocol.ObjectID: own}),
			call("set_metadata", nil, protocol.EventsID, []any{"y"}),
			call("yplookup", dict{protocol.EventsID: uriA}, []any{"y"}, nil, false),
			fails("register", python.NamingError, "name already registered: "+protocol.EventsID, protocol.EventsID, uriB, true),
			call("remove", 1, protocol.EventsID),
			call("count", 1),
		}, madeUp...)},
		{"a group wins too", append([]step{
			call("join", "m", protocol.EventsID, uriA, "m"),
			call("lookup", uri(uriA), protocol.EventsID),
			call("members", group(protocol.EventsID, 2, member("m", uriA, "", 1, true, "")), protocol.EventsID),
			call("leave", true, protocol.EventsID, "m"),
		}, madeUp...)},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			checkSteps(t, newSubjectWith(ServerOptions{URI: ownURI, Events: ownEventsURI}), tt.steps)
		})
	}
	t.Run("is unknown where there is none", func(t *testing.T) {
		t.Parallel()
		checkSteps(t, newSubject(), []step{
			fails("lookup", python.NamingError, "unknown name: "+protocol.EventsID, protocol.EventsID),
			fails("members", python.NamingError, "unknown name: "+protocol.EventsID, protocol.EventsID),
		})
	})
}

// The members are the event servers of all nodes, once each, at a version that grows with every
// change.
func TestEventServersOfAllNodes(t *testing.T) {
	t.Parallel()
	s := newSubjectWith(ServerOptions{URI: ownURI, Events: ownEventsURI})
	alone := member(ownEventsURI.String(), ownEventsURI.String(), "", 1, true, "")
	other := member("PYRO:"+protocol.EventsID+"@n2:9090", "PYRO:"+protocol.EventsID+"@n2:9090", "", 1, true, "")
	put := func(id, address string) func() {
		return func() {
			s.store.Do(t, fsm.Command{Kind: fsm.KindPutNode, Node: fsm.Node{ID: id, PyroAddress: address}})
		}
	}
	steps := []struct {
		name   string
		change func()
		want   dict
	}{
		{"no node is known yet", func() {}, group(protocol.EventsID, 1, alone)},
		{"this node", put("1", "n1:9090"), group(protocol.EventsID, 2, alone)},
		{"another", put("2", "n2:9090"), group(protocol.EventsID, 3, alone, other)},
		{"one without an address", put("3", ""), group(protocol.EventsID, 4, alone, other)},
		{"the other is removed", func() { s.store.Do(t, fsm.Command{Kind: fsm.KindRemoveNode, Node: fsm.Node{ID: "2"}}) }, group(protocol.EventsID, 5, alone)},
	}
	for _, st := range steps {
		st.change()
		got, err := s.call(t, "members", protocol.EventsID)
		if err != nil || !reflect.DeepEqual(got, any(st.want)) {
			t.Errorf("%s: got %v, %v, want %v", st.name, got, err, st.want)
		}
	}
}

func TestRedirect(t *testing.T) {
	t.Parallel()
	s := newSubjectWith(ServerOptions{URI: ownURI, Events: ownEventsURI})
	s.store.Do(t, fsm.Command{Kind: fsm.KindPutTopic, Name: protocol.ReplicatedPrefix + "bank"})
	finance := []any{"finance"}
	checkSteps(t, s, []step{
		call("register", nil, "bank", uriA, false, finance),
		call("register", nil, "rates", uriA),
		call("lookup", uri(uriA), "rates"),
	})
	if last := s.LastReferral(); !last.IsZero() {
		t.Errorf("the last referral was at %v, want none", last)
	}
	checkSteps(t, s, []step{call("lookup", uri("PYRO:bank@n1:9090"), "bank")})
	if s.LastReferral().IsZero() {
		t.Error("the lookup of a replicated object is no referral")
	}

	s.Redirect(uri("PYRO:" + protocol.ObjectID + "@n2:9090"))
	checkSteps(t, s, []step{
		call("yplookup", dict{"bank": "PYRO:bank@n2:9090"}, finance, nil, false),
		call("lookup", uri("PYRO:"+protocol.EventsID+"@n2:9090"), protocol.EventsID),
		call("lookup", uri(uriA), "rates"),
	})
}
