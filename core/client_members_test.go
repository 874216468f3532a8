package core

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
)

// TestDeclaredDeadline has calls end when the server's contract says so, or earlier if the caller
// does.
func TestDeclaredDeadline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, d, _ := serveInMemory(t, DaemonOptions{})
		uri, err := d.Register("slow", &expose.Servant{Class: "Slow", Methods: []expose.Method{
			{Name: "timeout", Contract: expose.Plain.Within(time.Minute), Func: func(ctx context.Context, _ []any) (any, error) {
				deadline, _ := ctx.Deadline()
				return time.Until(deadline).Seconds(), nil
			}},
			{Name: "hang", Contract: expose.ReadOnly.Within(50 * time.Millisecond), Func: func(context.Context, []any) (any, error) {
				<-t.Context().Done()
				return nil, nil
			}},
		}}, expose.Options{})
		if err != nil {
			t.Fatal(err)
		}
		for _, tt := range []struct {
			name        string
			own         time.Duration
			least, most float64 // seconds that the method has
		}{
			{"none", 0, 40, 60.01},
			{"later", time.Hour, 40, 60.01},
			{"earlier", 30 * time.Second, 10, 30.01},
		} {
			p := proxyInMemory(t, d, uri, ProxyOptions{})
			defer p.Close()
			ctx := t.Context()
			if tt.own > 0 {
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, tt.own)
				defer cancel()
			}
			for _, which := range []string{"first", "second"} {
				var got float64
				if err := p.Call(ctx, "timeout", &got); err != nil || got < tt.least || got > tt.most {
					t.Errorf("deadline of the caller: %s, %s call: the method has %.2f s, error %v, want %v to %v", tt.name, which, got, err, tt.least, tt.most)
				}
			}
		}
		for _, opts := range []ProxyOptions{{}, {Plain: true}, {Serializer: "serpent"}} {
			p := proxyInMemory(t, d, uri, opts)
			defer p.Close()
			for range 2 {
				if err := p.Call(t.Context(), "hang", nil); OutcomeOf(err) != CallUnknown {
					t.Errorf("%+v: a call that takes longer than declared: got %v, want that its outcome is unknown", opts, err)
				}
			}
		}
	})
}
