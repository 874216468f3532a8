package core

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// till has methods that must not run twice.
type till struct {
	ran     atomic.Int64
	running chan struct{}
	release chan struct{}
}

func newTill() *till { return &till{running: make(chan struct{}, 10), release: make(chan struct{})} }

func (o *till) servant() *expose.Servant {
	text := []expose.Param{{Name: "text"}}
	return &expose.Servant{Class: "Till", Methods: []expose.Method{
		{Name: "pay", Contract: expose.Once, Direct: func(_ context.Context, _ *expose.Decoder, result *expose.Encoder) error {
			result.Int(int(o.ran.Add(1)))
			return nil
		}},
		{Name: "slow", Contract: expose.Once, Func: func(context.Context, []any) (any, error) {
			o.ran.Add(1)
			o.running <- struct{}{}
			<-o.release
			return "done", nil
		}},
		{Name: "echo", Contract: expose.Once, Params: text, Func: func(_ context.Context, args []any) (any, error) { return args[0], nil }},
		{Name: "fail", Contract: expose.Once, Func: func(context.Context, []any) (any, error) { return nil, python.ValueError.New("no money") }},
		{Name: "plain", Func: func(context.Context, []any) (any, error) {
			o.running <- struct{}{}
			<-o.release
			return nil, nil
		}},
	}}
}

func serveTill(t *testing.T, opts DaemonOptions) (*till, *Daemon, python.URI) {
	t.Helper()
	d, o := serve(t, opts), newTill()
	uri, err := d.Register("till", o.servant(), expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	return o, d, uri
}

// giveUp makes a call whose caller gives up once f has returned, and returns the call's id.
func giveUp(t *testing.T, p *Proxy, method string, f func()) CallID {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	err := start(func() error { return p.Call(ctx, method, nil) })
	f()
	cancel()
	failed := within(t, err)
	if OutcomeOf(failed) != CallUnknown {
		t.Fatalf("a call whose caller gave up: got %v, want an unknown outcome", failed)
	}
	return CallIDOf(failed)
}

func wantUnresolved(t *testing.T, what string, err error, outcome CallOutcome, final bool) {
	t.Helper()
	e, ok := errors.AsType[*ResolveError](err)
	if !ok || e.Outcome != outcome || e.Final != final || OutcomeOf(err) != outcome {
		t.Errorf("%s: got %v, want a ResolveError with outcome %v, final %t", what, err, outcome, final)
	}
}

// Who gives up a call can ask for its answer, on whatever connection.
func TestResolveRunningCall(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string]ProxyOptions{"shared": {}, "plain": {Plain: true}, "serpent": {Serializer: "serpent"}, "compressed": {Compress: true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o, _, uri := serveTill(t, DaemonOptions{})
			p := proxyFor(t, uri, opts)
			id := giveUp(t, p, "slow", func() { <-o.running })

			short, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
			defer cancel()
			wantUnresolved(t, "while it runs", p.Resolve(short, id, nil), CallUnknown, false)
			for range 20 { // calls that come later leave the answer where it is
				if err := p.Call(t.Context(), "pay", nil); err != nil {
					t.Fatal(err)
				}
			}
			close(o.release)
			for range 2 {
				var text string
				if err := p.Resolve(t.Context(), id, &text); err != nil || text != "done" {
					t.Errorf("got %q, %v, want done", text, err)
				}
			}
			if n := o.ran.Load(); n != 21 {
				t.Errorf("the methods ran %d times, want 21", n)
			}
		})
	}
}

// noticed tells of each write.
type noticed struct {
	net.Conn
	wrote chan struct{}
}

func (c noticed) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	select {
	case c.wrote <- struct{}{}:
	default:
	}
	return n, err
}

// A call that its client was told will never run does not, though it arrives.
func TestResolveCallOnItsWay(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string]ProxyOptions{"shared": {}, "plain": {Plain: true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o, d, uri := serveTill(t, DaemonOptions{})
			v := newValve(t, d.Addr().String())
			behind, err := python.ParseURI("PYRO:till@" + v.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			wrote := make(chan struct{}, 1)
			opts.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
				nc, err := new(net.Dialer).DialContext(ctx, network, address)
				return noticed{nc, wrote}, err
			}
			p := proxyFor(t, behind, opts)
			for range 2 {
				if err := p.Call(t.Context(), "pay", nil); err != nil {
					t.Fatal(err)
				}
			}
			v.set(true)
			<-wrote // discard the signal of the earlier calls
			id := giveUp(t, p, "pay", func() { <-wrote })
			wantUnresolved(t, "on its way", proxyFor(t, uri, ProxyOptions{}).Resolve(t.Context(), id, nil), CallNotExecuted, true)
			v.set(false)
			if err := p.Call(t.Context(), "pay", nil); err != nil { // comes behind it
				t.Fatal(err)
			}
			if n := o.ran.Load(); n != 3 {
				t.Errorf("the method ran %d times, want 3", n)
			}
		})
	}
}

func TestResolveAfterTheServerHasGone(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for name, answers := range map[string]AnswerOptions{"memory": {}, "directory": {Dir: dir}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o, d, uri := serveTill(t, DaemonOptions{Answers: answers})
			p := proxyFor(t, uri, ProxyOptions{})
			id := giveUp(t, p, "slow", func() { <-o.running })
			close(o.release)
			if err := p.Resolve(t.Context(), id, nil); err != nil {
				t.Fatal(err)
			}
			d.Close()
			wantUnresolved(t, "the server is gone", p.Resolve(t.Context(), id, nil), CallUnknown, false)

			_, _, other := serveTill(t, DaemonOptions{Answers: answers})
			var text string
			err := proxyFor(t, other, ProxyOptions{}).Resolve(t.Context(), id, &text)
			if name == "directory" {
				if err != nil || text != "done" {
					t.Errorf("another server with the directory: got %q, %v", text, err)
				}
				return
			}
			if wantUnresolved(t, "a server that does not know it", err, CallUnknown, false); !errors.Is(err, ErrUnknownCall) {
				t.Errorf("got %v, want ErrUnknownCall", err)
			}
		})
	}
}

// The keeper is asked when the server does not answer.
func TestResolveByKeeper(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	keeper := serve(t, DaemonOptions{Answers: AnswerOptions{Dir: dir}})
	o, d, uri := serveTill(t, DaemonOptions{Answers: AnswerOptions{Dir: dir, Keeper: keeper.Addr().String()}})
	p := proxyFor(t, uri, ProxyOptions{})
	id := giveUp(t, p, "slow", func() { <-o.running })
	close(o.release)
	if err := p.Resolve(t.Context(), id, nil); err != nil {
		t.Fatal(err)
	}
	d.Close()
	if err := p.Resolve(t.Context(), id, nil); err != nil {
		t.Error(err)
	}
}

// Answers are kept as they would have been sent: of any size, and exceptions as well.
func TestKeptAnswers(t *testing.T) {
	t.Parallel()
	_, d, uri := serveTill(t, DaemonOptions{})
	for _, opts := range []ProxyOptions{{}, {Plain: true}} {
		p := proxyFor(t, uri, opts)
		for _, size := range []int{0, 10, 300, 10_000, 100_000} {
			text := strings.Repeat("x", size)
			var got string
			if err := p.Call(t.Context(), "echo", &got, text); err != nil || got != text {
				t.Fatalf("%d bytes: got %.20q, %v", size, got, err)
			}
			got = ""
			if err := p.Resolve(t.Context(), lastCall(t, p), &got); err != nil || got != text {
				t.Errorf("%d bytes, kept: got %.20q, %v", size, got, err)
			}
		}
		if err := p.Call(t.Context(), "fail", nil); !errors.Is(err, python.ValueError) {
			t.Fatal(err)
		}
		if err := p.Resolve(t.Context(), lastCall(t, p), nil); !errors.Is(err, python.ValueError) || !strings.Contains(err.Error(), "no money") {
			t.Errorf("got %v, want the exception", err)
		}
	}
	if err := proxyFor(t, d.URI(daemonID), ProxyOptions{}).Call(t.Context(), "resolve_call", nil, "nonsense"); !errors.Is(err, python.ValueError) {
		t.Errorf("an id that is none: got %v, want a ValueError", err)
	}
}

// lastCall returns the id of the call that a proxy has made last.
func lastCall(t *testing.T, p *Proxy) CallID {
	t.Helper()
	if m := p.mux.Load(); m != nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		return CallID(m.c.cache.Name(m.free[len(m.free)-1].cacheSlot.Call))
	}
	c := p.idle[len(p.idle)-1]
	return CallID(c.cache.Name(c.cacheSlot.Call))
}

// Without room for its answer, a call does not run.
func TestNoRoomForAnswers(t *testing.T) {
	t.Parallel()
	o, d, uri := serveTill(t, DaemonOptions{Answers: AnswerOptions{Dir: t.TempDir()}})
	d.replyCache.Close()
	for _, opts := range []ProxyOptions{{}, {Plain: true}} {
		p := proxyFor(t, uri, opts)
		err := p.Call(t.Context(), "pay", nil)
		if OutcomeOf(err) != CallNotExecuted || !strings.Contains(err.Error(), "reply cache is full") {
			t.Errorf("got %v, want a refusal", err)
		}
		if err := p.CallOneway(t.Context(), "pay"); err != nil {
			t.Errorf("oneway: %v", err)
		}
	}
	eventually(t, func() bool { return o.ran.Load() == 2 })
}

// Calls of other methods have no id.
func TestPlainCallHasNoID(t *testing.T) {
	t.Parallel()
	o, _, uri := serveTill(t, DaemonOptions{})
	defer close(o.release)
	for _, opts := range []ProxyOptions{{}, {Plain: true}} {
		p := proxyFor(t, uri, opts)
		if err := p.Call(t.Context(), "pay", nil); err != nil {
			t.Fatal(err)
		}
		if id := giveUp(t, p, "plain", func() { <-o.running }); id != "" {
			t.Errorf("got id %q", id)
		}
	}
}

// What a server cannot tell, another member of the group can if the object notes its calls: whether
// it ran, with the result.  The servers share no directory here.
func TestResolveByOutcome(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string]ProxyOptions{"shared": {}, "plain": {Plain: true}, "serpent": {Serializer: "serpent"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var noted CallID
			running := make(chan struct{})
			pay := expose.Method{Name: "pay", Contract: expose.Once, Func: func(ctx context.Context, _ []any) (any, error) {
				noted = CallIDFrom(ctx)
				close(running)
				<-ctx.Done() // its server ends before it answers
				return nil, ctx.Err()
			}}
			var failed error
			till := expose.Options{Outcome: func(_ context.Context, call string) (any, bool, error) {
				return []int{1, 2}, call == string(noted), failed
			}}
			d, other := serve(t, DaemonOptions{}), serve(t, DaemonOptions{})
			var uris []python.URI
			for _, d := range []*Daemon{d, other} {
				uri, err := d.Register("till", &expose.Servant{Class: "Till", Methods: []expose.Method{pay}}, till)
				if err != nil {
					t.Fatal(err)
				}
				uris = append(uris, uri)
			}
			id := giveUp(t, proxyFor(t, uris[0], opts), "pay", func() { <-running })
			if id != noted || !id.IsNoted() || !id.IsShared() {
				t.Fatalf("the caller has id %q, and the method %q", id, noted)
			}
			p := proxyFor(t, uris[1], opts)
			var result []int
			if err := p.Resolve(t.Context(), id, &result); err != nil || len(result) != 2 {
				t.Errorf("a call that has run: got %v, %v", result, err)
			}
			noted = ""
			wantUnresolved(t, "a call that has not run", p.Resolve(t.Context(), id, nil), CallNotExecuted, true)
			failed = errors.New("no database")
			err := p.Resolve(t.Context(), id, nil)
			if wantUnresolved(t, "nobody can tell now", err, CallUnknown, false); !strings.Contains(err.Error(), "no database") {
				t.Errorf("got %v, want the reason", err)
			}
		})
	}
}

// Only methods that are once know an id.
func TestCallIDFrom(t *testing.T) {
	t.Parallel()
	id := func(ctx context.Context, _ *expose.Decoder, result *expose.Encoder) error {
		result.String(string(CallIDFrom(ctx)))
		return nil
	}
	uri, err := serve(t, DaemonOptions{}).Register("till", &expose.Servant{Class: "Till", Methods: []expose.Method{
		{Name: "pay", Contract: expose.Once, Direct: id}, {Name: "look", Direct: id},
	}}, expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	for _, opts := range []ProxyOptions{{}, {Plain: true}} {
		p := proxyFor(t, uri, opts)
		var first, second, look string
		for method, out := range map[string]*string{"pay": &first, "look": &look} {
			if err := p.Call(t.Context(), method, out); err != nil {
				t.Fatal(err)
			}
		}
		if err := p.Call(t.Context(), "pay", &second); err != nil || first == "" || first == second || look != "" {
			t.Errorf("got ids %q, %q and %q, %v", first, second, look, err)
		}
	}
	if id := CallIDFrom(t.Context()); id != "" {
		t.Errorf("outside of a call: got %q", id)
	}
}
