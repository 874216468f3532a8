package conductor

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

func TestForcedEndLeavesTheLastWriteWithStandbys(t *testing.T) {
	withEachOffice(t, func(w *office) {
		w.order("orders", 1, 0)
		want := w.orders()[0]
		w.must("end", nil, "desk", true)
		for host, d := range w.desks {
			if got := d.Orders(); got != want {
				w.Errorf("member %s has %q, want %q", host, got, want)
			}
		}
	})
}

// After a restore the members may belong to a cluster that still runs.
func TestForcedEndSparesTheMembersOfASuspendedObject(t *testing.T) {
	withOffice(t, deskKind{}, func(w *office) {
		w.must("suspend", nil, "desk")
		w.desks["p"].PcSetState([]byte("7"))
		w.must("end", nil, "desk", true)
		if got := w.desks["p"].Orders(); got != "7" {
			w.Errorf("the member has %q, want its own state", got)
		}
	})
}

// memberReport returns what the server at a host hears when it checks its membership.
func (w *office) memberReport(host string) (r memberReport) {
	w.Helper()
	var text string
	w.must("member", &text, "desk", "PYRO:desk@"+host+":1")
	if err := json.Unmarshal([]byte(text), &r); err != nil {
		w.Fatal(err)
	}
	return r
}

// rejoin lets a running server join again, as after the loss of its lease.
func (w *office) rejoin(host string) error {
	token := w.desks[host].token
	return w.admin.Call(w.Context(), "join", nil, "desk", "PYRO:desk@"+host+":1", token, token)
}

// checkGone checks that nothing leads a client to a server of the object.
func (w *office) checkGone() {
	w.Helper()
	_, hasLog := w.state.View().Topic(topicOf("desk"))
	_, hasGroup := w.state.View().Group("desk")
	if hasLog || hasGroup {
		w.Errorf("the object has a log: %t, and a group: %t, want neither", hasLog, hasGroup)
	}
}

func TestOnlyANewServerCreatesAnEndedObject(t *testing.T) {
	withEachOffice(t, func(w *office) {
		w.order("orders", 1, 0)
		w.must("end", nil, "desk", true)
		w.check(w.rejoin("q"))
		w.checkGone()
		if r := w.memberReport("q"); !r.Member || r.InSync || !strings.Contains(r.Trouble, "was ended") {
			w.Errorf("got %+v, want the reason, and no cause to join again", r)
		}

		w.restart("p")
		if got := w.orders(); len(got) > 0 {
			w.Errorf("the new object has %v", got)
		}
		if w.memberReport("q").Member {
			w.Error("the earlier server is not told to join the new object")
		}
		w.check(w.rejoin("q"))
		time.Sleep(time.Second)
		if !w.memberReport("q").InSync || w.desks["q"].Orders() != "" {
			w.Errorf("the earlier server has %q, want the new state", w.desks["q"].Orders())
		}
	})
}

// A node that cannot reach the server lets it join.
func TestLeaderTakesNoStateOfAnEndedObject(t *testing.T) {
	withOffice(t, deskKind{}, func(w *office) {
		w.order("orders", 1, 0)
		w.must("end", nil, "desk", true)
		const uri = "PYRO:desk@q:1"
		w.apply(fsm.Command{Kind: fsm.KindPutTopic, Name: topicOf("desk"), Settings: `{"get": "pc_get_state", "set": "pc_set_state", "mode": "primary", "group": "desk"}`})
		w.apply(fsm.Command{Kind: fsm.KindPutDocument, Name: tokenDocument("desk", "", uri), Settings: w.desks["q"].token})
		w.apply(fsm.Command{Kind: fsm.KindJoin, Name: "desk", Member: fsm.Member{ID: uri, URI: uri}})
		if s := w.status(); !s.Starting || !strings.Contains(s.Trouble, "was ended") {
			w.Errorf("got %+v, want an object that waits for a new server", s)
		}
		w.restart("p")
		if got := w.orders(); len(got) > 0 {
			w.Errorf("the new object has %v", got)
		}
	})
}

func TestPlainEndIsRefusedForServersOfThePackage(t *testing.T) {
	withOffice(t, deskKind{}, func(w *office) {
		w.expectError(w.admin, "--force ends it and saves the state", "end", "desk")
		w.order("orders", 1, 0)
	})
}

func TestJoinThatAnEndOvertakesLeavesNoGroup(t *testing.T) {
	withOffice(t, deskKind{}, func(w *office) {
		w.intercept.Store(new(func(c fsm.Command, apply func() (fsm.Result, error)) (fsm.Result, error) {
			if c.Kind == fsm.KindTransact {
				time.Sleep(time.Second)
			}
			return apply()
		}))
		joined := make(chan error)
		go func() { joined <- w.rejoin("q") }()
		time.Sleep(100 * time.Millisecond)
		w.check(w.proxy("a", ObjectID).Call(w.Context(), "end", nil, "desk", true))
		w.check(<-joined)
		w.checkGone()
	})
}

func TestResumeUndoesAnUnfinishedEnd(t *testing.T) {
	withOffice(t, deskKind{}, func(w *office) {
		w.order("orders", 1, 0)
		w.intercept.Store(new(func(c fsm.Command, apply func() (fsm.Result, error)) (fsm.Result, error) {
			if c.Kind == fsm.KindRemoveTopics {
				return fsm.Result{}, errors.New("no quorum")
			}
			return apply()
		}))
		w.expectError(w.admin, "no quorum", "end", "desk", true)
		if err := w.rejoin("q"); err == nil || !strings.Contains(err.Error(), "has not finished") {
			w.Errorf("got %v, want the advice to finish the end", err)
		}
		w.must("resume", nil, "desk")
		w.check(w.rejoin("q"))
		if got := w.orders(); len(got) != 1 {
			w.Errorf("got %v, want the order", got)
		}
	})
}
