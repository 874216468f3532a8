package failover

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

const databaseDown python.ExceptionClass = "shop.DatabaseDown"

var (
	errDatabaseDown = databaseDown.New("no database")
	errNoCache      = errors.New("no cache")
	retryOnDatabase = []error{databaseDown}
)

func init() { python.RegisterErrorValue("shop.NoCache", errNoCache) }

// inTurn makes the members behave in the order in which they are called.  The last behaviour repeats.
func inTurn(g *fakeGroup, turns ...func(context.Context, string) error) {
	before := len(g.called())
	for _, r := range g.replicas {
		r.set(func(ctx context.Context, method string) error {
			if method == "connect" || method == "ping" {
				return nil
			}
			turn := len(g.called()) - before - 1
			return turns[min(turn, len(turns)-1)](ctx, method)
		})
	}
}

// expectOnceEach checks that n members were called, and none of them twice.
func expectOnceEach(t *testing.T, g *fakeGroup, n int) {
	t.Helper()
	called := g.called()
	if distinct := slices.Compact(slices.Sorted(slices.Values(called))); len(called) != n || len(distinct) != n {
		t.Errorf("called %q, want %d members once each", called, n)
	}
}

func TestRetryOn(t *testing.T) {
	t.Parallel()
	type turns = []func(context.Context, string) error
	down := raise(errDatabaseDown)
	denial := python.PermissionError.New("joe may not call:bank.work")
	invalid := python.TypeError.New("work() argument n is no int")
	invalid.Attributes = map[string]any{"_pyroInvalidArguments": []any{}}
	for name, tt := range map[string]struct {
		contract expose.Contract
		members  int
		turns    turns
		asked    int
		want     error
	}{
		"read-only":          {expose.ReadOnly, 3, turns{down, down, answer}, 3, nil},
		"idempotent":         {expose.Idempotent, 3, turns{down, answer}, 2, nil},
		"a registered error": {expose.ReadOnly, 3, turns{raise(python.ExceptionOf(errNoCache)), answer}, 2, nil},
		"plain":              {expose.Plain, 3, turns{down}, 1, errDatabaseDown},
		"once":               {expose.Once, 3, turns{down}, 1, errDatabaseDown},
		"numbered":           {expose.Numbered, 3, turns{down}, 1, errDatabaseDown},
		"another class":      {expose.ReadOnly, 3, turns{down, raise(errBroken)}, 2, errBroken},
		"all raise":          {expose.ReadOnly, 3, turns{down}, 3, errDatabaseDown},
		"a lone member":      {expose.ReadOnly, 1, turns{down}, 1, errDatabaseDown},
		"eight members":      {expose.ReadOnly, 8, turns{down}, 5, errDatabaseDown},
		"eight slow members": {expose.ReadOnly, 8, turns{after(time.Second, errDatabaseDown)}, 5, errDatabaseDown},
		"a refused retry":    {expose.ReadOnly, 2, turns{down, refuse}, 2, errDatabaseDown},
		"a missing method":   {expose.ReadOnly, 2, turns{down, raise(local(false, python.AttributeError))}, 2, errDatabaseDown},
		"a denial":           {expose.ReadOnly, 3, turns{raise(denial)}, 1, denial},
		"a refused argument": {expose.ReadOnly, 3, turns{raise(invalid)}, 1, invalid},
		"a hedge raises":     {expose.ReadOnly, 2, turns{takes(time.Second), down}, 2, nil},
		"a hedge outlasts":   {expose.ReadOnly, 2, turns{after(time.Second, errDatabaseDown), takes(time.Second)}, 2, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := groupOf(tt.members, tt.contract, answer)
				inTurn(g, tt.turns...)
				p := g.proxy(t, Options{RetryOn: []error{databaseDown, errNoCache, python.PermissionError, python.TypeError}})
				if err := p.Call(t.Context(), "work", nil); err != tt.want {
					t.Errorf("got %v, want %v", err, tt.want)
				}
				expectOnceEach(t, g, tt.asked)
			})
		})
	}
}

func TestLostRetryHasUnknownOutcome(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := groupOf(2, expose.Idempotent, answer)
		inTurn(g, raise(errDatabaseDown), cutOff)
		err := g.proxy(t, Options{RetryOn: retryOnDatabase}).Call(t.Context(), "work", nil)
		callError(t, err, core.CallUnknown)
		expectOnceEach(t, g, 2)
	})
}

func TestRetryOnSkipsSomeCalls(t *testing.T) {
	t.Parallel()
	for name, call := range map[string]func(context.Context, *Proxy) error{
		"by key":  func(ctx context.Context, p *Proxy) error { return p.ByKey("joe").Call(ctx, "work", nil) },
		"one-way": func(ctx context.Context, p *Proxy) error { return p.CallOneway(ctx, "work") },
		"a batch": func(ctx context.Context, p *Proxy) error {
			b := p.Batch()
			b.Call("work")
			return b.DoOneway(ctx)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := groupOf(3, expose.ReadOnly, raise(errDatabaseDown))
				if err := call(t.Context(), g.proxy(t, Options{RetryOn: retryOnDatabase})); err != errDatabaseDown {
					t.Errorf("got %v, want the exception", err)
				}
				expectOnceEach(t, g, 1)
			})
		})
	}
}

func TestRetryOnPrefersTheZone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := inZones(4, expose.ReadOnly, raise(errDatabaseDown))
		g.group.Members[1].Zone = "a"
		g.replica("c").set(answer)
		g.replica("d").set(answer)
		mustCall(t, g.proxy(t, Options{RetryOn: retryOnDatabase, Zone: "a"}), "work")
		expectOnceEach(t, g, 3)
	})
}

func TestRetryOnEjectsTheRaisingMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := groupOf(3, expose.ReadOnly, answer)
		broken := g.replica("a")
		broken.set(raise(errDatabaseDown))
		p := g.proxy(t, Options{RetryOn: retryOnDatabase})
		for range 500 {
			mustCall(t, p, "work")
		}
		if calls := broken.count(&broken.calls); calls > 50 {
			t.Errorf("the raising member got %d of 500 calls, want at most 50", calls)
		}
	})
}

// The databases of two members restart one after the other.  The first member is still an outlier when
// the second begins to decline.
func TestDeclinedCallFallsBackOnAnOutlier(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := groupOf(2, expose.ReadOnly, answer)
		p := g.proxy(t, Options{RetryOn: retryOnDatabase})
		for _, name := range []string{"a", "b"} {
			g.replica(name).set(raise(errDatabaseDown))
			for range 500 {
				mustCall(t, p, "work")
				time.Sleep(50 * time.Millisecond)
			}
			g.replica(name).set(answer)
		}
	})
}

// HedgeAfter makes an outlier of a member that is only slow, and the quick member declines some calls.
func TestDeclinedCallFallsBackOnASlowMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := groupOf(2, expose.ReadOnly, answer)
		quick := g.replica("a")
		quick.set(func(_ context.Context, method string) error {
			if method == "work" && quick.count(&quick.calls)%10 == 0 {
				return errDatabaseDown
			}
			return nil
		})
		g.replica("b").set(func(_ context.Context, method string) error {
			if method == "work" {
				time.Sleep(40 * time.Millisecond)
			}
			return nil
		})
		p := g.proxy(t, Options{RetryOn: retryOnDatabase, HedgeAfter: 20 * time.Millisecond})
		for range 1000 {
			mustCall(t, p, "work")
		}
	})
}

func TestRetryOnKeepsToTheBudget(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := groupOf(5, expose.ReadOnly, raise(errDatabaseDown))
		p := g.proxy(t, Options{RetryOn: retryOnDatabase})
		waited := elapsed(func() {
			for range 1000 {
				if err := p.Call(t.Context(), "work", nil); err != errDatabaseDown {
					t.Fatalf("got %v, want the exception", err)
				}
			}
		})
		if runs := len(g.called()); waited > 0 || runs < 1200 || runs > 1300 {
			t.Errorf("1000 calls ran %d times and waited for %v, want 1200 to 1300 runs without a wait", runs, waited)
		}
	})
}

func TestWrongOptionsAreRefused(t *testing.T) {
	t.Parallel()
	for want, opts := range map[string]Options{
		"is nil":              {RetryOn: []error{nil}},
		"lacks its module":    {RetryOn: []error{python.ExceptionClass("OSError")}},
		"want its class":      {RetryOn: []error{errDatabaseDown}},
		"register it":         {RetryOn: []error{errors.New("no disk")}},
		"negative":            {HedgeAfter: -1},
		"with NoHedging":      {HedgeAfter: 1, NoHedging: true},
		"with Pick":           {HedgeAfter: 1, Pick: PickRandom},
		"with AttemptTimeout": {HedgeAfter: 1, AttemptTimeout: time.Second},
	} {
		g := groupOf(2, expose.ReadOnly, answer)
		p := g.proxy(t, opts)
		for range 2 {
			err := p.Call(t.Context(), "work", nil)
			if _, ok := errors.AsType[*core.LocalError](err); !ok || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want a LocalError with %q", err, want)
			}
		}
		expectOnceEach(t, g, 0)
	}
}

// joinWith adds a member that serves an object with the given options.
func (g *simGroup) joinWith(host string, object any, opts expose.Options) {
	uri, err := g.serve(host, core.DaemonOptions{}).Register("worker", object, opts)
	g.must(err)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.uris = append(g.uris, uri)
}

func (g *simGroup) proxyWith(opts Options) *Proxy {
	opts.Proxy.Dial = g.Start("10.0.1.1").Dial
	p := New("workers", g, opts)
	g.t.Cleanup(func() { p.Close() })
	return p
}

func TestIdleOptionWarnsOnce(t *testing.T) {
	t.Parallel()
	type contracts = map[string]expose.Contract
	replicated := contracts{"work": expose.ReadOnly, "added": expose.Numbered}
	for name, tt := range map[string]struct {
		opts     Options
		server   contracts
		runs     int32 // of each call
		warnings int
	}{
		"RetryOn, idempotent":        {Options{RetryOn: retryOnDatabase}, contracts{"work": expose.Idempotent}, 2, 0},
		"RetryOn, caller's contract": {Options{RetryOn: retryOnDatabase, Contracts: contracts{"work": expose.ReadOnly}}, nil, 2, 0},
		"RetryOn, plain":             {Options{RetryOn: retryOnDatabase}, nil, 1, 1},
		"RetryOn, replicated":        {Options{RetryOn: retryOnDatabase}, replicated, 1, 1},
		"HedgeAfter, read-only":      {Options{HedgeAfter: time.Minute}, contracts{"work": expose.ReadOnly}, 1, 0},
		"HedgeAfter, idempotent":     {Options{HedgeAfter: 1}, contracts{"work": expose.Idempotent}, 1, 1},
		"HedgeAfter, replicated":     {Options{HedgeAfter: 1}, replicated, 1, 1},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, g *simGroup) {
				w := &newerWorker{simWorker{err: errDatabaseDown}}
				g.joinWith("10.0.0.1", w, expose.Options{Contracts: tt.server})
				g.joinWith("10.0.0.2", w, expose.Options{Contracts: tt.server})
				var log bytes.Buffer
				tt.opts.Logger = slog.New(slog.NewTextHandler(&log, nil))
				p := g.proxyWith(tt.opts)
				for range 4 {
					if err := p.Call(t.Context(), "work", nil, 0); !errors.Is(err, databaseDown) {
						t.Errorf("got %v, want the exception", err)
					}
				}
				p.Close()
				if runs := w.runs.Load(); runs != 4*tt.runs || strings.Count(log.String(), "has no effect") != tt.warnings {
					t.Errorf("4 calls ran %d times, want %d; want %d warnings in %q", runs, 4*tt.runs, tt.warnings, &log)
				}
			})
		})
	}
}
