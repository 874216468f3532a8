package naming

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/namingtest"
)

// slowStore can delay commands, so that they overtake each other.  A delayed command commits even if
// its caller has left, like one that a follower has forwarded to the leader.
type slowStore struct {
	*namingtest.Store

	mu     sync.Mutex
	delays *rand.Rand // nil for no delays
}

func (s *slowStore) delayFrom(seed uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.delays = rand.New(rand.NewPCG(seed, 0))
}

func (s *slowStore) nextDelay() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.delays == nil:
		return 0
	case s.delays.IntN(20) == 0: // long enough for the client to send the request again
		return time.Duration(s.delays.IntN(8000)) * time.Millisecond
	}
	return time.Duration(s.delays.IntN(100)) * time.Millisecond
}

func (s *slowStore) Apply(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	time.Sleep(s.nextDelay())
	return s.Store.Apply(ctx, c)
}

func TestCallsThatGiveUpLeaveNoClaim(t *testing.T) {
	t.Parallel()
	for seed := range uint64(8) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			withLockRig(t, func(t *testing.T, r *lockRig) {
				// The long poll of this waiter is an older call of the same client that stays in flight.
				r.lock(r.shared)
				waiting, stopWaiting := context.WithCancel(t.Context())
				waiter := lockLater(waiting, r.client, "x", LockOptions{TTL: time.Hour})
				time.Sleep(time.Second)

				r.slow.delayFrom(seed)
				random := rand.New(rand.NewPCG(seed, 1))
				var callers sync.WaitGroup
				for i := range 8 {
					var holders atomic.Int32
					for range 4 {
						own := rand.New(rand.NewPCG(random.Uint64(), 0))
						callers.Go(func() { r.lockImpatiently(fmt.Sprint("job", i), own, &holders) })
					}
				}
				callers.Wait()
				time.Sleep(time.Minute)

				for l := range r.store.State.View().Locks("job") {
					t.Errorf("%s is still claimed, although every call has given up or unlocked", l.Name)
				}
				stopWaiting()
				<-waiter
			})
		})
	}
}

func TestCallsThatShareALeaseUseTheirSessionAgain(t *testing.T) {
	t.Parallel()
	withLockRig(t, func(t *testing.T, r *lockRig) {
		sessions := make(map[string]bool)
		for range 10 {
			if err := r.lock(r.shared).Unlock(t.Context()); err != nil {
				t.Fatal(err)
			}
			sessions[r.store.Last(t).Session] = true
		}
		if len(sessions) != 1 {
			t.Errorf("the nodes have to keep %d sessions, want 1", len(sessions))
		}
	})
}

// lockImpatiently tries a few times to take a lock with the shared lease, and gives up at random moments.
func (r *lockRig) lockImpatiently(name string, random *rand.Rand, holders *atomic.Int32) {
	upTo := func(milliseconds int) time.Duration {
		return time.Duration(random.IntN(milliseconds)) * time.Millisecond
	}
	for range 3 {
		time.Sleep(upTo(1000))
		opts := r.shared
		opts.Wait = []time.Duration{0, -1, 50 * time.Millisecond}[random.IntN(3)]
		ctx, cancel := context.WithTimeout(r.t.Context(), upTo(150))
		l, err := r.client.Lock(ctx, name, opts)
		cancel()
		if err != nil {
			if !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, ErrLocked) {
				r.t.Errorf("%s: %v", name, err)
			}
			continue
		}
		if holders.Add(1) > 1 {
			r.t.Errorf("two calls hold %s", name)
		}
		time.Sleep(upTo(200))
		if held, ok := r.store.State.View().Lock(name); !ok || held.Holder().Fence != l.Fence {
			r.t.Errorf("%s was taken from its holder", name)
		}
		holders.Add(-1)
		l.Unlock(ctx)
	}
}
