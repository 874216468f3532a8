package conductor

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// till is the class of the members in the tests of primary mode.
type till struct {
	daemon *core.Daemon
	frozen chan struct{} // while it is open, the server neither runs Add nor accepts connections

	savingTime atomic.Int64 // how long GetState takes, as a time.Duration

	mu     sync.Mutex
	total  int
	broken bool
}

func (t *till) Add(n int) int {
	t.mu.Lock()
	frozen := t.frozen
	t.mu.Unlock()
	if frozen != nil {
		<-frozen
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.total += n
	return t.total
}
func (t *till) Slowly(n int) int { time.Sleep(time.Second); return t.Add(n) }
func (t *till) Total() int       { return t.Add(0) }
func (t *till) Crash()           { t.daemon.Close() }
func (t *till) Fail(n int) error { t.Add(n); return python.ValueError.New("after a change") }

func (t *till) Report() int { return t.Slowly(0) }

func (t *till) Link(text string) ([]any, error) {
	uri, err := python.ParseURI(text)
	return []any{python.ProxyState{URI: uri}}, err
}

func (t *till) Spoil() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.total, t.broken = -1, true
}

func (t *till) GetState() (int, error) {
	time.Sleep(time.Duration(t.savingTime.Load()))
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.broken {
		return 0, python.TypeError.New("a Decimal")
	}
	return t.total, nil
}

func (t *till) SetState(total int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.total, t.broken = total, false
}

// tills is the object "till" in primary mode.
type tills struct {
	*testbed
	byURI map[string]*till
}

func withTills(t *testing.T, hosts string, f func(w *tills)) {
	inTestbed(t, func(base *testbed) {
		w := &tills{base, map[string]*till{}}
		d := Definition{Get: "get_state", Set: "set_state", Read: []string{"total", "report"}, Mode: ModePrimary}
		var served sync.WaitGroup
		defer served.Wait()
		for host := range strings.FieldsSeq(hosts) {
			daemon, err := core.NewDaemon(w.listen(host), core.DaemonOptions{})
			if err != nil {
				w.Fatal(err)
			}
			defer daemon.Close()
			uri := "PYRO:till@" + host + ":1"
			w.byURI[uri], d.Members = &till{daemon: daemon}, append(d.Members, uri)
			if _, err := daemon.Register("till", w.byURI[uri], expose.Options{}); err != nil {
				w.Fatal(err)
			}
			served.Go(func() { daemon.Serve(context.Background()) })
		}
		w.create(&d)
		f(w)
	})
}

// create writes the definition and the first checkpoint into the log, while no node leads.
func (w *tills) create(d *Definition) {
	w.elect("nobody")
	uri, _ := python.ParseURI(d.Members[0])
	conn, err := pipeline.Dial(w.Context(), uri, core.ProxyOptions{Dial: w.dial})
	if err != nil {
		w.Fatal(err)
	}
	defer conn.Close()
	get, _ := pipeline.NewRequest(d.Get)
	if err := conn.Send(get); err != nil {
		w.Fatal(err)
	}
	state, err := conn.Receive()
	if err != nil {
		w.Fatal(err)
	}
	settings, _ := json.Marshal(d)
	a := w.nodes["a"]
	if _, err := a.Apply(w.Context(), fsm.Command{Kind: fsm.KindPutTopic, Name: topicOf("till"), Settings: string(settings)}); err != nil {
		w.Fatal(err)
	}
	if _, _, err := a.service.saveState(w.Context(), "till", &savedState{state: plainState(state.Message)}); err != nil {
		w.Fatal(err)
	}
	w.elect("a")
}

func (w *tills) expect(p *core.Proxy, want int, method string, args ...any) {
	w.Helper()
	var got int
	if err := p.Call(w.Context(), method, &got, args...); err != nil || got != want {
		w.Errorf("%s%v: got %d, %v, want %d", method, args, got, err, want)
	}
}

func (w *tills) expectError(p *core.Proxy, want, method string, args ...any) {
	w.Helper()
	if err := p.Call(w.Context(), method, nil, args...); err == nil || !strings.Contains(err.Error(), want) {
		w.Errorf("%s%v: got %v, want an error with %q", method, args, err, want)
	}
}

func (w *tills) primary() (uri string) {
	w.Helper()
	var s Status
	text, err := w.nodes["b"].service.callLeader(w.Context(), &leaderRequest{kind: requestStatus, object: "till"})
	if err = errors.Join(err, json.Unmarshal(text, &s)); err != nil {
		w.Fatal(err)
	}
	for _, m := range s.Members {
		if m.Primary {
			return m.URI
		}
	}
	w.Fatalf("no primary in %+v", s)
	return ""
}

// TestPrimaryCommitsEveryChange loses the primary after an exception and a one-way call.
func TestPrimaryCommitsEveryChange(t *testing.T) {
	withTills(t, "p q r", func(w *tills) {
		p := w.proxy("b", "till")
		w.expect(p, 1, "add", 1)
		w.expectError(p, "after a change", "fail", 2)
		if err := p.CallOneway(w.Context(), "add", 4); err != nil {
			t.Error(err)
		}
		w.expect(p, 7, "total")
		w.expectError(p, "only the nodes may call it", "set_state", 0)
		w.byURI[w.primary()].daemon.Close()
		w.expect(p, 8, "add", 1)
	})
}

func TestPrimaryRollsBackUnsavableState(t *testing.T) {
	withTills(t, "p", func(w *tills) {
		p := w.proxy("b", "till")
		w.expect(p, 1, "add", 1)
		w.expectError(p, "a Decimal", "spoil")
		w.expect(p, 1, "total")
		w.expect(p, 2, "add", 1)
	})
}

// TestPrimaryPoison has a call that crashes two members, and not the third.
func TestPrimaryPoison(t *testing.T) {
	withTills(t, "p q r", func(w *tills) {
		p := w.proxy("b", "till")
		w.expect(p, 1, "add", 1)
		w.expectError(p, "both attempts", "crash")
		w.expect(p, 2, "add", 1)
	})
}

func TestPrimaryHangs(t *testing.T) {
	withTills(t, "p q r", func(w *tills) {
		p := w.proxy("b", "till")
		w.expect(p, 1, "add", 1)
		uri := w.primary()
		hung, frozen := w.byURI[uri], make(chan struct{})
		hung.mu.Lock()
		hung.frozen = frozen
		hung.mu.Unlock()
		w.stopAccepting(strings.TrimPrefix(uri, "PYRO:till@"))
		w.expect(p, 2, "add", 1)
		w.expect(p, 3, "add", 1)
		close(frozen)
		time.Sleep(time.Minute)
		if got := hung.Total(); got != 3 {
			t.Errorf("the former primary has %d, want 3", got)
		}
	})
}

// TestPrimaryLeaderChanges changes the leader during a slow call, which goes on at its member.  The
// deposed leader does not know at first, and must not commit it.
func TestPrimaryLeaderChanges(t *testing.T) {
	for _, hosts := range []string{"p", "p q r"} {
		t.Run(hosts, func(t *testing.T) {
			withTills(t, hosts, func(w *tills) {
				p := w.proxy("b", "till")
				w.expect(p, 1, "add", 1)
				before := w.primary()
				var call sync.WaitGroup
				call.Go(func() { w.expect(p, 2, "slowly", 1) })
				time.Sleep(300 * time.Millisecond)
				w.mu.Lock()
				depose := w.depose
				w.depose = nil
				w.mu.Unlock()
				w.elect("b")
				call.Wait()
				if len(w.byURI) > 1 && w.primary() == before {
					t.Errorf("the new leader uses the former primary %s", before)
				}
				w.expect(p, 3, "add", 1)
				depose()
				time.Sleep(2 * time.Minute)
				w.elect("a")
				w.expect(p, 3, "total")
			})
		})
	}
}

// TestPrimaryRunsEachCallOnce has concurrent clients while the leader changes again and again.
func TestPrimaryRunsEachCallOnce(t *testing.T) {
	withTills(t, "p q r", func(w *tills) {
		const clients, calls = 8, 20
		var wg sync.WaitGroup
		var seen sync.Map
		for i := range clients {
			p := w.proxy([]string{"a", "b"}[i%2], "till")
			wg.Go(func() {
				for range calls {
					var got int
					err := p.Call(w.Context(), "add", &got, 1)
					if _, twice := seen.LoadOrStore(got, true); err != nil || twice {
						t.Errorf("add: got %d, %v, want a new total", got, err)
					}
					time.Sleep(100 * time.Millisecond)
				}
			})
		}
		for i := range 9 {
			time.Sleep(200 * time.Millisecond)
			w.elect([]string{"b", "a"}[i%2])
		}
		wg.Wait()
		w.expect(w.proxy("a", "till"), clients*calls, "total")
	})
}

// TestSlowReadRunsOnce reads through a follower.  Another run would make it take longer.
func TestSlowReadRunsOnce(t *testing.T) {
	withTills(t, "p q", func(w *tills) {
		p := w.proxy("b", "till")
		w.expect(p, 1, "add", 1)
		began := time.Now()
		w.expect(p, 1, "report")
		if took := time.Since(began); took != time.Second {
			t.Errorf("a read of 1s took %v of simulated time", took)
		}
	})
}

func TestReturnedObjectIsRefused(t *testing.T) {
	withTills(t, "p", func(w *tills) {
		p := w.proxy("b", "till")
		w.expectError(p, "returns a Pyro object of one member", "link", "PYRO:account@p:1")
		if err := p.Call(w.Context(), "link", nil, "PYRO:printer@elsewhere:2"); err != nil {
			t.Errorf("a proxy of another server: %v", err)
		}
	})
}
