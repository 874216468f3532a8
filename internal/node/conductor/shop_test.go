package conductor

import (
	"context"
	"encoding/json"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/once"
)

// clerk is a member whose methods take as long as the caller says.
type clerk struct {
	shop     *shop
	host     string
	daemon   *core.Daemon
	slowness atomic.Int64 // extra time for each call
	total    atomic.Int64 // negative if it cannot be saved
}

// Work adds one.
func (c *clerk) Work(ctx context.Context, millis int) int64 {
	if info := core.CallInfoFrom(ctx); info.Annotations[once.Annotation] != nil {
		c.shop.Error("a member has received an idempotency key")
	}
	c.Look(millis)
	return c.total.Add(1)
}

func (c *clerk) Look(millis int) int64 {
	c.shop.starts.Add(1)
	time.Sleep(time.Duration(millis)*time.Millisecond + time.Duration(c.slowness.Load()))
	return c.total.Load()
}

// Hold is Work during which the server accepts no connection.
func (c *clerk) Hold(ctx context.Context, millis int) int64 {
	c.shop.stopAccepting(c.host + ":1")
	defer c.shop.deaf.Delete(c.host + ":1")
	return c.Work(ctx, millis)
}

// Statement is read-only until the upgrade.
func (c *clerk) Statement() int64 {
	if c.shop.upgraded.Load() {
		return c.total.Add(1)
	}
	return c.total.Load()
}

func (c *clerk) Spoil(int)            { c.total.Store(-1000) }
func (c *clerk) SpoilInRead(int)      { c.Spoil(0) }
func (c *clerk) SetState(total int64) { c.total.Store(total) }

func (c *clerk) GetState() (int64, error) {
	if total := c.total.Load(); total >= 0 {
		return total, nil
	}
	return 0, python.TypeError.New("a Decimal")
}

// shop is an object of clerks.
type shop struct {
	*testbed
	mode     Mode
	clerks   map[string]*clerk
	calls    sync.WaitGroup
	starts   atomic.Int64
	upgraded atomic.Bool
}

func withShop(t *testing.T, mode Mode, hosts string, f func(w *shop)) {
	inTestbed(t, func(base *testbed) {
		w := &shop{testbed: base, mode: mode, clerks: map[string]*clerk{}}
		defer func() {
			w.calls.Wait()
			time.Sleep(2 * time.Minute) // for abandoned calls
			for _, c := range w.clerks {
				c.daemon.Close()
			}
		}()
		for host := range strings.FieldsSeq(hosts) {
			w.hire(host)
		}
		w.define(strings.Fields(hosts)...)
		f(w)
	})
}

func inBothModes(t *testing.T, hosts string, f func(w *shop)) {
	for _, mode := range []Mode{ModePrimary, ModeActive} {
		t.Run(string(mode), func(t *testing.T) { withShop(t, mode, hosts, f) })
	}
}

func (w *testbed) check(err error) {
	if w.Helper(); err != nil {
		w.Fatal(err)
	}
}

// hire starts a member, in place of the one at that host.
func (w *shop) hire(host string) {
	if old := w.clerks[host]; old != nil {
		old.daemon.Close()
	}
	daemon, err := core.NewDaemon(w.listen(host), core.DaemonOptions{})
	w.check(err)
	w.clerks[host] = &clerk{shop: w, host: host, daemon: daemon}
	contracts := map[string]expose.Contract{"look": expose.ReadOnly, "spoil_in_read": expose.ReadOnly}
	if !w.upgraded.Load() {
		contracts["statement"] = expose.ReadOnly
	}
	_, err = daemon.Register("shop", w.clerks[host], expose.Options{Contracts: contracts})
	w.check(err)
	go daemon.Serve(context.Background())
}

func (w *shop) define(hosts ...string) {
	d := Definition{Get: "get_state", Set: "set_state", Mode: w.mode}
	for _, host := range hosts {
		d.Members = append(d.Members, "PYRO:shop@"+host+":1")
	}
	text, _ := json.Marshal(d)
	w.check(w.operate(time.Minute, "define", string(text)))
}

func (w *shop) operate(timeout time.Duration, method string, args ...any) error {
	ctx, cancel := context.WithTimeout(w.Context(), timeout)
	defer cancel()
	return w.proxy("b", ObjectID).Call(ctx, method, nil, append([]any{"shop"}, args...)...)
}

// call calls through node b, on a connection of its own.
func (w *shop) call(timeout time.Duration, method string, takes time.Duration) error {
	ctx, cancel := context.WithTimeout(w.Context(), timeout)
	defer cancel()
	p := w.proxy("b", "shop")
	defer p.Close()
	return p.Call(ctx, method, nil, takes.Milliseconds())
}

// begin starts a call that must succeed, and returns when it runs or waits.
func (w *shop) begin(method string, takes time.Duration) {
	w.calls.Go(func() {
		if err := w.call(time.Hour, method, takes); err != nil {
			w.Errorf("%s: %v", method, err)
		}
	})
	time.Sleep(100 * time.Millisecond)
}

func (w *shop) wantStarts(want int) {
	w.Helper()
	if w.calls.Wait(); w.starts.Load() != int64(want) {
		w.Errorf("calls were started %d times, want %d", w.starts.Load(), want)
	}
}

func (w *shop) wantTotal(want int64) {
	w.Helper()
	w.calls.Wait()
	var got int64
	if err := w.proxy("a", "shop").Call(w.Context(), "get_state", &got); err != nil || got != want {
		w.Errorf("the total is %d, %v, want %d", got, err, want)
	}
}

func (w *shop) wantError(err error, want string) {
	if w.Helper(); err == nil || !strings.Contains(err.Error(), want) {
		w.Errorf("got %v, want an error with %q", err, want)
	}
}
