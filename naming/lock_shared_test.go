package naming

import (
	"context"
	"errors"
	"slices"
	"sync"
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

// lockRig is one node and a client with a lease, in simulated time.
type lockRig struct {
	t       *testing.T
	network *simnet.Network
	store   *namingtest.Store
	slow    slowStore // store, as the node sees it
	servant *expose.Servant
	daemon  *core.Daemon
	client  *Client
	shared  LockOptions
}

// withLockRig runs f against one node, in simulated time.
func withLockRig(t *testing.T, f func(t *testing.T, r *lockRig)) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) })
		r := &lockRig{t: t, network: simnet.New(1, time.Millisecond), store: newFakeStore()}
		r.slow.Store = r.store
		r.servant = nameserver.NewServer(&r.slow, nameserver.ServerOptions{}).Servant()
		r.startNode()
		r.client = newClient(t, ClientOptions{Proxy: core.ProxyOptions{Dial: r.network.Start("127.0.2.1").Dial}}, "127.0.1.1")
		lease, err := r.client.Grant(t.Context(), time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		r.shared = LockOptions{Lease: lease}
		f(t, r)
	})
}

func (r *lockRig) startNode() {
	ln, err := r.network.Start("127.0.1.1").Listen(r.t.Context(), "127.0.1.1:9090")
	if err == nil {
		r.daemon, err = core.NewDaemon(ln, core.DaemonOptions{})
	}
	if err == nil {
		_, err = r.daemon.Register(ObjectID, r.servant, expose.Options{})
	}
	if err != nil {
		r.t.Fatal(err)
	}
	go r.daemon.Serve(r.t.Context())
}

func (r *lockRig) lock(opts LockOptions) *Lock {
	r.t.Helper()
	l, err := r.client.Lock(r.t.Context(), "x", opts)
	if err != nil {
		r.t.Fatal(err)
	}
	return l
}

func (r *lockRig) expectHolder(fence uint64) {
	r.t.Helper()
	if holder, _, err := r.client.Holder(r.t.Context(), "x"); err != nil || holder.Fence != fence {
		r.t.Errorf("the holder has the fencing token %d, %v, want %d", holder.Fence, err, fence)
	}
}

func TestCallsThatShareALeaseExcludeEachOther(t *testing.T) {
	t.Parallel()
	withLockRig(t, func(t *testing.T, r *lockRig) {
		first := r.lock(r.shared)
		for _, wait := range []time.Duration{-1, time.Second} {
			if _, err := r.client.Lock(t.Context(), "x", LockOptions{Lease: r.shared.Lease, Wait: wait}); !errors.Is(err, ErrLocked) {
				t.Fatalf("Wait %v: got %v, want %v", wait, err, ErrLocked)
			}
		}
		r.expectHolder(first.Fence)

		waiting := lockLater(t.Context(), r.client, "x", r.shared)
		if err := first.Unlock(t.Context()); err != nil {
			t.Fatal(err)
		}
		second := <-waiting
		if second.err != nil || second.lock.Fence <= first.Fence {
			t.Fatalf("got %+v, %v, want a fencing token above %d", second.lock, second.err, first.Fence)
		}
		if err := first.Unlock(t.Context()); err != nil {
			t.Error(err)
		}
		r.expectHolder(second.lock.Fence)
		second.lock.Unlock(t.Context())

		r.contend()
		r.expectHolder(0)
		turns := &r.shared.Lease.turns
		turns.mu.Lock()
		defer turns.mu.Unlock()
		if n := len(turns.byName); n != 0 {
			t.Errorf("%d turns are left", n)
		}
	})
}

// contend has goroutines take the lock, of which every other one gives up at some point.
func (r *lockRig) contend() {
	var holders atomic.Int32
	var mu sync.Mutex
	var fences []uint64
	var callers sync.WaitGroup
	for i := range 40 {
		callers.Go(func() {
			timeout := time.Hour
			if i%2 == 1 {
				timeout = time.Duration(i) * 3 * time.Millisecond
			}
			ctx, cancel := context.WithTimeout(r.t.Context(), timeout)
			defer cancel()
			l, err := r.client.Lock(ctx, "x", r.shared)
			if err != nil {
				if i%2 == 0 || !errors.Is(err, context.DeadlineExceeded) {
					r.t.Errorf("caller %d: %v", i, err)
				}
				return
			}
			if holders.Add(1) > 1 {
				r.t.Error("two calls hold the lock")
			}
			mu.Lock()
			fences = append(fences, l.Fence)
			mu.Unlock()
			r.expectHolder(l.Fence)
			holders.Add(-1)
			l.Unlock(ctx)
		})
	}
	callers.Wait()
	time.Sleep(time.Second)
	if !slices.IsSorted(fences) || len(slices.Compact(slices.Clone(fences))) != len(fences) {
		r.t.Errorf("the fencing tokens do not rise: %v", fences)
	}
}

func TestProgramsThatShareALeaseExcludeEachOther(t *testing.T) {
	t.Parallel()
	for _, id := range []string{"", "other"} {
		withLockRig(t, func(t *testing.T, r *lockRig) {
			lease := r.shared.Lease.ID()
			otherLocks := func(wait float64) (fence uint64) {
				var got *uint64
				if err := r.client.watches.Call(t.Context(), "lock", &got, "x", lease, "", wait, false, id); err != nil {
					t.Error(err)
				}
				if got == nil {
					return 0
				}
				return *got
			}
			otherUnlocks := func() (released bool) {
				if err := r.client.write(t.Context(), "unlock", &released, "x", lease, id); err != nil {
					t.Error(err)
				}
				return released
			}

			first := r.lock(r.shared)
			if otherLocks(0) != 0 || otherLocks(1) != 0 || otherUnlocks() {
				t.Fatalf("claim %q got or released the lock of another", id)
			}
			r.expectHolder(first.Fence)

			time.AfterFunc(time.Second, func() { first.Unlock(t.Context()) })
			fence := otherLocks(5)
			if retried := otherLocks(0); fence <= first.Fence || retried != fence {
				t.Fatalf("claim %q got %d, and %d in a retry, after %d", id, fence, retried, first.Fence)
			}
			if _, err := r.client.Lock(t.Context(), "x", LockOptions{Lease: r.shared.Lease, Wait: time.Second}); !errors.Is(err, ErrLocked) {
				t.Errorf("got %v, want %v", err, ErrLocked)
			}
			r.expectHolder(fence)

			time.AfterFunc(time.Minute, func() { otherUnlocks() })
			if last := r.lock(r.shared); last.Fence <= fence {
				t.Errorf("got the fencing token %d after %d", last.Fence, fence)
			}
			time.Sleep(time.Second) // the reply to the other program may still be on its way
		})
	}
}

func TestUnlockOfSharedLeaseOutlastsOutage(t *testing.T) {
	t.Parallel()
	withLockRig(t, func(t *testing.T, r *lockRig) {
		first := r.lock(r.shared)
		r.daemon.Close()
		if err := first.Unlock(t.Context()); err == nil {
			t.Error("Unlock succeeded without a node")
		}
		time.Sleep(5 * time.Minute)
		r.startNode()
		time.Sleep(time.Minute)
		r.expectHolder(0)
	})
}

func TestRefusedUnlockCanBeRepeated(t *testing.T) {
	t.Parallel()
	withLockRig(t, func(t *testing.T, r *lockRig) {
		var denies atomic.Bool
		for i, m := range r.servant.Methods {
			if m.Name != "unlock" {
				continue
			}
			r.servant.Methods[i].Func = func(ctx context.Context, args []any) (any, error) {
				if denies.Load() {
					return nil, python.PermissionError.New("joe may not lock:x")
				}
				return m.Func(ctx, args)
			}
		}
		r.daemon.Close()
		r.startNode()

		l := r.lock(r.shared)
		denies.Store(true)
		if err := l.Unlock(t.Context()); !errors.Is(err, python.PermissionError) {
			t.Errorf("got %v, want the refusal", err)
		}
		r.expectHolder(l.Fence)
		denies.Store(false)
		if err := l.Unlock(t.Context()); err != nil {
			t.Error(err)
		}
		r.expectHolder(0)
	})
}

func TestElectionLoopOutlastsOutage(t *testing.T) {
	t.Parallel()
	withLockRig(t, func(t *testing.T, r *lockRig) {
		candidate := LockOptions{Value: "host1"}
		office := r.lock(candidate)
		r.daemon.Close()
		<-office.Lost()
		office.Unlock(t.Context())
		if _, err := r.client.Lock(t.Context(), "y", LockOptions{}); err == nil {
			t.Error("got a lock without a node")
		}

		next := lockLater(t.Context(), r.client, "x", candidate)
		time.Sleep(time.Hour)
		r.store.Do(t, fsm.Command{Kind: fsm.KindEndLeases, Names: []string{office.lease.ID()}}) // as the leader would
		r.startNode()
		if got := <-next; got.err != nil || got.lock.Fence <= office.Fence {
			t.Errorf("got %+v, %v, want a fencing token above %d", got.lock, got.err, office.Fence)
		}
	})
}

func TestWaiterOutlastsOutage(t *testing.T) {
	t.Parallel()
	for name, outage := range map[string]func(r *lockRig) (end func()){
		"the node is down": func(r *lockRig) func() {
			r.daemon.Close()
			return r.startNode
		},
		"there is no quorum": func(r *lockRig) func() {
			r.store.Fail(namingtest.ErrDown)
			return func() { r.store.Fail(nil) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			withLockRig(t, func(t *testing.T, r *lockRig) {
				r.lock(r.shared)
				waiting := lockLater(t.Context(), r.client, "x", LockOptions{TTL: 5 * time.Minute})
				time.Sleep(time.Second)
				end := outage(r)
				time.Sleep(20 * time.Minute)
				end()
				held, _ := r.store.State.View().Lock("x")
				for _, claim := range held.Claims { // the leader would expire them
					r.store.Do(t, fsm.Command{Kind: fsm.KindEndLeases, Names: []string{claim.Lease}})
				}
				if got := <-waiting; got.err != nil {
					t.Error(got.err)
				}
			})
		})
	}
}
