package core

import (
	"context"
	"errors"
	"log"
	"log/slog"
	"runtime"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testlog"
)

// It replaces the default logger, so it does not run in parallel.
func TestPanicIsLoggedByDefault(t *testing.T) {
	records := make(logRecords, 100)
	defer log.SetFlags(log.Flags())
	defer log.SetOutput(log.Writer())
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(records))
	_, _, p := serveAccount(t, DaemonOptions{}, ProxyOptions{})
	for range p.Batch().Call("panic", "oops").Do(t.Context()) {
	}
	if len(records) != 1 {
		t.Errorf("a panic in a batch left %d records", len(records))
	}
	for range 50 {
		p.Call(t.Context(), "panic", nil, "oops")
	}
	if n := len(records); n < 2 || n > 25 {
		t.Errorf("51 panics left %d records", n)
	}
}

// landmine panics wherever the daemon touches it.
type landmine struct{}

func (landmine) MarshalPython() (any, error) { panic("in MarshalPython") }
func (landmine) Close() error                { panic("in Close") }

type minefield struct{}

func (minefield) Result() landmine                { return landmine{} }
func (minefield) Track(ctx context.Context) error { return Track(ctx, landmine{}) }

type panickyForwarder struct{ Forwarder }

func (panickyForwarder) Close() error { panic("in a Forwarder") }

// It replaces the default logger, so it does not run in parallel.
func TestPanicsOutsideMethodsAreLoggedByDefault(t *testing.T) {
	for name, client := range map[string]ProxyOptions{"direct": {}, "slow path": {Serializer: "serpent"}} {
		t.Run(name, func(t *testing.T) {
			logged := testlog.Default(t)
			d := serve(t, DaemonOptions{
				ClientGone: func(ClientInfo) { panic("in ClientGone") },
				Forward:    func(context.Context, *Visitor) (Forwarder, error) { return panickyForwarder{}, nil },
			})
			p := proxyFor(t, must(d.Register("minefield", minefield{}, expose.Options{})), client)
			p.Call(t.Context(), "result", nil)
			p.Call(t.Context(), "track", nil)
			p.Close()
			proxyFor(t, d.URI("elsewhere"), client).Ping(t.Context())
			for _, text := range []string{"in MarshalPython", "in Close", "in ClientGone", "in a Forwarder"} {
				eventually(t, func() bool { return len(logged.Lines(text)) > 0 })
			}
		})
	}
}

func TestGoexitIsAnswered(t *testing.T) {
	t.Parallel()
	exit := func(context.Context, []any) (any, error) {
		runtime.Goexit()
		return nil, nil
	}
	quitter := &expose.Servant{Class: "Quitter", Methods: []expose.Method{
		{Name: "on_first_leader", Func: exit},
		{Name: "on_later_leader", Func: exit},
		{Name: "on_worker", Func: exit, Waits: true},
		{Name: "once", Func: exit, Contract: expose.Once},
		{Name: "once_in_same_slot", Func: exit, Contract: expose.Once},
	}}
	p := proxyFor(t, must(serve(t, DaemonOptions{}).Register("quitter", quitter, expose.Options{})), ProxyOptions{})
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	shared := must(p.muxed(ctx))
	for _, method := range quitter.Methods {
		if err := p.Call(ctx, method.Name, nil); !errors.Is(err, python.RuntimeError) {
			t.Errorf("%s: got %v, want a RuntimeError", method.Name, err)
		}
	}
	if err := shared.ping(ctx); err != nil {
		t.Errorf("the connection has ended for the other calls: %v", err)
	}
}
