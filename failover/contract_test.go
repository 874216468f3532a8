package failover

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
)

func TestMergeContracts(t *testing.T) {
	t.Parallel()
	plain, idempotent, readOnly, once := expose.Plain, expose.Idempotent, expose.ReadOnly, expose.Once
	for _, tt := range []struct{ caller, server, want expose.Contract }{
		{plain, plain, plain},
		{plain, idempotent, idempotent},
		{readOnly, idempotent, readOnly},
		{plain, once, once},
		{idempotent, once, idempotent},
		{plain, expose.Numbered, expose.Numbered},
		{idempotent, expose.Numbered, expose.Numbered},
		{expose.Numbered, plain, plain},
		{idempotent, idempotent.Hedged(), idempotent.Hedged()},
		{readOnly, idempotent.Hedged(), readOnly},
		{plain, readOnly.Within(time.Second), readOnly.Within(time.Second)},
		{plain.Within(time.Minute), readOnly.Within(time.Second), readOnly.Within(time.Second)},
		{once, plain, plain},
		{once, idempotent, idempotent},
		{once.Within(time.Minute), once, once.Within(time.Minute)},
	} {
		if got := mergeContracts(tt.caller, tt.server); got != tt.want {
			t.Errorf("caller %v, server %v: got %v, want %v", tt.caller, tt.server, got, tt.want)
		}
	}
}

// Only the server can say that it keeps answers.
func TestMergeContractsOnce(t *testing.T) {
	t.Parallel()
	if got := mergeContracts(expose.Plain, expose.Once); got != expose.Once {
		t.Errorf("by the server: got %v", got)
	}
	if got := mergeContracts(expose.Once, expose.Plain); got != expose.Plain {
		t.Errorf("by the caller: got %v", got)
	}
}

// A deadline that the server declares counts for the call with all its attempts.  It replaces
// CallTimeout, and later deadlines of callers.
func TestDeclaredDeadline(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name     string
		own      time.Duration // the caller's timeout; 0: none
		declared expose.Contract
		want     time.Duration
	}{
		{"none declared", 0, expose.Plain, 10 * time.Second},
		{"none", 0, expose.Plain.Within(time.Second), time.Second},
		{"none, longer than CallTimeout", 0, expose.Plain.Within(time.Minute), time.Minute},
		{"later", time.Hour, expose.Plain.Within(time.Minute), time.Minute},
		{"earlier", 3 * time.Second, expose.Plain.Within(time.Minute), 3 * time.Second},
		{"several attempts", 0, expose.Idempotent.Within(time.Minute), time.Minute},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				g := newFakeGroup("a", "b")
				for _, r := range g.replicas {
					r.set(hang)
					r.declare("slow", tt.declared)
				}
				ctx, cancel := context.WithCancel(t.Context())
				if tt.own > 0 {
					ctx, cancel = context.WithTimeout(t.Context(), tt.own)
				}
				defer cancel()
				start := time.Now()
				err := g.proxy(t, Options{}).Call(ctx, "slow", nil)
				if took := time.Since(start); took != tt.want || !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("the call ended after %v: %v, want %v", took, err, tt.want)
				}
			})
		})
	}
}
