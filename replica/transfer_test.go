package replica

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

func readSnapshot(ctx context.Context, log eventLog) (mark uint64, state []byte, err error) {
	var r snapshotReader
	err = r.update(ctx, log)
	return r.newest.mark, r.newest.state, err
}

func without(method string) expose.Options {
	return expose.Options{Names: map[string]string{method: "-"}}
}

func (s *site) wantBalance(t *testing.T, want int) {
	t.Helper()
	if got, _ := s.accounts(t); got["joe"] != want {
		t.Errorf("got %v, want %d", got, want)
	}
}

func TestNewVersionReplaysNothing(t *testing.T) {
	t.Parallel()
	for _, oldStopsFirst := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			w := newTestbed(t)
			old := w.start(&bank{})
			old.deposit(t, "joe", 10)
			if oldStopsFirst {
				old.call(within(t, time.Second), "deposit", "slow", 30_000) // still runs
				old.leave(t.Context())
				old.stop()
			}
			w.start(&bank{Odd: 1}).wantBalance(t, 10)
			w.options = without("Deposit")
			w.start(&bank{}).wantBalance(t, 10)
		})
	}
}

// The older replica is the donor, and leaves or dies before it has saved the last call.
func TestJointStopReplaysNothing(t *testing.T) {
	t.Parallel()
	for _, dies := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			w := newTestbed(t)
			first := w.start(&bank{})
			last := w.start(&bank{})
			var stops sync.WaitGroup
			stops.Go(func() {
				if dies {
					time.Sleep(moreOffersTimeout)
				} else {
					first.leave(t.Context())
				}
				first.stop()
			})
			time.Sleep(moreOffersTimeout / 2)
			last.deposit(t, "joe", 10)
			began := time.Now()
			last.leave(t.Context())
			if took := time.Since(began); !dies && took > time.Second {
				t.Errorf("the last replica has waited for %v", took)
			}
			last.stop()
			stops.Wait()
			w.start(&bank{Odd: 1}).wantBalance(t, 10)
		})
	}
}

// The state of a faulty new version does not outlive its rollback.
func TestOldestReplicaIsDonor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTestbed(t)
		old, canary := w.start(&bank{}), w.start(&bank{Odd: 1})
		old.deposit(t, "joe", 10)
		canary.leave(t.Context())
		canary.stop()
		old.stop()
		w.start(&bank{}).wantBalance(t, 10)
	})
}

func TestReplicaWithoutLoggedMethodWaits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTestbed(t)
		crashed := w.start(&bank{})
		crashed.deposit(t, "joe", 10)
		crashed.stop()
		upgraded := *w
		upgraded.options = without("Deposit")
		ready := make(chan *site, 1)
		go func() { ready <- upgraded.start(&bank{}) }()
		time.Sleep(time.Minute)
		if len(ready) > 0 || w.snapshots.count(nil) > 0 {
			t.Fatal("the replica serves, or has saved a snapshot")
		}
		old := w.start(&bank{})
		s := <-ready
		s.wantBalance(t, 10)

		old.deposit(t, "joe", 5)
		synctest.Wait()
		if _, err := s.call(t.Context(), "draw"); !errors.Is(err, errLacksMethod) {
			t.Errorf("got %v, want a refusal", err)
		}
		time.Sleep(time.Second)
		s.wantBalance(t, 15)
	})
}

func TestEachVersionLacksMethodOfOther(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTestbed(t)
		w.options = without("Draw")
		a := w.start(&bank{})
		w.options = without("Deposit")
		b := w.start(&bank{})
		time.Sleep(time.Second)
		go a.deposit(t, "joe", 10)
		if _, err := b.call(within(t, time.Minute), "draw"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		a.wantBalance(t, 10)
		b.wantBalance(t, 10)
	})
}

func TestLateSnapshotKeepsNewerOne(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := newFakeLog()
		for i, mark := range []uint64{9, 9, 5} {
			writeSnapshot(t.Context(), log, mark, []byte{byte(i)})
		}
		if mark, state, err := readSnapshot(t.Context(), log); mark != 9 || state[0] != 0 || err != nil {
			t.Errorf("got %v of mark %d, %v", state, mark, err)
		}
	})
}

func TestWrongModeWritesNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, 0)
		p.a.deposit(t, "joe", 10)
		newMember(newState(&bank{}, nil, p.config(nil).logger), p.config(p.log)).start(t.Context())()
		p.a.wantBalance(t, 10)
	})
}

// Stored data: what the interceptor of an earlier release refused is in the log, and must stay refused.
func TestInterceptorAtReplay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTestbed(t)
		released := call{sequence: 1, method: "deposit", serializer: python.Msgpack{}.ID()}
		released.args, _ = python.Msgpack{}.AppendValue(nil, []any{"joe", 100})
		w.log.append(t.Context(), 0, released.append((&callsHead{batch: 1}).append([]byte{kindCalls})))
		s := w.serve(&bank{}, func(s *state) engine {
			s.intercept = func(context.Context, string, func(context.Context) error) error { return python.PermissionError }
			return newMember(s, w.config(w.log))
		})
		s.deposit(t, "joe", 10)
		s.wantBalance(t, 10)
	})
}

func TestNewVersionWaitsForBusyReplica(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTestbed(t)
		old := w.start(&bank{})
		old.deposit(t, "joe", 10)
		go old.deposit(t, "slow", 45_000)
		time.Sleep(time.Second)
		w.start(&bank{Odd: 1}).wantBalance(t, 10)
	})
}

func TestReplayIfNoReplicaCanSave(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTestbed(t)
		old := w.start(&bank{})
		old.deposit(t, "joe", 10)
		old.deposit(t, "unsavable", 1)
		w.start(&bank{}).wantBalance(t, 10)
	})
}
