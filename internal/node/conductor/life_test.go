package conductor

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// operateAt calls a method of the node that does not lead at first.
func (w *testbed) operateAt(method string, out any, args ...any) error {
	return w.proxy("b", ObjectID).Call(w.Context(), method, out, args...)
}

func (w *testbed) mustOperate(method string, out any, args ...any) {
	w.Helper()
	if err := w.operateAt(method, out, args...); err != nil {
		w.Fatalf("%s: %v", method, err)
	}
}

func TestFirstStatesDiffer(t *testing.T) {
	inTestbed(t, func(w *testbed) {
		w.start("empty")
		rich := w.start("rich")
		rich.bank.SetState(map[string]int{"irmen": 1000})
		const shop = `{"members": ["PYRO:bank@empty:1", "PYRO:bank@rich:1"], "get": "get_state", "set": "set_state"`
		if err := w.operateAt("define", nil, "shop", shop+"}"); err == nil || !strings.Contains(err.Error(), "--from") {
			t.Errorf("got %v, want an error that names --from", err)
		}
		w.mustOperate("define", nil, "shop", shop+`, "from": "PYRO:bank@rich:1"}`)
		w.deposit(w.proxy("a", "shop"), "deposit", 1, 1001)
	})
}

func TestFirstStatesOfGroupDiffer(t *testing.T) {
	inTestbed(t, func(w *testbed) {
		join := func(host string, balance int) {
			w.start(host).bank.SetState(map[string]int{"irmen": balance})
			if _, err := w.nodes["a"].Apply(w.Context(), fsm.Command{Kind: fsm.KindJoin, Name: "shops", Member: fsm.Member{URI: "PYRO:bank@" + host + ":1"}}); err != nil {
				t.Fatal(err)
			}
		}
		join("poor", 0)
		join("rich", 1000)
		const shop = `{"group": "shops", "compare_group": true, "mode": "primary", "get": "get_state", "set": "set_state"`
		for rest, want := range map[string]string{`}`: "different states", `, "from": "PYRO:bank@typo:1"}`: "no member"} {
			if err := w.operateAt("define", nil, "shop", shop+rest); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want an error with %q", rest, err, want)
			}
		}
		w.mustOperate("define", nil, "shop", shop+`, "from": "PYRO:bank@rich:1"}`)
		w.deposit(w.proxy("a", "shop"), "deposit", 1, 1001)

		join("late", 7)
		w.mustOperate("leave", nil, "shop", "PYRO:bank@rich:1")
		w.mustOperate("leave", nil, "shop", "PYRO:bank@poor:1")
		w.elect("b")
		w.deposit(w.proxy("a", "shop"), "deposit", 1, 1002)
	})
}

func TestSwitchModesAndEnd(t *testing.T) {
	inTestbed(t, func(w *testbed) {
		p := w.proxy("b", "bank")
		for i, mode := range []Mode{ModePrimary, ModeActive, ModePrimary} {
			w.deposit(p, "deposit", 1, i+1)
			w.mustOperate("define", nil, "bank", `{"mode": "`+string(mode)+`"}`)
			if s := w.status(); s.Mode != mode {
				t.Errorf("mode is %s, want %s", s.Mode, mode)
			}
		}
		w.elect("b")
		w.deposit(p, "deposit", 1, 4)
		w.mustOperate("end", nil, "bank")
		for host, m := range w.members {
			if got := m.bank.GetState()["irmen"]; got != 4 {
				t.Errorf("member %s has %d after the end, want 4", host, got)
			}
		}
	})
}

// A new leader has no member in sync for a moment, which is no reason to advise --force.
func TestEndAfterElection(t *testing.T) {
	for _, mode := range []Mode{ModeActive, ModePrimary} {
		t.Run(string(mode), func(t *testing.T) {
			inTestbed(t, func(w *testbed) {
				w.mustOperate("define", nil, "bank", `{"mode": "`+string(mode)+`"}`)
				w.deposit(w.proxy("b", "bank"), "deposit", 7, 7)
				w.elect("b")
				w.mustOperate("end", nil, "bank")
				for host, m := range w.members {
					if got := m.bank.GetState()["irmen"]; got != 7 {
						w.Errorf("member %s has %d after the end, want 7", host, got)
					}
				}
			})
		})
	}
}

func TestEndWithoutMembers(t *testing.T) {
	inTestbed(t, func(w *testbed) {
		w.deposit(w.proxy("b", "bank"), "deposit", 7, 7)
		w.mustOperate("save", nil, "bank")
		for _, m := range w.members {
			m.kill()
		}
		time.Sleep(time.Second)
		if err := w.operateAt("end", nil, "bank"); err == nil || !strings.Contains(err.Error(), "--force") {
			t.Errorf("got %v, want an error that names --force", err)
		}
		w.mustOperate("suspend", nil, "bank")
		var saved struct {
			State []byte `pyro:"state"`
		}
		w.mustOperate("state", &saved, "bank")
		if state, err := (python.Marshal{}).ParseValue(saved.State); err != nil || state.(map[string]any)["irmen"] != int64(7) {
			t.Errorf("state is %v, %v, want 7 for irmen", state, err)
		}
		x := w.start("x")
		time.Sleep(time.Minute)
		if got := x.bank.GetState(); len(got) > 0 {
			t.Errorf("a member of a suspended object got %v", got)
		}
		w.mustOperate("resume", nil, "bank")
		w.deposit(w.proxy("b", "bank"), "deposit", 1, 8)
	})
}

func TestMembersOfGroup(t *testing.T) {
	inTestbed(t, func(w *testbed) {
		w.mustOperate("define", nil, "shop", `{"group": "shops", "mode": "primary", "get": "get_state", "set": "set_state"}`)
		report := func(host string) (r memberReport) {
			var text string
			w.mustOperate("member", &text, "shop", "PYRO:bank@"+host+":1")
			if err := json.Unmarshal([]byte(text), &r); err != nil {
				t.Fatal(err)
			}
			return r
		}
		for i, host := range []string{"second", "first"} {
			w.start(host).bank.SetState(map[string]int{"irmen": 10 * (i + 1)})
			if _, err := w.nodes["a"].Apply(w.Context(), fsm.Command{Kind: fsm.KindJoin, Name: "shops", Member: fsm.Member{URI: "PYRO:bank@" + host + ":1"}}); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(5 * time.Second)
		if r := report("first"); !r.Member || !r.InSync {
			t.Errorf("got %+v, want a member in sync", r)
		}
		p := w.proxy("b", "shop")
		w.deposit(p, "deposit", 1, 11)
		w.mustOperate("leave", nil, "shop", "PYRO:bank@second:1")
		if r := report("second"); r.Member {
			t.Errorf("got %+v after leave, want no member", r)
		}
		w.members["second"].kill()
		w.deposit(p, "deposit", 1, 12)
		if err := w.operateAt("join", nil, "shop", "PYRO:bank@x:1", "none", "token"); !errors.Is(err, python.NamingError) {
			t.Errorf("join without a lease: got %v, want a NamingError", err)
		}
	})
}

// TestSwitchUnderLoad switches modes while a client deposits and the leader changes.
func TestSwitchUnderLoad(t *testing.T) {
	inTestbed(t, func(w *testbed) {
		p, stop, total := w.proxy("b", "bank"), make(chan struct{}), make(chan int)
		go func() {
			for n := 0; ; n++ {
				select {
				case <-stop:
					total <- n
					return
				case <-time.After(20 * time.Millisecond):
				}
				var got int
				if err := p.Call(w.Context(), "deposit", &got, "irmen", 1); err != nil || got != n+1 {
					t.Errorf("deposit %d: got %d, %v", n+1, got, err)
					<-stop
					total <- n
					return
				}
			}
		}()
		for i, mode := range []string{"primary", "active", "primary", "active"} {
			time.Sleep(110 * time.Millisecond)
			w.elect([]string{"b", "a"}[i%2])
			if err := w.operateAt("define", nil, "bank", `{"mode": "`+mode+`"}`); err != nil {
				t.Errorf("switch to %s: %v", mode, err)
			}
		}
		close(stop)
		w.agree(<-total)
	})
}

// TestSwitchOfEarlierLeader has a leader find a switch that was begun, and one that was committed.
func TestSwitchOfEarlierLeader(t *testing.T) {
	inTestbed(t, func(w *testbed) {
		p, s := w.proxy("b", "bank"), w.nodes["a"].service
		for i, mode := range []Mode{ModePrimary, ModeActive} {
			w.deposit(p, "deposit", 1, i+1)
			w.mustOperate("save", nil, "bank")
			w.elect("nobody")
			time.Sleep(time.Second)
			topic, _ := w.state.View().Topic(topicOf("bank"))
			begun, err := settingsIn(&topic)
			begun.NextMode, begun.Switch = mode, uint64(i+1)
			if err = errors.Join(err, s.putSettings(w.Context(), "bank", begun)); err == nil && mode == ModePrimary {
				_, err = s.append(w.Context(), "bank", numbersRecord(recordSwitched, begun.Switch))
			}
			if err != nil {
				t.Fatal(err)
			}
			w.elect("a")
			time.Sleep(10 * time.Second)
			if got := w.status().Mode; got != mode {
				t.Errorf("mode is %s, want %s", got, mode)
			}
		}
		w.deposit(p, "deposit", 1, 3)
	})
}
