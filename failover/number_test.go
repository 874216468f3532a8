package failover

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
)

func TestNumbers(t *testing.T) {
	t.Parallel()
	var n Numbers
	a, endA := n.Next()
	b, endB := n.Next()
	if a.Session != b.Session || a.Sequence != 1 || b.Sequence != 2 || b.Floor != 1 {
		t.Fatalf("got %+v and %+v, want 1 and 2 of one session", a, b)
	}
	floor := func() uint64 {
		next, end := n.Next()
		defer end()
		return next.Floor
	}
	if endB(); floor() != 1 {
		t.Errorf("the floor is not 1 while call 1 is under way")
	}
	if endA(); floor() != 4 {
		t.Errorf("the floor is not 4 when the three calls have ended")
	}
	slow, end := n.Next()
	for range MaxUnderWay {
		_, end := n.Next()
		end()
	}
	if next, _ := n.Next(); next.Session == slow.Session {
		t.Errorf("got no new session while call %d waits and %d was given", slow.Sequence, next.Sequence)
	}
	end()
}

// till is an object whose method notes the numbers of its calls.  Every other call seems to be
// lost.
type till struct {
	mu  sync.Mutex
	got []Number
}

func (l *till) pay(ctx context.Context, _ []any) (any, error) {
	n, ok, err := NumberOf(core.CallInfoFrom(ctx))
	if !ok || err != nil {
		return nil, fmt.Errorf("number: got %v, %v", ok, err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.got = append(l.got, n); len(l.got)%2 == 1 {
		return nil, python.ConnectionClosedError.New("nobody knows whether it ran")
	}
	return nil, nil
}

// look reports whether the call has a number.
func (l *till) look(ctx context.Context, _ []any) (any, error) {
	_, ok, err := NumberOf(core.CallInfoFrom(ctx))
	return ok, err
}

// serve returns the address of a daemon that ends with the test.
func (l *till) serve(t *testing.T, opts core.DaemonOptions) python.URI {
	t.Helper()
	d, err := core.Listen(testport.Address(t), opts)
	if err != nil {
		t.Fatal(err)
	}
	uri, err := d.Register("till", &expose.Servant{Class: "Till", Methods: []expose.Method{
		{Name: "pay", Contract: expose.Numbered, Func: l.pay}, {Name: "look", Contract: expose.ReadOnly, Func: l.look}}}, expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	go d.Serve(t.Context())
	t.Cleanup(func() { d.Close() })
	return uri
}

// A call of a numbered method goes to another member when its outcome is unknown, with the number
// that it had.  Other calls get no number.  A router does the same for clients that know no
// numbers.
func TestNumberedCallKeepsItsNumber(t *testing.T) {
	t.Parallel()
	for _, routed := range []bool{false, true} {
		var l till
		members := Static(l.serve(t, core.DaemonOptions{}), l.serve(t, core.DaemonOptions{}))
		var p core.Caller = New("till", members, Options{})
		if routed {
			d, err := core.Listen(testport.Address(t), core.DaemonOptions{Forward: NewRouter(members, Options{}).Forward})
			if err != nil {
				t.Fatal(err)
			}
			go d.Serve(t.Context())
			t.Cleanup(func() { d.Close() })
			p = core.NewProxy(d.URI("till"), core.ProxyOptions{Plain: true})
		}
		defer p.Close()
		for range 2 {
			if err := p.Call(t.Context(), "pay", nil); err != nil {
				t.Fatalf("routed: %t: %v", routed, err)
			}
		}
		if got := l.got; len(got) != 4 || got[0] != got[1] || got[2] != got[3] || got[0].Sequence != 1 || got[2].Sequence != 2 || got[2].Floor != 2 {
			t.Errorf("routed: %t: got numbers %v, want 1 twice and then 2 twice", routed, got)
		}
		var numbered bool
		if err := p.Call(t.Context(), "look", &numbered); err != nil || numbered {
			t.Errorf("routed: %t: a call that only reads: got number %v, %v", routed, numbered, err)
		}
	}
}

// A program that makes a call again after a restart chooses the number, so that the servers know
// the call.
func TestChosenNumber(t *testing.T) {
	t.Parallel()
	var l till
	p := New("till", Static(l.serve(t, core.DaemonOptions{}), l.serve(t, core.DaemonOptions{})), Options{})
	defer p.Close()
	chosen := Number{Session: [16]byte{1, 2, 3}, Sequence: 7<<16 | 1, Floor: 7 << 16}
	for range 2 {
		if err := p.Call(chosen.Context(t.Context()), "pay", nil); err != nil {
			t.Fatal(err)
		}
	}
	if got := l.got; len(got) != 4 || got[0] != chosen || got[1] != chosen || got[2] != chosen || got[3] != chosen {
		t.Errorf("got numbers %v, want %v four times", got, chosen)
	}
}
