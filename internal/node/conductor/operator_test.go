package conductor

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// A member that is still running a call of active mode must not become the primary: the call would
// end after the resync, and be committed a second time.
func TestSwitchWithSlowMember(t *testing.T) {
	inTestbed(t, func(w *testbed) {
		p, release := w.proxy("b", "bank"), make(chan struct{})
		w.members["x"].hangs.Store(&release)
		w.deposit(p, "deposit", 1, 1)
		err := w.operateAt("define", nil, "bank", `{"mode": "primary"}`)
		time.Sleep(2 * time.Second)
		close(release)
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		w.deposit(p, "deposit", 1, 2)
	})
}

// A switch returns when the members that were in sync are so again, and does not wait for dead ones.
func TestSwitchAwaitsMembers(t *testing.T) {
	inTestbed(t, func(w *testbed) {
		w.members["z"].kill()
		time.Sleep(time.Second)
		w.network.mu.Lock()
		w.write = func(address string) {
			if address == "y:1" {
				time.Sleep(200 * time.Millisecond)
			}
		}
		w.network.mu.Unlock()
		for _, mode := range []string{"primary", "active"} {
			var text string
			w.mustOperate("define", &text, "bank", `{"mode": "`+mode+`"}`)
			if n := strings.Count(text, `"in_step":true`); n != 2 {
				t.Errorf("%d members are in sync, want 2: %s", n, text)
			}
		}
	})
}

// A call that waits while its object ends must not get an answer of the next object with that name.
func TestCallOutlivesItsObject(t *testing.T) {
	inTestbed(t, func(w *testbed) {
		release, result := make(chan struct{}), make(chan error)
		for _, m := range w.members {
			m.hangs.Store(&release)
		}
		go func() { result <- w.proxy("b", "bank").Call(w.Context(), "deposit", nil, "joe", 1000) }()
		time.Sleep(time.Second)
		w.mustOperate("end", nil, "bank", true)
		time.Sleep(time.Second)
		close(release)
		time.Sleep(time.Second)
		w.replicate("x", "y", "z")
		for n := range 5 {
			w.deposit(w.proxy("a", "bank"), "deposit", 1, n+1)
		}
		if err := <-result; !errors.Is(err, python.ConnectionClosedError) || !strings.Contains(err.Error(), "has ended") {
			t.Errorf("got %v, want a ConnectionClosedError that says that the object has ended", err)
		}
	})
}

// A call that a suspended object has refused must not run when the object is resumed.
func TestSuspendedObjectRefusesCalls(t *testing.T) {
	inTestbed(t, func(w *testbed) {
		p := w.proxy("b", "bank")
		w.deposit(p, "deposit", 1, 1)
		w.mustOperate("suspend", nil, "bank")
		if err := p.Call(w.Context(), "deposit", nil, "irmen", 100); err == nil || core.OutcomeOf(err) != core.CallNotExecuted {
			t.Errorf("got %v, want that the call has not run", err)
		}
		w.mustOperate("resume", nil, "bank")
		w.deposit(w.proxy("b", "bank"), "deposit", 1, 2)
	})
}

// A backup without events has no state, and the members that it lists may not admit the leader yet.
func TestResumeWaitsForFirstState(t *testing.T) {
	t.Run("empty log", func(t *testing.T) { testResumeWaitsForFirstState(t, nil) })
	t.Run("log with a part of a state", func(t *testing.T) {
		testResumeWaitsForFirstState(t, partRecord(recordChunk, 1, []byte("unfinished")))
	})
}

// testResumeWaitsForFirstState resumes an object whose log has nothing but the record leftover, if any.
func testResumeWaitsForFirstState(t *testing.T, leftover []byte) {
	inTestbed(t, func(w *testbed) {
		apply := func(command fsm.Command) {
			command.Name = topicOf("bank")
			if _, err := w.nodes["a"].Apply(w.Context(), command); err != nil {
				w.Fatal(err)
			}
		}
		w.mustOperate("suspend", nil, "bank")
		time.Sleep(time.Second) // The last records of the stopped engine may still be on their way.
		topic, _ := w.nodes["a"].LocalView().Topic(topicOf("bank"))
		apply(fsm.Command{Kind: fsm.KindPurge, Number: topic.Last + 1})
		if leftover != nil {
			apply(fsm.Command{Kind: fsm.KindAppend, Events: []fsm.NewEvent{{Data: leftover}}})
		}
		for _, m := range w.members {
			m.kill()
		}
		if err := w.operateAt("resume", nil, "bank"); err == nil || !strings.Contains(err.Error(), "is resumed and stays so, but does not serve yet: bank cannot start") {
			t.Errorf("without members: got %v, want the cause, and that the object stays resumed", err)
		}
		resumed := make(chan error, 1)
		go func() { resumed <- w.operateAt("resume", nil, "bank") }()
		time.Sleep(2 * time.Second)
		w.start("x")
		if err := <-resumed; err != nil {
			t.Errorf("a member returns in time: got %v", err)
		}
	})
}

// The status of an object that all members have left says why its calls fail.
func TestStatusOfEmptyGroup(t *testing.T) {
	inTestbed(t, func(w *testbed) {
		if _, err := w.nodes["a"].Apply(w.Context(), fsm.Command{Kind: fsm.KindJoin, Name: "banks", Member: fsm.Member{URI: "PYRO:bank@x:1"}}); err != nil {
			t.Fatal(err)
		}
		w.mustOperate("define", nil, "bank", `{"group": "banks", "get": "get_state", "set": "set_state"}`)
		w.mustOperate("leave", nil, "bank", "PYRO:bank@x:1")
		if s := w.status(); !strings.Contains(s.Trouble, "no members") {
			t.Errorf("got %+v, want the trouble that the group has no members", s)
		}
	})
}

// A typo in a second replicate must not stop an object that works.
func TestMistakenRedefinition(t *testing.T) {
	const members = `{"members": ["PYRO:bank@x:1", "PYRO:bank@y:1", "PYRO:bank@z:1"], `
	for name, c := range map[string]struct{ definition, want string }{
		"swapped methods": {members + `"get": "set_state", "set": "get_state"}`, "set_state"},
		"wrong getter":    {members + `"get": "who", "set": "set_state"}`, "who"},
		"wrong setter":    {members + `"get": "get_state", "set": "deposit"}`, "deposit"},
		"unknown group":   {`{"group": "bnaks", "get": "get_state", "set": "set_state"}`, "bnaks"},
	} {
		t.Run(name, func(t *testing.T) {
			inTestbed(t, func(w *testbed) {
				w.deposit(w.proxy("b", "bank"), "deposit", 1, 1)
				if err := w.operateAt("define", nil, "bank", c.definition); err == nil || !strings.Contains(err.Error(), c.want) {
					t.Errorf("got %v, want an error that names %s", err, c.want)
				}
				w.deposit(w.proxy("b", "bank"), "deposit", 1, 2)
				w.agree(2)
			})
		})
	}
}

// A one-way call that a node appended after the seal of active mode has no client to send it again.
func TestOnewayCallBehindSeal(t *testing.T) {
	inTestbed(t, func(w *testbed) {
		var keys keyPool
		deposit := func() []byte { // as a node sends the calls of one client
			request, err := pipeline.NewRequest("deposit", "irmen", 1)
			if err != nil {
				t.Fatal(err)
			}
			key := keys.take()
			defer keys.giveBack(key)
			message, err := request.Message("bank")
			if err == nil {
				message, err = withKey(message, key)
			}
			if err != nil {
				t.Fatal(err)
			}
			return message
		}
		stray := append([]byte{byte(recordKeyedCall)}, deposit()...)
		w.mustOperate("define", nil, "bank", `{"mode": "primary"}`)
		if _, err := w.nodes["b"].service.append(w.Context(), "bank", stray); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		w.deposit(w.proxy("b", "bank"), "deposit", 1, 2)

		// The client's next call may arrive while the engine reads the log.  Run first, it would make
		// the key of the one-way call expire.
		p := newPrimary(&assignment{Service: w.nodes["a"].service})
		next, err := newQueuedCall(deposit(), false)
		if err != nil {
			t.Fatal(err)
		}
		p.enqueueLocked(next, time.Time{})
		p.history.strays = []fsm.Event{{Data: stray}}
		if p.takeOverLocked(); len(p.queue) != 2 || p.queue[1] != next {
			t.Error("the later call does not wait behind the one from the log")
		}
	})
}

func TestLargeReadThroughFollower(t *testing.T) {
	inTestbed(t, func(w *testbed) {
		bank := w.proxy("b", "bank")
		if err := bank.Call(w.Context(), "balance", nil, strings.Repeat("x", 600<<10)); err != nil {
			t.Errorf("a read in several messages between nodes: %v", err)
		}
		err := bank.Call(w.Context(), "balance", nil, strings.Repeat("x", maxCallBytes+1000))
		if !errors.Is(err, python.MessageTooLargeError) {
			t.Errorf("got %v, want a MessageTooLargeError", err)
		}
	})
}
