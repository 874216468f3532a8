package core

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/once"
)

// numbered returns a context whose call has a number: that of a call in a step of an agent.
func numbered(ctx context.Context, step, call uint64) context.Context {
	b := binary.BigEndian.AppendUint64(make([]byte, 16), step<<16|call)
	return WithAnnotations(ctx, Annotations{once.Annotation: binary.BigEndian.AppendUint64(b, step<<16)})
}

// TestNumberedCalls: a method that is to run once runs each number once.  A call that was left
// behind is refused, and calls without a number run each time.
func TestNumberedCalls(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string]ProxyOptions{"shared": {}, "plain": {Plain: true}, "serpent": {Serializer: "serpent"}, "compressed": {Compress: true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, _, uri := serveTill(t, DaemonOptions{})
			p := proxyFor(t, uri, opts)
			for i, tt := range []struct {
				ctx  context.Context
				want string
			}{
				{numbered(t.Context(), 1, 1), "1 <nil>"},
				{numbered(t.Context(), 1, 2), "2 <nil>"},
				{numbered(t.Context(), 1, 1), "1 <nil>"},
				{t.Context(), "3 <nil>"},
				{numbered(t.Context(), 2, 1), "4 <nil>"},
				{numbered(t.Context(), 1, 1), "0 RuntimeError: the agent has moved on since this call"},
				{t.Context(), "5 <nil>"},
				{numbered(t.Context(), 2, 1), "4 <nil>"},
			} {
				var n int
				err := p.Call(tt.ctx, "pay", &n)
				if got := fmt.Sprint(n, " ", err); got != tt.want {
					t.Errorf("call %d: got %s, want %s", i, got, tt.want)
				}
			}
			for range 2 {
				if err := p.Call(numbered(t.Context(), 3, 1), "fail", nil); !errors.Is(err, python.ValueError) {
					t.Errorf("got %v, want the error of the method", err)
				}
			}
			short := WithAnnotations(t.Context(), Annotations{once.Annotation: []byte("short")})
			if err := p.Call(short, "pay", nil); !errors.Is(err, python.ProtocolError) {
				t.Errorf("got %v, want a ProtocolError", err)
			}
		})
	}
}

// TestNumberedCallAtATime: a call that is made again while the first one runs waits for that.
func TestNumberedCallAtATime(t *testing.T) {
	t.Parallel()
	o, _, uri := serveTill(t, DaemonOptions{})
	var calls []<-chan error
	for range 5 {
		p := proxyFor(t, uri, ProxyOptions{})
		calls = append(calls, start(func() error { return p.Call(numbered(t.Context(), 1, 1), "slow", nil) }))
	}
	<-o.running
	close(o.release)
	for _, call := range calls {
		if err := within(t, call); err != nil {
			t.Error(err)
		}
	}
	if n := o.ran.Load(); n != 1 {
		t.Errorf("the method ran %d times, want once", n)
	}
}
