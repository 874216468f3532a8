package conductor

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// faultyLog is a node at which a test decides what becomes of the next commit.
type faultyLog struct {
	*node
	next atomic.Pointer[func(apply func()) (fsm.Result, error)]
}

func (l *faultyLog) Apply(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	if c.Kind == fsm.KindAppend && recordKind(c.Events[0].Data[0]) == recordCommit {
		if fault := l.next.Swap(nil); fault != nil {
			return (*fault)(func() { l.node.Apply(ctx, c) })
		}
	}
	return l.node.Apply(ctx, c)
}

// loneEngine is an engine of "till" that a test drives directly, while no node leads.
type loneEngine struct {
	*tills
	*primary
	faults *faultyLog
	keys   keyPool
	stop   func()
}

func startEngine(w *tills, term uint64) *loneEngine {
	return startEngineWith(w, term, func(*Options) {})
}

func startEngineWith(w *tills, term uint64, adjust func(*Options)) *loneEngine {
	w.elect("nobody")
	time.Sleep(time.Second) // the node's own engine stops
	e := &loneEngine{tills: w, faults: &faultyLog{node: w.nodes["a"]}}
	opts := w.nodes["a"].service.opts
	adjust(&opts)
	s := New(opts)
	s.cluster = e.faults
	t, _ := s.cluster.LocalView().Topic(topicOf("till"))
	ctx, cancel := context.WithCancel(w.Context())
	a := &assignment{Service: s, ctx: ctx, object: "till", created: t.Created, term: 1000 + term, pinned: new(atomic.Uint64)}
	a.until = func(context.Context) (time.Time, error) { return time.Now().Add(time.Second), nil }
	a.definition, _ = definitionIn(&t)
	for _, text := range a.definition.Members {
		uri, _ := python.ParseURI(text)
		a.endpoints = append(a.endpoints, endpoint{uri: uri})
	}
	e.primary = newPrimary(a)
	var running sync.WaitGroup
	running.Go(func() { e.primary.run() })
	e.stop = func() { cancel(); running.Wait() }
	return e
}

// message returns a call with a new key.
func (e *loneEngine) message(method string, args ...any) *queuedCall {
	request, err := pipeline.NewRequest(method, args...)
	if err != nil {
		e.Fatal(err)
	}
	return &queuedCall{request: request, read: method == "total", key: e.keys.take(), done: make(chan struct{})}
}

func (e *loneEngine) result(c *queuedCall) (any, error) {
	message, err := e.call(e.Context(), &queuedCall{request: c.request, read: c.read, key: c.key, done: make(chan struct{})}, new(leaderRequest))
	if err != nil {
		return nil, err
	}
	reply, err := pipeline.ParseReply(message)
	if err != nil {
		return nil, err
	}
	return reply.Value()
}

func (e *loneEngine) want(c *queuedCall, want int64) {
	e.Helper()
	if got, err := e.result(c); err != nil || got != want {
		e.Errorf("%s: got %v, %v, want %d", c.request.Method(), got, err, want)
	}
}

func TestCommitWithUnknownOutcome(t *testing.T) {
	withTills(t, "p q", func(w *tills) {
		e := startEngine(w, 1)
		defer e.stop()
		for i, lands := range []bool{true, false} {
			e.faults.next.Store(new(func(apply func()) (fsm.Result, error) {
				if lands {
					apply()
				}
				return fsm.Result{}, errors.New("unknown outcome")
			}))
			e.want(e.message("add", 1), int64(i+1))
		}
		e.want(e.message("total"), 2)
	})
}

// TestReadSeesNoUncommittedChange has a read run behind a call whose commit takes long and fails.
func TestReadSeesNoUncommittedChange(t *testing.T) {
	withTills(t, "p", func(w *tills) {
		e := startEngine(w, 1)
		defer e.stop()
		e.want(e.message("add", 1), 1)
		e.faults.next.Store(new(func(func()) (fsm.Result, error) {
			time.Sleep(time.Second)
			return fsm.Result{Code: fsm.DiskFull, Text: "a"}, nil
		}))
		var call sync.WaitGroup
		call.Go(func() {
			if got, err := e.result(e.message("add", 10)); !errors.Is(err, python.PyroError) {
				t.Errorf("with a full disk: got %v, %v, want a PyroError", got, err)
			}
		})
		time.Sleep(100 * time.Millisecond)
		e.want(e.message("total"), 1)
		call.Wait()
	})
}

// TestSealKeepsStateAndKeys seals during a call.  The next engine has its state and its reply.
func TestSealKeepsStateAndKeys(t *testing.T) {
	withTills(t, "p q", func(w *tills) {
		e := startEngine(w, 1)
		e.want(e.message("add", 1), 1)
		slow := e.message("slowly", 1)
		var call sync.WaitGroup
		call.Go(func() { e.want(slow, 2) })
		time.Sleep(100 * time.Millisecond)
		state, err := e.seal(w.Context())
		call.Wait()
		e.stop()
		if topic, _ := e.topic(); err != nil || topic.First != state.through+1 {
			t.Fatalf("seal: %v; the log begins at %d, want it to begin with the checkpoint", err, topic.First)
		}
		e = startEngine(w, 2)
		defer e.stop()
		e.want(slow, 2)
		e.want(e.message("total"), 2)
	})
}

func TestPrimarySkipsAndLeaves(t *testing.T) {
	withTills(t, "p q r", func(w *tills) {
		e := startEngine(w, 1)
		defer e.stop()
		e.want(e.message("add", 1), 1)
		if _, err := e.skip(w.Context()); err != errNothingToSkip {
			t.Errorf("skip when idle: got %v, want %v", err, errNothingToSkip)
		}
		var call sync.WaitGroup
		call.Go(func() {
			if got, err := e.result(e.message("slowly", 10)); !errors.Is(err, python.PyroError) {
				t.Errorf("the skipped call: got %v, %v, want a PyroError", got, err)
			}
		})
		time.Sleep(700 * time.Millisecond)
		if method, err := e.skip(w.Context()); err != nil || method != "slowly" {
			t.Errorf("skip: got %q, %v, want slowly", method, err)
		}
		call.Wait()

		call.Go(func() { e.want(e.message("slowly", 1), 2) })
		time.Sleep(500 * time.Millisecond)
		var stay []endpoint
		for i, m := range e.primary.status().Members {
			if !m.Primary {
				stay = append(stay, e.endpoints[i])
			}
		}
		e.setMembers(w.Context(), stay)
		call.Wait()
		e.want(e.message("add", 1), 3)
	})
}

// TestDeposedLeaderCannotCommit delays a commit until the next leader has committed another state.
func TestDeposedLeaderCannotCommit(t *testing.T) {
	withTills(t, "p q", func(w *tills) {
		old := startEngine(w, 1)
		old.want(old.message("add", 1), 1)
		late := make(chan struct{})
		old.faults.next.Store(new(func(apply func()) (fsm.Result, error) {
			<-late
			apply()
			return fsm.Result{}, context.Canceled
		}))
		var wg sync.WaitGroup
		wg.Go(func() { old.result(old.message("add", 10)) })
		time.Sleep(100 * time.Millisecond)
		wg.Go(old.stop)
		e := startEngine(w, 2)
		e.want(e.message("add", 1), 2)
		close(late)
		wg.Wait()
		e.stop()
		e = startEngine(w, 3)
		defer e.stop()
		e.want(e.message("total"), 2)
	})
}
