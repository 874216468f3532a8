package core

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// fakeConn knows whether reads would fail.
type fakeConn struct{ cut bool }

func (c *fakeConn) SetReadDeadline(t time.Time) error {
	c.cut = !t.IsZero()
	return nil
}

// countedContext counts who watches it.
type countedContext struct {
	context.Context
	begun, watching int
}

func (c *countedContext) Value(any) any { return nil } // so that package context calls AfterFunc

func (c *countedContext) AfterFunc(f func()) func() bool {
	c.begun++
	c.watching++
	stop := context.AfterFunc(c.Context, f)
	return func() bool { c.watching--; return stop() }
}

func TestInterruptAtCancel(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name   string
		before int  // calls with the context
		early  bool // it ends before the last call begins
	}{
		{"first call", 0, false}, {"first call, ended before", 0, true},
		{"the watch has stayed", 3, false}, {"ended between two calls", 3, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			conn := &fakeConn{}
			r := readInterrupter{conn: conn}
			check := func(when string, want bool) {
				t.Helper()
				if synctest.Wait(); conn.cut != want {
					t.Errorf("%s, %s: reads fail: got %t, want %t", test.name, when, conn.cut, want)
				}
			}
			ctx, cancel := context.WithCancel(t.Context())
			for range test.before {
				r.begin(ctx)
				check("in an earlier call", false)
				r.end()
			}
			if test.early {
				cancel()
				check("between calls", false)
			}
			r.begin(ctx)
			cancel()
			check("in the call", true)
			r.end()
			check("after the call", false)
			r.begin(t.Context())
			check("in the call of another caller", false)
			r.end()
		})
	}
}

// lastDeadline remembers the deadline of reads.
type lastDeadline struct{ atomic.Value }

func (c *lastDeadline) SetReadDeadline(t time.Time) error {
	c.Store(t)
	return nil
}

// The limit of a call is the deadline of its reads alone, and the caller's context is watched once.
func TestInterruptAtLazyDeadline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		conn := &lastDeadline{}
		r := readInterrupter{conn: conn}
		check := func(when string, want time.Time) {
			t.Helper()
			if synctest.Wait(); conn.Load() != want {
				t.Errorf("%s: got the deadline %v, want %v", when, conn.Load(), want)
			}
		}
		inner, leave := context.WithCancel(t.Context())
		defer leave()
		caller := &countedContext{Context: inner}
		for i := range 10 {
			limit := time.Now().Add(time.Duration(i+1) * time.Second)
			ctx, cancel := deadline.At(caller, limit)
			r.begin(ctx)
			check("in a call", limit)
			if i == 9 {
				leave()
				check("when the caller has left", wire.LongAgo)
			}
			r.end()
			check("after a call", time.Time{})
			cancel()
		}
		if caller.begun != 2 {
			t.Errorf("got %d watches for 10 calls, want 2", caller.begun)
		}
		if ctx, _ := deadline.After(context.Background(), time.Second); !isCancelable(ctx) || isCancelable(context.Background()) {
			t.Error("want that a context with a limit can end, and that Background cannot")
		}
	})
}

func TestWatchStays(t *testing.T) {
	t.Parallel()
	r := readInterrupter{conn: &fakeConn{}}
	ctx := &countedContext{Context: t.Context()}
	check := func(when string, begun, watching int) {
		t.Helper()
		if ctx.begun != begun || ctx.watching != watching {
			t.Errorf("%s: got %d watches, %d of them left, want %d and %d", when, ctx.begun, ctx.watching, begun, watching)
		}
	}
	r.begin(ctx)
	r.end()
	check("after one call", 1, 0)
	for range 100 {
		r.begin(ctx)
		r.end()
	}
	check("after many", 2, 1)
	r.close()
	check("after Close", 2, 0)
	r.begin(ctx)
	r.end()
	check("after a call that came late", 3, 0)
}
