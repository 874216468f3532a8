package agents

import (
	"context"
	"errors"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/agents"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// TestEndedAgentOutlivesHost: the name of an agent that has ended leads to a host that lives.
// Stock Pyro programs have no other way to its state.
func TestEndedAgentOutlivesHost(t *testing.T) {
	t.Parallel()
	w := startTestbed(t, "--ttl", "1s")
	w.startHost(t, "site.0")
	w.awaitHost(t, "site.0")
	id, err := w.Send(t.Context(), "site.0", w.signed(t, "testdata/waiter.wasm"), "luggage", "")
	if err != nil {
		t.Fatal(err)
	}
	var want string
	if err := w.Recall(t.Context(), id, &want); err != nil || want == "" {
		t.Fatalf("recall: got %q, %v, want a state", want, err)
	}
	// byName calls the host to which the name of the agent leads, as PYRONAME does.
	byName := func(method string) (state string, err error) {
		e, err := w.names.Lookup(t.Context(), "agent."+id)
		if err != nil {
			return "", err
		}
		p := core.NewProxy(e.URI, core.ProxyOptions{})
		defer p.Close()
		err = p.Call(t.Context(), method, &state, id)
		return state, err
	}
	awaitState := func(method, when string) {
		t.Helper()
		tick, late := time.Tick(10*time.Millisecond), time.After(time.Minute)
		for {
			got, err := byName(method)
			if err == nil && got == want {
				return
			}
			select {
			case <-tick:
			case <-late:
				t.Fatalf("%s %s: got %q, %v, want %q", method, when, got, err, want)
			}
		}
	}

	w.hosts["site.0"].End(syscall.SIGKILL)
	w.startHost(t, "site.0")
	awaitState("recall", "after its host has started again at another port")

	w.startHost(t, "site.1")
	w.awaitHost(t, "site.1")
	w.hosts["site.0"].End(syscall.SIGKILL)
	awaitState("recall", "after its host has died")

	w.hosts["site.1"].End(syscall.SIGKILL)
	w.startHost(t, "site.2")
	awaitState("recall", "after all hosts have died, and a new one has come")

	if a, err := w.Find(t.Context(), id); err != nil || a.Status != agents.Ended {
		t.Errorf("got %+v, %v, want an agent that has ended", a, err)
	}
	awaitState("end", "at the new host")
}

// TestMissedAgent: a host that starts again fails to take its agent at first.  Other hosts leave
// the agent alone, since the name of its host lives, so this one has to look again.
func TestMissedAgent(t *testing.T) {
	t.Parallel()
	w := startTestbed(t, "--ttl", "1s")
	w.startHost(t, "site.0")
	w.awaitHost(t, "site.0")
	id, err := w.Send(t.Context(), "site.0", w.signed(t, "testdata/waiter.wasm"), nil, "")
	if err != nil {
		t.Fatal(err)
	}
	w.hosts["site.0"].End(syscall.SIGKILL)

	var done atomic.Int32 // transactions: the first registers the host, and the second takes the agent
	miss := func(ctx context.Context, _ python.URI, method string, run func(context.Context) error) error {
		if method == "transact" && done.CompareAndSwap(1, 2) {
			return python.RuntimeError.New("not now")
		}
		err := run(ctx)
		if method == "transact" && err == nil {
			done.Add(1)
		}
		return err
	}
	names, err1 := naming.NewClient(w.Addresses(), naming.ClientOptions{Proxy: core.ProxyOptions{Intercept: miss}})
	signers, err2 := agents.ParseSigners(w.key.Line())
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { names.Close() })
	other := &testbed{Cluster: w.Cluster, names: names}
	other.serveHost(t, agents.Options{Signers: signers, TTL: 3 * time.Second}, id)
	if done.Load() < 2 { // the agent may come before the answer to the third
		t.Errorf("%d transactions, want a second one that failed", done.Load())
	}
}

// startingHost refuses the first agent, as a host does until it learns that it has its name.
type startingHost struct{ asked atomic.Bool }

func (h *startingHost) Send(_, _ any, id string) (string, error) {
	if !h.asked.Swap(true) {
		return "", python.NamingError.New("the host site.0 has no lease now: try again")
	}
	return id, nil
}

// Others can see the name of a host before the host has the reply to its registration.
func TestSendToStartingHost(t *testing.T) {
	t.Parallel()
	w := startTestbed(t)
	serving, stop := context.WithCancel(t.Context())
	served := make(chan error, 1)
	go func() {
		served <- naming.Serve(serving, map[string]any{"site.0": new(startingHost)}, naming.ServeOptions{Nodes: w.Addresses()})
	}()
	defer func() {
		stop()
		if err := <-served; err != nil {
			t.Error(err)
		}
	}()
	w.awaitHost(t, "site.0")
	if id, err := w.Client.Send(t.Context(), "site.0", []byte("module"), nil, "early"); err != nil || id != "early" {
		t.Errorf("got %q, %v, want the id of the agent", id, err)
	}
	if _, err := w.Client.Send(t.Context(), "typo", []byte("module"), nil, ""); !errors.Is(err, naming.ErrUnknownName) {
		t.Errorf("send to a name that nobody has: got %v, want ErrUnknownName", err)
	}
}

// A host without a lease sends its callers back to the name server.
func TestHostWithoutLease(t *testing.T) {
	t.Parallel()
	host, err := agents.NewHost("site.0", nil, nil, agents.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer host.Close()
	h := localHost{methods: host.Object().Methods}
	for method, args := range map[string][]any{"call": {"a", "ping", []any{}}, "recall": {"a"}, "end": {"a"}} {
		if _, err := h.call(t, "", method, args...); !errors.Is(err, python.NamingError) {
			t.Errorf("%s: got %v, want a NamingError", method, err)
		}
	}
}
