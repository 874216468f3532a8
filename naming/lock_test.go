package naming

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/simnet"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/namingtest"
	"github.com/pyro-cluster/pyro-cluster/naming/nameserver"
)

// claimed waits until a lock has a number of claims.
func claimed(t *testing.T, s *namingtest.Store, lock string, claims int) {
	t.Helper()
	v, err := s.Next(t.Context(), 0)
	for ; err == nil; v, err = s.Next(t.Context(), v.Revision()) {
		if l, _ := v.Lock(lock); len(l.Claims) == claims {
			return
		}
	}
	t.Fatal(err)
}

// locking is the result of a [Coordinator.Lock] in the background.
type locking struct {
	lock *Lock
	err  error
}

func lockLater(ctx context.Context, c *Client, name string, opts LockOptions) <-chan locking {
	done := make(chan locking, 1)
	go func() {
		l, err := c.Lock(ctx, name, opts)
		done <- locking{l, err}
	}()
	return done
}

// A lock has one holder at a time, each with a higher fence than the one before.
func TestLock(t *testing.T) {
	t.Parallel()
	store := newFakeStore()
	n := startNode(t, store)
	a, b := newClient(t, ClientOptions{}, n.address), newClient(t, ClientOptions{}, n.address)
	ctx := t.Context()
	if _, held, err := b.Holder(ctx, "x"); held || err != nil {
		t.Errorf("holder of a lock that nobody has: got %t, %v", held, err)
	}
	first, err := a.Lock(ctx, "x", LockOptions{Value: "a"})
	if err != nil {
		t.Fatal(err)
	}
	for _, wait := range []time.Duration{-1, time.Millisecond} {
		if _, err := b.Lock(ctx, "x", LockOptions{Wait: wait}); !errors.Is(err, ErrLocked) {
			t.Errorf("wait for %v: got %v, want %v", wait, err, ErrLocked)
		}
	}
	impatient, cancel := context.WithCancelCause(ctx)
	gaveUp := lockLater(impatient, b, "x", LockOptions{})
	claimed(t, store, "x", 2)
	second := lockLater(ctx, b, "x", LockOptions{Value: "b"})
	claimed(t, store, "x", 3)
	holder, held, err := b.Holder(ctx, "x")
	if err != nil || !held || holder.Value != "a" || holder.Fence != first.Fence || holder.Waiting != 2 || time.Since(holder.Since) > time.Hour {
		t.Errorf("holder: got %+v, %t, %v, want a with fence %d, and two who wait", holder, held, err, first.Fence)
	}
	cancel(namingtest.ErrDown)
	if got := <-gaveUp; !errors.Is(got.err, namingtest.ErrDown) {
		t.Errorf("lock after the end of its context: got %v, want its cause", got.err)
	}
	claimed(t, store, "x", 2)

	var tx Transaction
	tx.IfHeld(first)
	tx.Register("written", python.URI{Protocol: "PYRO", Object: "a", Host: "h", Port: 1})
	if _, err := a.Transact(ctx, &tx); err != nil {
		t.Errorf("write with the lock: %v", err)
	}
	if err := first.Unlock(ctx); err != nil {
		t.Fatal(err)
	}
	got := <-second
	if got.err != nil || got.lock.Fence <= first.Fence {
		t.Fatalf("the next one: got %+v, %v, want a fence above %d", got.lock, got.err, first.Fence)
	}
	if _, err := a.Transact(ctx, &tx); !errors.Is(err, ErrConflict) {
		t.Errorf("write without the lock: got %v, want %v", err, ErrConflict)
	}
	locks, err := a.Locks(ctx, "")
	if err != nil || len(locks) != 1 || locks[0].Value != "b" {
		t.Errorf("locks: got %+v, %v", locks, err)
	}
	// An operator takes the lock away.
	store.Do(t, fsm.Command{Kind: fsm.KindEndLeases, Names: []string{locks[0].Lease}})
	working, stop := got.lock.Context(ctx)
	defer stop()
	<-working.Done()
	if cause := context.Cause(working); !errors.Is(cause, ErrLeaseEnded) {
		t.Errorf("cause of the end: got %v, want %v", cause, ErrLeaseEnded)
	}
}

// Closing the client revokes nothing, and does not undo a loss.
func TestUnlockAfterClose(t *testing.T) {
	t.Parallel()
	for _, isRevoked := range []bool{false, true} {
		store := newFakeStore()
		c := newClient(t, ClientOptions{}, startNode(t, store).address)
		ttl := time.Hour
		if isRevoked {
			ttl = 3 * time.Second // so that a renewal notices it
		}
		l, err := c.Lock(t.Context(), "l", LockOptions{TTL: ttl})
		if err != nil {
			t.Fatal(err)
		}
		if isRevoked {
			store.Do(t, fsm.Command{Kind: fsm.KindEndLeases, Names: []string{l.lease.id}})
			<-l.Lost()
		}
		c.Close()
		if err := l.Unlock(t.Context()); errors.Is(err, ErrLeaseEnded) != isRevoked {
			t.Errorf("revoked: %v: got %v", isRevoked, err)
		}
	}
}

// The first Unlock reports that the lock was lost, except in an election.
func TestUnlockAfterLoss(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		value               string
		isShared, isNoticed bool
		want                error
	}{
		"noticed":      {isNoticed: true, want: ErrLeaseEnded},
		"unnoticed":    {want: ErrLeaseEnded},
		"shared lease": {isShared: true, isNoticed: true, want: ErrLeaseEnded},
		"election":     {value: "a", isNoticed: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			store := newFakeStore()
			c := newClient(t, ClientOptions{}, startNode(t, store).address)
			opts := LockOptions{Value: test.value, TTL: time.Hour}
			if test.isNoticed {
				opts.TTL = 3 * time.Second
			}
			var err error
			if test.isShared {
				if opts.Lease, err = c.Grant(t.Context(), opts.TTL); err != nil {
					t.Fatal(err)
				}
			}
			l, err := c.Lock(t.Context(), "x", opts)
			if err != nil {
				t.Fatal(err)
			}
			store.Do(t, fsm.Command{Kind: fsm.KindEndLeases, Names: []string{l.lease.ID()}})
			if test.isNoticed {
				<-l.Lost()
			}
			if err := l.Unlock(t.Context()); !errors.Is(err, test.want) {
				t.Errorf("first Unlock: got %v, want %v", err, test.want)
			}
			if err := l.Unlock(t.Context()); err != nil {
				t.Errorf("second Unlock: %v", err)
			}
		})
	}
}

// Several locks can share a lease, and one of them can be given back.
func TestLocksShareALease(t *testing.T) {
	t.Parallel()
	store := newFakeStore()
	n := startNode(t, store)
	c := newClient(t, ClientOptions{}, n.address)
	lease, err := c.Grant(t.Context(), 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"x", "y"} {
		l, err := c.Lock(t.Context(), name, LockOptions{Lease: lease})
		if err != nil {
			t.Fatal(err)
		}
		if name == "x" {
			if err := l.Unlock(t.Context()); err != nil {
				t.Error(err)
			}
		}
	}
	locks, err := c.Locks(t.Context(), "")
	if err != nil || len(locks) != 1 || locks[0].Name != "y" || locks[0].Lease != lease.ID() {
		t.Errorf("got %+v, %v, want y with lease %s", locks, err, lease.ID())
	}
}

// A node that hung may read a request long after its caller has gone.  It gets no lock then.
func TestLateClaim(t *testing.T) {
	t.Parallel()
	store := newFakeStore()
	c := newClient(t, ClientOptions{}, startNode(t, store).address)
	lease, err := c.Grant(t.Context(), 0)
	if err != nil {
		t.Fatal(err)
	}
	l, err := c.Lock(t.Context(), "x", LockOptions{Lease: lease})
	if err != nil {
		t.Fatal(err)
	}
	claim := store.Last(t)
	if err := l.Unlock(t.Context()); err != nil {
		t.Fatal(err)
	}
	if r := store.Do(t, claim); r.Code != fsm.Forgotten {
		t.Errorf("a claim that comes late: got %+v, want code %d", r, fsm.Forgotten)
	}
	claimed(t, store, "x", 0)
}

// A node that stops sends those who wait to another one, where they keep their place.
func TestLockOutlivesNode(t *testing.T) {
	t.Parallel()
	store := newFakeStore()
	store.Do(t, fsm.Command{Kind: fsm.KindGrantLease, Lease: fsm.Lease{ID: "l", TTL: time.Minute}})
	store.Do(t, fsm.Command{Kind: fsm.KindLock, Name: "x", Lease: fsm.Lease{ID: "l"}})
	first, second := startNode(t, store), startNode(t, store)
	c := newClient(t, ClientOptions{}, first.address, second.address)
	done := lockLater(t.Context(), c, "x", LockOptions{})
	claimed(t, store, "x", 2)
	first.names.Drain()
	if err := first.Shutdown(t.Context()); err != nil {
		t.Errorf("shutdown while a client waits for a lock: %v", err)
	}
	store.Do(t, fsm.Command{Kind: fsm.KindUnlock, Name: "x", Lease: fsm.Lease{ID: "l"}})
	if got := <-done; got.err != nil {
		t.Error(got.err)
	}
}

func TestLockWaitHoldsInOutage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		hang := func(ctx context.Context, _, _ string) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		c := newClient(t, ClientOptions{Proxy: core.ProxyOptions{Dial: hang}}, "node")
		for wait, want := range map[time.Duration]time.Duration{-1: 2 * time.Second, 3 * time.Second: 4 * time.Second} {
			began := time.Now()
			if _, err := c.Lock(t.Context(), "x", LockOptions{Wait: wait}); !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != want {
				t.Errorf("Wait %v: %v after %v", wait, err, time.Since(began))
			}
		}
	})
}

func TestUnlockWithCanceledContext(t *testing.T) {
	t.Parallel()
	c := newClient(t, ClientOptions{}, startNode(t, newFakeStore()).address)
	shared, err := c.Grant(t.Context(), 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, lease := range []*Lease{nil, shared} {
		ctx, cancel := context.WithCancel(t.Context())
		l, err := c.Lock(ctx, "x", LockOptions{Lease: lease})
		if cancel(); err == nil {
			err = l.Unlock(ctx)
		}
		if _, held, _ := c.Holder(t.Context(), "x"); held || err != nil {
			t.Fatalf("held: %t, %v", held, err)
		}
	}
}

// The first node that gets the claim answers pings, but is cut off from the quorum.
func TestLockLeavesNodeWithoutQuorum(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) })
		var asked atomic.Bool
		lock := func(context.Context, []any) (any, error) {
			if !asked.Swap(true) {
				<-t.Context().Done()
			}
			return 1, nil
		}
		network, nodes := simnet.New(1, time.Millisecond), []string{"127.0.1.1", "127.0.1.2"}
		for _, host := range nodes {
			servant := nameserver.NewServer(newFakeStore(), nameserver.ServerOptions{}).Servant()
			for i, m := range servant.Methods {
				if m.Name == "lock" {
					servant.Methods[i].Func = lock
				}
			}
			ln, err := network.Start(host).Listen(t.Context(), host+":9090")
			if err != nil {
				t.Fatal(err)
			}
			d, err := core.NewDaemon(ln, core.DaemonOptions{})
			if err == nil {
				_, err = d.Register(ObjectID, servant, expose.Options{})
			}
			if err != nil {
				t.Fatal(err)
			}
			go d.Serve(t.Context())
		}
		c := newClient(t, ClientOptions{Proxy: core.ProxyOptions{Dial: network.Start("127.0.2.1").Dial}}, nodes...)
		for _, wait := range []time.Duration{-1, time.Second} {
			asked.Store(false)
			if _, err := c.Lock(t.Context(), "x", LockOptions{Wait: wait}); err != nil {
				t.Errorf("Wait %v: %v", wait, err)
			}
		}
	})
}

func TestLockNamesItsProcess(t *testing.T) {
	t.Parallel()
	c := newClient(t, ClientOptions{}, startNode(t, newFakeStore()).address)
	l, err := c.Lock(t.Context(), "x", LockOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Unlock(t.Context())
	host, _ := os.Hostname()
	want := fmt.Sprintf("%s, pid %d", host, os.Getpid())
	holder, _, err := c.Holder(t.Context(), "x")
	if _, _, noAddress := net.SplitHostPort(holder.Client); err != nil || noAddress != nil || holder.Process != want || holder.Value != "" {
		t.Errorf("got %+v, %v, want the process %q beside the client's address", holder, err, want)
	}
}
