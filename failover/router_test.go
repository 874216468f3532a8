package failover_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
)

// route serves a router to the given members until the test ends, and returns the group's address
// there.
func route(t *testing.T, members ...*server) python.URI {
	t.Helper()
	uris := make([]python.URI, len(members))
	for i, m := range members {
		uris[i] = m.uri
	}
	return routeBy(t, failover.Static(uris...)).URI("accounts")
}

func routeBy(t *testing.T, r failover.Resolver) *core.Daemon {
	t.Helper()
	return serveRouter(t, failover.NewRouter(r, forBusyMachine(failover.Options{})))
}

func serveRouter(t *testing.T, r *failover.Router) *core.Daemon {
	t.Helper()
	d, err := core.Listen(testport.Address(t), core.DaemonOptions{Forward: r.Forward})
	if err != nil {
		t.Fatal(err)
	}
	var served sync.WaitGroup
	served.Go(func() { d.Serve(context.Background()) })
	t.Cleanup(func() {
		d.Close()
		served.Wait()
	})
	return d
}

// stock returns a proxy that speaks as Python's do.
func stock(t *testing.T, uri python.URI) *core.Proxy {
	p := core.NewProxy(uri, core.ProxyOptions{Serializer: "serpent", Plain: true, MaxConns: 1})
	t.Cleanup(func() { p.Close() })
	return p
}

// TestRouterStays has clients that stay with their member until it dies between two calls, which
// they do not notice.
func TestRouterStays(t *testing.T) {
	t.Parallel()
	l := &ledger{runs: make(map[int]int)}
	members := map[string]*server{}
	var all []*server
	for i := range 3 {
		name := fmt.Sprint("member ", i)
		members[name] = start(t, name, l)
		all = append(all, members[name])
	}
	uri := route(t, all...)
	p := stock(t, uri)
	call := func() (name string) {
		t.Helper()
		if err := p.Call(t.Context(), "deposit", &name, 0); err != nil {
			t.Fatal(err)
		}
		return name
	}
	first := call()
	for range 10 {
		if name := call(); name != first {
			t.Fatalf("got %s after %s", name, first)
		}
	}
	members[first].listener.kill()
	second := call()
	if second == first {
		t.Errorf("%s answers after its end", first)
	}
	if name := call(); name != second {
		t.Errorf("got %s after %s", name, second)
	}
	if runs := l.runs[0]; runs != 13 {
		t.Errorf("13 calls ran %d times", runs)
	}
}

// TestRouterDuringCall kills the member that a call is under way at.
func TestRouterDuringCall(t *testing.T) {
	t.Parallel()
	for _, method := range []string{"wait", "wait_plainly"} {
		t.Run(method, func(t *testing.T) {
			t.Parallel()
			l := &ledger{runs: make(map[int]int)}
			a, b := start(t, "a", l), start(t, "b", l)
			p := stock(t, route(t, a, b))
			var got string
			done := make(chan error, 1)
			go func() { done <- p.Call(t.Context(), method, &got) }()
			var other *server
			select {
			case <-a.bank.waiting:
				other = b
				close(b.bank.block)
				a.listener.kill()
			case <-b.bank.waiting:
				other = a
				close(a.bank.block)
				b.listener.kill()
			}
			err := <-done
			if method == "wait" {
				if err != nil || got != other.bank.name {
					t.Errorf("got %q, %v, want %q", got, err, other.bank.name)
				}
				return
			}
			// A stock server that dies is a ConnectionClosedError as well.
			e, ok := errors.AsType[*python.Exception](err)
			if !ok || e.Class != python.ConnectionClosedError || core.OutcomeOf(err) == core.CallNotExecuted {
				t.Errorf("got %v, want a ConnectionClosedError that says nothing of the outcome", err)
			}
			select {
			case <-other.bank.waiting:
				t.Error("the call was repeated")
			default:
			}
			if err := p.Call(t.Context(), "deposit", &got, 1); err != nil || got != other.bank.name {
				t.Errorf("the call after it: got %q, %v, want %q", got, err, other.bank.name)
			}
		})
	}
}

// TestRouterRefuses has the errors of clients that cannot be connected.
func TestRouterRefuses(t *testing.T) {
	t.Parallel()
	unknown := resolverFunc(func(name string) (failover.Group, error) {
		return failover.Group{}, python.NamingError.New("unknown name: %s", name)
	})
	refuses := func(t *testing.T, uri python.URI, want string) {
		t.Helper()
		err := stock(t, uri).Call(t.Context(), "deposit", nil, 1)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	t.Run("unknown name", func(t *testing.T) {
		t.Parallel()
		refuses(t, routeBy(t, unknown).URI("accounts"), "rejected: unknown object")
	})
	t.Run("a circle", func(t *testing.T) {
		t.Parallel()
		var first *core.Daemon
		back := resolverFunc(func(name string) (failover.Group, error) {
			return failover.Group{Name: name, Members: []failover.Member{{URI: first.URI(name), Alive: true}}}, nil
		})
		first = routeBy(t, back)
		refuses(t, first.URI("accounts"), "unknown object")
	})
	t.Run("credentials", func(t *testing.T) {
		t.Parallel()
		member, err := core.Listen(testport.Address(t), core.DaemonOptions{ValidateHandshake: func(ctx context.Context, handshake any) (any, error) {
			if info := core.CallInfoFrom(ctx); len(info.Annotations["PCFW"]) == 0 {
				t.Errorf("a member does not hear of the client: annotations %q", info.Annotations)
			}
			return nil, fmt.Errorf("you said %v", handshake)
		}})
		if err != nil {
			t.Fatal(err)
		}
		uri, err := member.Register("bank", &bank{}, expose.Options{})
		if err != nil {
			t.Fatal(err)
		}
		var served sync.WaitGroup
		served.Go(func() { member.Serve(context.Background()) })
		defer served.Wait()
		defer member.Close()
		refuses(t, routeBy(t, failover.Static(uri)).URI("accounts"), "you said hello")
	})
}

type resolverFunc func(name string) (failover.Group, error)

func (f resolverFunc) Group(_ context.Context, name string) (failover.Group, error) { return f(name) }

// TestRouterBatch repeats a batch of read-only methods, and no other.
func TestRouterBatch(t *testing.T) {
	t.Parallel()
	for _, last := range []string{"balance", "deposit"} {
		t.Run(last, func(t *testing.T) {
			t.Parallel()
			l := &ledger{runs: make(map[int]int)}
			a, b := start(t, "a", l), start(t, "b", l)
			p := stock(t, route(t, a, b))
			done := make(chan error, 1)
			go func() {
				var errs []error
				for _, err := range p.Batch().Call("wait").Call(last, 1).Do(t.Context()) {
					errs = append(errs, err)
				}
				done <- errors.Join(errs...)
			}()
			select {
			case <-a.bank.waiting:
				close(b.bank.block)
				a.listener.kill()
			case <-b.bank.waiting:
				close(a.bank.block)
				b.listener.kill()
			}
			if err := <-done; (err == nil) != (last == "balance") {
				t.Errorf("got %v", err)
			}
		})
	}
}

// outcomes counts the calls that it is told of.
type outcomes [4]atomic.Int32

func (o *outcomes) Group(string) failover.GroupObserver { return o }
func (o *outcomes) ObserveEvent(failover.Event)         {}
func (o *outcomes) ObserveCall(c core.Observation)      { o[c.Outcome].Add(1) }

// TestRouterIsObserved has a client that calls twice, and one that cannot be connected.
func TestRouterIsObserved(t *testing.T) {
	t.Parallel()
	m := start(t, "member", &ledger{runs: make(map[int]int)})
	var seen outcomes
	r := failover.NewRouter(failover.Static(m.uri), forBusyMachine(failover.Options{Observer: &seen}))
	d := serveRouter(t, r)
	p := stock(t, d.URI("accounts"))
	for range 2 {
		if err := p.Call(t.Context(), "deposit", nil, 0); err != nil {
			t.Fatal(err)
		}
	}
	if got := seen[core.CallOK].Load(); got != 2 || r.Clients() != 1 {
		t.Errorf("after two calls: got %d calls and %d clients, want 2 and 1", got, r.Clients())
	}
	m.listener.kill()
	d = serveRouter(t, failover.NewRouter(failover.Static(m.uri), failover.Options{Observer: &seen, CallTimeout: 50 * time.Millisecond}))
	if err := stock(t, d.URI("accounts")).Call(t.Context(), "deposit", nil, 0); err == nil {
		t.Error("a call without a member: got no error")
	}
	if got := seen[core.CallNotExecuted].Load(); got != 1 {
		t.Errorf("after a client that could not be connected: got %d failed calls, want 1", got)
	}
}

// ignorant is the connection of a client that does not know contracts.
type ignorant struct{ net.Conn }

func (c ignorant) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	copy(b, bytes.ReplaceAll(b[:n], []byte("PCCT"), []byte("XXXX")))
	return n, err
}

// TestRouterDeclaredDeadline has a node give up a call for a client that would wait for good.
func TestRouterDeclaredDeadline(t *testing.T) {
	t.Parallel()
	ended := make(chan struct{})
	uri := serveServant(t, &expose.Servant{Class: "Slow", Methods: []expose.Method{
		{Name: "hang", Contract: expose.ReadOnly.Within(50 * time.Millisecond), Func: func(context.Context, []any) (any, error) {
			<-ended
			return nil, nil
		}},
		{Name: "now", Func: func(context.Context, []any) (any, error) { return "now", nil }},
	}})
	t.Cleanup(func() { close(ended) }) // before the server waits for its calls
	p := core.NewProxy(routeBy(t, failover.Static(uri)).URI("slow"), core.ProxyOptions{
		Serializer: "serpent", Plain: true, Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			nc, err := new(net.Dialer).DialContext(ctx, network, address)
			return ignorant{nc}, err
		},
	})
	defer p.Close()
	if err := p.Call(t.Context(), "hang", nil); !errors.Is(err, python.CommunicationError) {
		t.Errorf("a call that takes longer than declared: got %v, want a CommunicationError", err)
	}
	var got string
	if err := p.Call(t.Context(), "now", &got); err != nil || got != "now" {
		t.Errorf("the next call: got %q, %v", got, err)
	}
}
