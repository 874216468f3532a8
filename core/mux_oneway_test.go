package core

import (
	"context"
	"errors"
	"net"
	"reflect"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/internal/msgpack"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Each oneway call of a packed message runs once, whatever becomes of those before it: one fails,
// one panics, one has too many arguments, and two wait for the last.
func TestOnewayRun(t *testing.T) {
	t.Parallel()
	const calls, fails, panics, wrong, waits, waitsToo = 600, 100, 200, 250, 300, 400
	var mu sync.Mutex
	var ran []int
	failed := make(chan struct{}, calls)
	last, all := make(chan struct{}), make(chan struct{})
	ended := func(n int) {
		mu.Lock()
		defer mu.Unlock()
		if ran = append(ran, n); len(ran) == calls-1 {
			close(all)
		}
	}
	servant := &expose.Servant{Class: "Steps", Methods: []expose.Method{
		{Name: "other", Params: []expose.Param{{Name: "n"}}, Direct: func(_ context.Context, args *expose.Decoder, _ *expose.Encoder) error {
			ended(args.Int())
			return nil
		}},
		{Name: "step", Params: []expose.Param{{Name: "n"}}, Direct: func(ctx context.Context, args *expose.Decoder, result *expose.Encoder) error {
			n := args.Int()
			defer ended(n)
			switch n {
			case fails:
				return errors.New("no")
			case panics:
				panic("no")
			case waits, waitsToo:
				select {
				case <-last:
				case <-ctx.Done():
				}
			case calls - 1:
				close(last)
			}
			result.String("nobody reads this")
			return nil
		}},
	}}
	d := serve(t, DaemonOptions{CallFailed: func(context.Context, error) { failed <- struct{}{} }})
	if _, err := d.Register("steps", servant, expose.Options{}); err != nil {
		t.Fatal(err)
	}
	c := connectPacked(t, d, "steps")
	parts := make([][]byte, calls)
	for n := range parts {
		switch {
		case n == wrong:
			parts[n] = c.call(wire.PackedOneway, "step", n, n)
		case n%50 == 49 && n != calls-1:
			parts[n] = c.call(wire.PackedOneway, "other", n)
		default:
			parts[n] = c.call(wire.PackedOneway, "step", n)
		}
	}
	c.sendBytes(packed(wire.PackedInvoke, parts...))
	within(t, all)
	for range 3 {
		within(t, failed)
	}
	mu.Lock()
	defer mu.Unlock()
	slices.Sort(ran)
	want := 0
	for _, n := range ran {
		if want == wrong {
			want++
		}
		if n != want {
			t.Fatalf("call %d ran where %d should have", n, want)
		}
		want++
	}
	if n := len(failed); n > 0 {
		t.Errorf("%d calls failed, want 3", n+3)
	}
}

// recordingConn notes the first arguments of the oneway calls that are written.
type recordingConn struct {
	answeringConn
	noted []int64
}

func (c *recordingConn) Write(p []byte) (int, error) {
	for b := p; len(b) > 0; {
		m, rest, err := wire.ParseMessage(b, wire.MaxSendBytes)
		if err != nil {
			return 0, err
		}
		for calls := m.Payload; m.Flags&wire.FlagPacked != 0 && len(calls) > 0; {
			var call wire.Message
			if _, calls, err = wire.CutCall(calls, &call); err != nil {
				return 0, err
			}
			if v, n := msgpack.ScanInt(call.Payload[1:]); call.Flags&wire.FlagOneway != 0 && n > 0 {
				c.noted = append(c.noted, v)
			}
		}
		b = rest
	}
	return c.answeringConn.Write(p)
}

// Oneway calls are written in the order in which they were made, and before a later call whose
// caller waits.
func TestOnewayOrder(t *testing.T) {
	t.Parallel()
	conn := &recordingConn{ready: make(chan struct{}, 1)}
	p := NewProxy(python.URI{Protocol: python.ProtocolObject, Object: "typed", Host: "localhost", Port: 1}, ProxyOptions{
		Dial: func(context.Context, string, string) (net.Conn, error) { return conn, nil }})
	defer p.Close()
	const calls = 20_000
	ctx := context.Background()
	bounded, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for n := range calls {
		ctx := ctx
		if n%1000 == 999 {
			ctx = bounded
		}
		if err := p.CallOneway(ctx, "add", n, 1); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.Call(ctx, "add", nil, 1, 2); err != nil {
		t.Fatal(err)
	}
	conn.mu.Lock()
	defer conn.mu.Unlock()
	if len(conn.noted) != calls {
		t.Fatalf("%d calls were written, want %d", len(conn.noted), calls)
	}
	for n, v := range conn.noted {
		if v != int64(n) {
			t.Fatalf("call %d was written as number %d", v, n)
		}
	}
}

// Free leaves nothing that the next call would take for its own.
func TestFreeOfOnewayCall(t *testing.T) { // not parallel: it looks at what it has freed
	for name, use := range map[string]func(v *Invocation){
		"small":        func(v *Invocation) { v.sent = 9 },
		"no keywords":  func(v *Invocation) { v.Kwargs(python.Kwargs{}) },
		"keywords":     func(v *Invocation) { v.Kwargs(python.Kwargs{"a": 1}) },
		"large":        func(v *Invocation) { v.Args.Bytes(make([]byte, wire.LargeBytes)) },
		"not encoded":  func(v *Invocation) { v.Args.Value(func() {}) },
		"a replacer":   func(v *Invocation) { v.Args.Replacer = autoproxy{} },
		"by name":      func(v *Invocation) { v.named, v.args = true, []any{1} },
		"a result":     func(v *Invocation) { v.setValue(nil) },
		"read in vain": func(v *Invocation) { v.Result.Int() },
	} {
		v := NewInvocation("note")
		v.Oneway()
		v.Args.Int(1)
		use(v)
		v.Free()
		got := *v
		got.method, got.Result.Fault = "", nil // NewInvocation sets these
		if len(got.Args.B)+len(got.reply) == 0 {
			got.Args.B, got.reply = nil, nil
		}
		if !reflect.DeepEqual(got, Invocation{}) {
			t.Errorf("%s: got %+v after Free, want nothing", name, got)
		}
	}
}
