package conductor

import (
	"context"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/chanlock"
)

func TestHandOverRunsNoCallAgain(t *testing.T) {
	inBothModes(t, "p", func(w *shop) {
		for _, change := range []string{"ab", "bb", "ba"} { // the second transfer fails
			from, to := change[:1], change[1:]
			w.begin("work", 3*time.Second)
			w.begin("work", time.Second)
			short, cancel := context.WithTimeout(w.Context(), time.Second)
			_, err := w.nodes[from].service.HandOver(short)
			cancel()
			w.wantError(err, "deadline")
			resume, err := w.nodes[from].service.HandOver(w.Context())
			w.check(err)
			if from != to {
				w.elect(to)
			}
			time.Sleep(10 * time.Millisecond)
			resume()
			w.calls.Wait()
		}
		w.wantStarts(6)
		w.wantTotal(6)
	})
}

func TestHandOverIsBounded(t *testing.T) {
	inBothModes(t, "p", func(w *shop) {
		w.begin("work", time.Minute)
		ctx, cancel := context.WithTimeout(w.Context(), 10*time.Second)
		defer cancel()
		resume, err := w.nodes["a"].service.HandOver(ctx)
		w.check(err)
		resume()
		w.wantStarts(1)
	})
}

func TestLeavingPrimaryFinishesItsCall(t *testing.T) {
	withShop(t, ModePrimary, "p", func(w *shop) {
		w.begin("work", 18*time.Second)
		w.hire("q")
		w.define("q")
		_, err := w.nodes["b"].service.command(w.Context(), requestSettle, "shop", nil)
		w.check(err)
		w.clerks["p"].daemon.Close()
		w.wantStarts(1)
		w.wantTotal(1)
	})
}

func TestCutOffLeaderYields(t *testing.T) {
	for name, c := range map[string]struct {
		cuts      string
		transfers int64
	}{
		"the follower reaches all":  {"a>p:1", 1},
		"nobody reaches the member": {"a>p:1 b>p:1", 0},
		"each reaches one object":   {"a>p:1 b>x:1 b>y:1 b>z:1", 0},
	} {
		t.Run(name, func(t *testing.T) {
			inBothModes(t, "p", func(w *shop) {
				for cut := range strings.FieldsSeq(c.cuts) {
					w.cuts.Store(cut, true)
				}
				w.hire("p")
				time.Sleep(15 * time.Second)
				if err := w.call(10*time.Second, "work", 0); (err == nil) != (c.transfers > 0) || w.transfers.Load() != c.transfers {
					w.Errorf("got %v after %d transfers, want %d", err, w.transfers.Load(), c.transfers)
				}
			})
		})
	}
}

func TestEndWaitsForSlowMember(t *testing.T) {
	withShop(t, ModeActive, "p q", func(w *shop) {
		w.clerks["p"].slowness.Store(int64(300 * time.Millisecond))
		for range 40 {
			w.check(w.call(time.Second, "work", 0))
		}
		w.wantError(w.operate(2*time.Second, "end"), "still running calls: PYRO:shop@p:1;")
		w.check(w.call(time.Second, "work", 0))
		w.check(w.operate(time.Minute, "end"))
		time.Sleep(time.Minute)
		if got := w.clerks["p"].total.Load(); got != 41 {
			w.Errorf("the slow member has %d, want 41", got)
		}
	})
}

// Objects that are always busy, and call each other in a chain, become idle together.
func TestQuiesceWithNestedCalls(t *testing.T) {
	for seed := range uint64(50) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			ctx, cancel := context.WithCancel(t.Context())
			var callers sync.WaitGroup
			defer callers.Wait()
			defer cancel()
			var objects []*pausing
			next := func() {}
			for range 3 {
				turn, nested, took := new(chanlock.Mutex), next, time.Duration(1+random.IntN(100))*time.Millisecond
				call := func() {
					turn.Lock()
					defer turn.Unlock()
					time.Sleep(took)
					nested()
				}
				next = call
				callers.Go(func() {
					for ctx.Err() == nil {
						call()
					}
				})
				objects = append(objects, &pausing{pause: func(ctx context.Context) {
					turn.Lock()
					context.AfterFunc(ctx, turn.Unlock)
				}})
			}
			time.Sleep(time.Second)
			for began := time.Now(); !quiesce(ctx, objects, true); time.Sleep(quiescePoll) {
				if time.Since(began) > handOverTimeout {
					t.Fatalf("seed %d: the objects wait for each other", seed)
				}
			}
		})
	}
}

func TestStoppingNodeFollowsAChangeOfLeader(t *testing.T) {
	inBothModes(t, "p", func(w *shop) {
		p := w.proxy("b", "shop")
		w.nodes["b"].service.Drain()
		defer time.AfterFunc(5*time.Second, func() { w.elect("b") }).Stop()
		w.check(p.Call(w.Context(), "work", nil, 8000))
		w.wantTotal(1)
	})
}
