package failover

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
)

func after(d time.Duration, err error) func(context.Context, string) error {
	return func(context.Context, string) error {
		time.Sleep(d)
		return err
	}
}

func TestReceipt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newFakeGroup("a", "b", "c")
		p := g.proxy(t, Options{Pick: func([]Member) int { return 0 }})
		mustCall(t, p, "plain")
		time.Sleep(time.Second)
		g.replica("a").set(after(10*time.Millisecond, &core.TransportError{Endpoint: "a:9", Op: "send request", Err: core.ErrClosed}))
		g.replica("b").set(after(20*time.Millisecond, nil))
		var r Receipt
		ctx := WithReceipt(t.Context(), &r)
		if err := p.Call(ctx, "plain", nil); err != nil {
			t.Fatal(err)
		}
		want := strings.Join([]string{
			"plain of bank: ok in 50ms; 3 members known, as of 1s before",
			"  after 0s: a:9, not executed in 10ms: core: send request a:9: core: closed",
			"  after 10ms: b:9, ok in 40ms (20ms to connect)",
		}, "\n")
		if got := r.String(); got != want {
			t.Errorf("got\n%s\nwant\n%s", got, want)
		}

		g.replica("b").set(after(20*time.Millisecond, &core.TransportError{Endpoint: "b:9", Op: "read reply", Written: true, Err: core.ErrSilent}))
		err := p.Call(ctx, "plain", nil)
		if r.Outcome != core.CallUnknown || len(r.Tries) != 1 || r.Tries[0].Member != uriOf("b") || r.Took != 20*time.Millisecond {
			t.Errorf("got %v, %+v, want an attempt of unknown outcome at b", err, r)
		}
		var log bytes.Buffer
		slog.New(slog.NewTextHandler(&log, nil)).Info("x", "call", err, "receipt", &r)
		for _, want := range []string{
			` call.group=bank call.method=plain call.outcome=unknown call.attempts=1 `,
			` call.tries="[b:9 unknown in 20ms: core: read reply b:9: the server answers neither calls nor PING]"`,
			` receipt.outcome=unknown receipt.took=20ms `,
		} {
			if !strings.Contains(log.String(), want) {
				t.Errorf("the log has no %s:\n%s", want, &log)
			}
		}
	})
}

// A call that fails for long does not remember all of its attempts.
func TestReceiptIsBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newFakeGroup("a")
		g.replica("a").set(after(0, &core.TransportError{Op: "connect", Err: core.ErrClosed}))
		var r Receipt
		err := g.proxy(t, Options{}).Call(WithReceipt(t.Context(), &r), "plain", nil)
		if len(r.Tries) != maxTries || r.Tries[0].After != 0 || r.Tries[maxTries-1].After < 9*time.Second {
			t.Errorf("got %v and %d attempts, want the first and the latest of %d", err, len(r.Tries), maxTries)
		}
	})
}

func TestLastCall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newFakeGroup("a").proxy(t, Options{KeepReceipt: true})
		if r := p.LastCall(); r != nil {
			t.Errorf("before the first call: got %v", r)
		}
		mustCall(t, p, "first")
		first := p.LastCall()
		var own Receipt
		if err := p.Call(WithReceipt(t.Context(), &own), "second", nil); err != nil {
			t.Fatal(err)
		}
		own = Receipt{} // as its next call would
		second := p.LastCall()
		if first.Method != "first" || second.Method != "second" || len(second.Tries) != 1 || second.Tries[0].Member != uriOf("a") {
			t.Errorf("got %v and %v, want one attempt of each call at a", first, second)
		}
	})
}
