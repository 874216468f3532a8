package naming

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/namingtest"
	"github.com/pyro-cluster/pyro-cluster/naming/nameserver"
)

// fakeRenewals stands for the name server: it notes when which leases were renewed.
type fakeRenewals struct {
	mu       sync.Mutex // guards what follows
	renewals []string
	gone     []string // the answer to all renewals
	err      error
}

func (l *fakeRenewals) answer(gone []string, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.gone, l.err = gone, err
}

func (l *fakeRenewals) renew(_ context.Context, ids []string) ([]string, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil {
		return nil, l.err
	}
	slices.Sort(ids)
	l.renewals = append(l.renewals, strings.Join(ids, " "))
	return l.gone, nil
}

// leaseOf adds a lease to r that was asked for just now.
func leaseOf(t *testing.T, r *renewer, id string, ttl time.Duration) *Lease {
	t.Helper()
	l := &Lease{id: id, ttl: ttl, client: &Client{leases: r}}
	l.life, l.end = context.WithCancelCause(t.Context())
	if err := r.add(l, r.now()); err != nil {
		t.Fatal(err)
	}
	return l
}

func isLost(l *Lease) bool {
	synctest.Wait()
	return l.life.Err() != nil
}

// All leases of a client are renewed by one message, every third of the shortest TTL.
func TestLeasesAreRenewedTogether(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		server := &fakeRenewals{}
		r := newRenewer(server.renew)
		defer r.close()
		a := leaseOf(t, r, "a", 30*time.Second)
		time.Sleep(time.Second)
		b := leaseOf(t, r, "b", 9*time.Second)
		synctest.Sleep(9500 * time.Millisecond)
		if want := []string{"a b", "a b", "a b"}; isLost(a) || isLost(b) || !slices.Equal(server.renewals, want) {
			t.Errorf("after 10.5 s: got renewals %q, want %q", server.renewals, want)
		}
		if left := b.Left(); left <= 5*time.Second || left > 9*time.Second {
			t.Errorf("half a second after a renewal: %v are left of 9 s", left)
		}
		r.remove(b)
		if !isLost(b) || b.Left() != 0 {
			t.Error("a lease that was revoked goes on")
		}
	})
}

// A lease that cannot be renewed is lost before the name server can end it, and one that the name
// server has ended is lost at the next renewal.
func TestLeaseIsLostInTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		server := &fakeRenewals{}
		r := newRenewer(server.renew)
		defer r.close()
		a, b := leaseOf(t, r, "a", 10*time.Second), leaseOf(t, r, "b", 10*time.Second)
		ctx, cancel := a.Context(t.Context())
		defer cancel()
		server.answer([]string{"b"}, nil)
		time.Sleep(4 * time.Second)
		if isLost(a) || !isLost(b) {
			t.Errorf("the name server has ended b: got a lost %t, b lost %t", isLost(a), isLost(b))
		}
		server.answer(nil, namingtest.ErrDown) // the last renewal was after 3.3 s
		time.Sleep(8 * time.Second)
		if isLost(a) {
			t.Error("lost 8.7 s after the last renewal, want 9 s")
		}
		time.Sleep(time.Second)
		if !isLost(a) || !errors.Is(context.Cause(ctx), ErrLeaseEnded) {
			t.Errorf("9.7 s after the last renewal: lost %t, cause %v", isLost(a), context.Cause(ctx))
		}
	})
}

// One that fails is tried again until the lease is lost.
func TestRenewalIsRepeated(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		server := &fakeRenewals{err: namingtest.ErrDown}
		r := newRenewer(server.renew)
		defer r.close()
		a := leaseOf(t, r, "a", 10*time.Second)
		time.Sleep(8 * time.Second)
		server.answer(nil, nil)
		time.Sleep(8 * time.Second)
		if isLost(a) {
			t.Errorf("lost although it was renewed in time: %q", server.renewals)
		}
	})
}

// The monotonic clock stands still while the machine sleeps, but the nodes' clocks do not.
func TestLeaseIsLostAfterSleep(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var slept atomic.Int64
		r := newRenewer((&fakeRenewals{err: namingtest.ErrDown}).renew)
		r.slept = func() time.Duration { return time.Duration(slept.Load()) }
		defer r.close()
		asked, watched, long := leaseOf(t, r, "a", time.Minute), leaseOf(t, r, "b", time.Minute), leaseOf(t, r, "c", time.Hour)
		slept.Store(int64(time.Minute))
		if left := asked.Left(); left != 0 {
			t.Errorf("%v are left on waking", left)
		}
		time.Sleep(wakeCheck)
		if !isLost(watched) || isLost(long) {
			t.Errorf("the lease of a minute is lost: %t, that of an hour: %t", isLost(watched), isLost(long))
		}
	})
}

// What a lease keeps goes with it.
func TestLeaseKeeps(t *testing.T) {
	t.Parallel()
	store := newFakeStore()
	n := startNode(t, store)
	c := newClient(t, ClientOptions{}, n.address)
	ctx := t.Context()
	l, err := c.Grant(ctx, 0)
	if err != nil {
		t.Fatal(err)
	}
	uri, err := python.ParseURI(uriA)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Register(ctx, "a", uri, RegisterOptions{Safe: true, Lease: l}); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Join(ctx, "g", uri, JoinOptions{Lease: l}); err != nil {
		t.Fatal(err)
	}
	if err := c.Register(ctx, "a", uri, RegisterOptions{Safe: true, Lease: l}); !errors.Is(err, ErrAlreadyRegistered) {
		t.Errorf("register again: got %v, want %v", err, ErrAlreadyRegistered)
	}
	if kept, ok := store.State.View().Lease(l.ID()); !ok || kept.Count() != 2 || kept.TTL != DefaultTTL {
		t.Errorf("got lease %+v, want one of %v that keeps two things", kept, DefaultTTL)
	}
	if err := l.Revoke(ctx); err != nil {
		t.Fatal(err)
	}
	if v := store.State.View(); v.Count() != 0 {
		t.Errorf("%d names are left", v.Count())
	}
	if err := c.Register(ctx, "a", uri, RegisterOptions{Lease: l}); !errors.Is(err, ErrLeaseEnded) {
		t.Errorf("register with a lease that has ended: got %v, want %v", err, ErrLeaseEnded)
	}
	if err := c.Close(); err != nil {
		t.Error(err)
	}
	if _, err := c.Grant(ctx, 0); !errors.Is(err, core.ErrClosed) {
		t.Errorf("grant by a closed client: got %v, want %v", err, core.ErrClosed)
	}
}

// A server whose lease was lost joins again by itself.
func TestServeJoinsAgain(t *testing.T) {
	t.Parallel()
	store := newFakeStore()
	n := startNode(t, store)
	ctx, cancel := context.WithCancel(t.Context())
	served := make(chan error, 1)
	go func() {
		served <- Serve(ctx, map[string]any{"greeters": &greeting{}}, ServeOptions{
			Address: "127.0.0.1:0", Nodes: []string{n.address}, Group: &JoinOptions{Member: "m"}, TTL: time.Second,
		})
	}()
	// lease returns the one that keeps the member, when it is another than before.
	lease := func(before string) string {
		for v, err := store.Next(t.Context(), 0); ; v, err = store.Next(t.Context(), v.Revision()) {
			if err != nil {
				t.Fatal(err)
			}
			if g, ok := v.Group("greeters"); ok && g.Members[0].Lease != before {
				return g.Members[0].Lease
			}
		}
	}
	first := lease("")
	store.Do(t, fsm.Command{Kind: fsm.KindEndLeases, Names: []string{first}})
	lease(first)
	cancel()
	if err := <-served; err != nil {
		t.Error(err)
	}
	if v := store.State.View(); v.Count() != 0 {
		t.Errorf("%d names are left after the server has stopped", v.Count())
	}
}

func TestTimeLeft(t *testing.T) {
	t.Parallel()
	ctx, store := t.Context(), newFakeStore()
	c := newClient(t, ClientOptions{}, startNode(t, store).address)
	store.Do(t, fsm.Command{Kind: fsm.KindGrantLease, Lease: fsm.Lease{ID: "l", TTL: 5 * time.Second}})
	if left, err := c.TimeLeft(ctx, "l"); left != 2500*time.Millisecond || err != nil {
		t.Errorf("got %v, %v, want 2.5s", left, err)
	}
	if left, err := c.TimeLeft(ctx, "none"); !errors.Is(err, ErrLeaseEnded) {
		t.Errorf("no such lease: got %v, %v, want %v", left, err, ErrLeaseEnded)
	}
	if left, err := c.TimeLeft(ctx, ""); !errors.Is(err, python.ValueError) {
		t.Errorf("no id: got %v, %v, want a ValueError", left, err)
	}

	d := namingtest.Listen(t, core.DaemonOptions{})
	old := nameserver.NewServer(store, nameserver.ServerOptions{}).Servant()
	old.Methods = slices.DeleteFunc(old.Methods, func(m expose.Method) bool { return m.Name == "time_left" })
	if _, err := d.Register(ObjectID, old, expose.Options{}); err != nil {
		t.Fatal(err)
	}
	namingtest.Serve(t, d, make(chan struct{}))
	store.Fail(nil)
	if left, err := newClient(t, ClientOptions{}, d.Addr().String()).TimeLeft(ctx, "l"); !errors.Is(err, ErrOldNodes) {
		t.Errorf("a name server without the method: got %v, %v, want %v", left, err, ErrOldNodes)
	}
}

// The renewal of a long lease may wait for a slow node.  A short lease that begins meanwhile must not
// wait with it, and the late outcome must not delay or shorten anything.
func TestSlowRenewalCostsNoOtherLease(t *testing.T) {
	t.Parallel()
	for _, outcome := range []error{nil, namingtest.ErrDown} {
		synctest.Test(t, func(t *testing.T) {
			r := newRenewer(func(_ context.Context, ids []string) ([]string, error) {
				if len(ids) > 1 {
					return nil, nil
				}
				time.Sleep(4 * time.Second)
				return nil, outcome
			})
			defer r.close()
			long := leaseOf(t, r, "long", time.Minute)
			time.Sleep(20*time.Second + 100*time.Millisecond)
			short := leaseOf(t, r, "short", MinTTL)
			time.Sleep(3950 * time.Millisecond)
			if left := long.Left(); left < 53*time.Second {
				t.Errorf("after the outcome %v, the long lease has %v left, want the time of its latest renewal", outcome, left)
			}
			time.Sleep(time.Minute)
			if isLost(long) || isLost(short) {
				t.Errorf("after the outcome %v: long lost %t, short lost %t", outcome, isLost(long), isLost(short))
			}
		})
	}
}
