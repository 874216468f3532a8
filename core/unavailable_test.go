package core_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/memberstats"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/once"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/simnet"
)

var errNoDatabase = errors.New("no database")

// closedShop has lost its database.
type closedShop struct{ self *core.Proxy }

func (*closedShop) Order() error   { return core.Unavailable(errNoDatabase) }
func (*closedShop) Pay() error     { return core.Unavailable(errNoDatabase) }
func (*closedShop) Wrapped() error { return fmt.Errorf("order: %w", core.Unavailable(errNoDatabase)) }
func (*closedShop) Open() bool     { return true }

func (s *closedShop) Nested(ctx context.Context) error { return s.self.Call(ctx, "order", nil) }

func (*closedShop) Items() iter.Seq2[int, error] {
	return func(yield func(int, error) bool) {
		yield(0, core.Unavailable(python.ConnectionClosedError.New("no database")))
	}
}

// shopMeter is the observer of a daemon whose object is the member of a group.
type shopMeter struct{ meter *memberstats.Meter }

func (m shopMeter) Method(string, string) core.CallObserver { return m }
func (m shopMeter) ObserveConn(core.ConnEvent)              {}
func (m shopMeter) ObserveCall(core.Observation)            {}
func (m shopMeter) Meter() *memberstats.Meter               { return m.meter }

// serveSimulated serves an object on a simulated network, and returns a proxy for it.
func serveSimulated(t *testing.T, object any, opts expose.Options, daemon core.DaemonOptions, plain bool) *core.Proxy {
	network := simnet.NewLimited(1, time.Millisecond, simnet.Limits{Window: 4 << 10})
	ln, err := network.Start("10.0.0.1").Listen(t.Context(), "10.0.0.1:7000")
	if err != nil {
		t.Fatal(err)
	}
	d, err := core.NewDaemon(ln, daemon)
	if err != nil {
		t.Fatal(err)
	}
	uri, err := d.Register("shop", object, opts)
	if err != nil {
		t.Fatal(err)
	}
	var served sync.WaitGroup
	served.Go(func() { d.Serve(t.Context()) })
	t.Cleanup(served.Wait)
	p := core.NewProxy(uri, core.ProxyOptions{Dial: network.Start("10.0.1.1").Dial, Plain: plain})
	t.Cleanup(func() { p.Close() })
	return p
}

func onBothConnections(t *testing.T, test func(t *testing.T, plain bool)) {
	t.Parallel()
	for name, plain := range map[string]bool{"plain": true, "multiplexed": false} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, plain) }) })
	}
}

func expectUnavailable(t *testing.T, call string, err error) {
	t.Helper()
	e, ok := errors.AsType[*python.Exception](err)
	if !ok || !e.NotExecuted || e.Error() != "TimeoutError: the member is unavailable: no database" {
		t.Errorf("%s: got %v with the outcome %v, want a refusal", call, err, core.OutcomeOf(err))
	} else if e.Attributes["_pyroErrorCode"] != "overloaded" || e.Attributes["_pyroUnavailable"] != true || len(e.Attributes) != 2 {
		t.Errorf("%s: the refusal has the attributes %v", call, e.Attributes)
	}
}

func expectOrdinary(t *testing.T, call string, err error) {
	t.Helper()
	e, ok := errors.AsType[*python.Exception](err)
	isOrdinary := ok && !e.NotExecuted && len(e.Attributes) == 0 && e.Is(python.PyroError) && !e.Is(python.CommunicationError)
	if !isOrdinary || !strings.Contains(e.Text(), "no database") {
		t.Errorf("%s: got %v with the outcome %v, want an ordinary PyroError", call, err, core.OutcomeOf(err))
	}
}

func lastError(results iter.Seq2[any, error]) (last error) {
	for _, err := range results {
		last = err
	}
	return last
}

func TestUnavailable(t *testing.T) {
	onBothConnections(t, func(t *testing.T, plain bool) {
		ctx, shop := t.Context(), new(closedShop)
		p := serveSimulated(t, shop, expose.Options{Contracts: map[string]expose.Contract{"pay": expose.Once}}, core.DaemonOptions{}, plain)
		shop.self = p
		for _, method := range []string{"order", "pay", "wrapped"} {
			expectUnavailable(t, method, p.Call(ctx, method, nil))
		}
		expectUnavailable(t, "first of a batch", lastError(p.Batch().Call("order").Call("open").Do(ctx)))
		expectOrdinary(t, "second of a batch", lastError(p.Batch().Call("open").Call("order").Do(ctx)))
		expectOrdinary(t, "nested", p.Call(ctx, "nested", nil))

		var items *core.Stream
		if err := p.Call(ctx, "items", &items); err != nil {
			t.Fatal(err)
		}
		defer items.Close(ctx)
		expectOrdinary(t, "an item", items.Next(ctx, nil))
	})
}

func TestUnavailableCountsAsException(t *testing.T) {
	generated := &expose.Servant{Methods: []expose.Method{{
		Name:   "order",
		Direct: func(context.Context, *expose.Decoder, *expose.Encoder) error { return core.Unavailable(errNoDatabase) },
	}}}
	onBothConnections(t, func(t *testing.T, plain bool) {
		for _, object := range []any{new(closedShop), generated} {
			var log strings.Builder
			meter := memberstats.NewMeter()
			daemon := core.DaemonOptions{Observer: shopMeter{meter}, Logger: slog.New(slog.NewTextHandler(&log, nil))}
			p := serveSimulated(t, object, expose.Options{}, daemon, plain)
			expectUnavailable(t, "order", p.Call(t.Context(), "order", nil))
			if err := p.CallOneway(t.Context(), "order"); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			got := meter.TakeMessage()
			if got.Errors != 2 || got.Refused != 0 || got.Raised["Unavailable"] != 2 || got.Error != "Unavailable: refused the call as unavailable: no database" {
				t.Errorf("%T: got the statistics %+v", object, got)
			}
			if !strings.Contains(log.String(), "the member is unavailable: no database") {
				t.Errorf("%T: the lost one-way call is missing from the log %q", object, log.String())
			}
		}
	})
}

func TestInterceptorRefusesOnlyBeforeTheMethod(t *testing.T) {
	onBothConnections(t, func(t *testing.T, plain bool) {
		intercept := func(ctx context.Context, member string, run func(context.Context) error) error {
			if member == "order" {
				return run(ctx)
			}
			if member == "open" {
				run(ctx)
			}
			return core.Unavailable(errNoDatabase)
		}
		p := serveSimulated(t, new(closedShop), expose.Options{Intercept: intercept}, core.DaemonOptions{}, plain)
		expectUnavailable(t, "by the method", p.Call(t.Context(), "order", nil))
		expectUnavailable(t, "before the method", p.Call(t.Context(), "pay", nil))
		expectOrdinary(t, "after the method", p.Call(t.Context(), "open", nil))
	})
}

// recoveringShop is unavailable for its first call.
type recoveringShop struct{ calls int }

func (s *recoveringShop) Pay() (int, error) {
	s.calls++
	if s.calls == 1 {
		return 0, core.Unavailable(errNoDatabase)
	}
	return s.calls, nil
}

func TestUnavailableDoesNotUseUpAnIdempotencyKey(t *testing.T) {
	onBothConnections(t, func(t *testing.T, plain bool) {
		opts := expose.Options{Contracts: map[string]expose.Contract{"pay": expose.Once}}
		p := serveSimulated(t, new(recoveringShop), opts, core.DaemonOptions{}, plain)
		key := make([]byte, 32)
		key[23] = 1 // the sequence number
		ctx := core.WithAnnotation(t.Context(), once.Annotation, key)
		expectUnavailable(t, "pay", p.Call(ctx, "pay", nil))
		for range 2 {
			var calls int
			if err := p.Call(ctx, "pay", &calls); err != nil || calls != 2 {
				t.Errorf("got %d, %v, want the result of the second run", calls, err)
			}
		}
	})
}
