package conductor

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
)

func TestOverloadShedsLoad(t *testing.T) {
	const takes, timeout, lasts = 50 * time.Millisecond, time.Second, 3 * time.Second
	for _, method := range []string{"work", "look"} {
		for _, load := range []float64{1.5, 10} {
			t.Run(fmt.Sprint(method, "/", load), func(t *testing.T) {
				inBothModes(t, "p", func(w *shop) {
					var answered atomic.Int64
					began := time.Now()
					for ; time.Since(began) < lasts; time.Sleep(time.Duration(float64(takes) / load)) {
						w.calls.Go(func() {
							if err := w.call(timeout, method, takes); err == nil {
								answered.Add(1)
							} else if core.OutcomeOf(err) != core.CallNotExecuted || errcode.Of(err) != errcode.Overloaded {
								w.Errorf("got %v, want a refusal", err)
							}
						})
					}
					w.calls.Wait()
					if capacity := int64(time.Since(began) / takes); answered.Load() < capacity*9/10 {
						w.Errorf("%d calls were answered, of %d possible", answered.Load(), capacity)
					}
					w.wantStarts(int(answered.Load()))
					w.check(w.call(2*takes, method, takes))
				})
			})
		}
	}
}

func TestOverloadShedsNoRetryAndNoOnewayCall(t *testing.T) {
	inBothModes(t, "p", func(w *shop) {
		send := func(sequence uint64) error {
			ctx, cancel := context.WithTimeout(w.Context(), time.Second)
			defer cancel()
			return w.proxy("b", "shop").Call(failover.Number{Sequence: sequence, Floor: 1}.Context(ctx), "work", nil, 0)
		}
		w.check(send(1))
		w.begin("work", 20*time.Second)
		w.check(send(1))
		w.wantError(send(2), "overloaded")
		ctx, cancel := context.WithTimeout(w.Context(), time.Second)
		defer cancel()
		w.check(w.proxy("b", "shop").CallOneway(ctx, "work", 0))
		time.Sleep(time.Minute)
		w.wantTotal(3)
	})
}

// The first attempt starts under node a, and node b has no time for the second.
func TestStartedCallIsNeverNotExecuted(t *testing.T) {
	withShop(t, ModePrimary, "p q", func(w *shop) {
		var first sync.WaitGroup
		defer first.Wait()
		first.Go(func() {
			if err := w.call(3*time.Second, "work", 2*time.Second); core.OutcomeOf(err) == core.CallNotExecuted || err == nil {
				w.Errorf("got %v, want an unknown outcome", err)
			}
		})
		time.Sleep(time.Second)
		w.elect("nobody")
		time.Sleep(1750*time.Millisecond + time.Microsecond)
		request, _ := pipeline.NewRequest("look", 10_000)
		message, _ := request.Message("shop")
		w.elect("b")
		synctest.Wait()
		_, err := w.nodes["b"].service.answer(w.Context(), &leaderRequest{kind: requestRead, object: "shop", request: message})
		w.check(err)
	})
}

func TestSilentPrimary(t *testing.T) {
	for name, c := range map[string]struct {
		holds, timeout time.Duration
		starts         int
		total          int64
	}{
		"within the timeout": {2900 * time.Millisecond, time.Hour, 1, 1},
		"second attempt":     {20 * time.Second, time.Hour, 2, 1},
		"fails after two":    {time.Minute, time.Hour, 2, 0},
		"nobody waits":       {20 * time.Second, 2 * time.Second, 1, 0},
	} {
		t.Run(name, func(t *testing.T) {
			withShop(t, ModePrimary, "p q r", func(w *shop) {
				if err := w.call(c.timeout, "hold", c.holds); (err == nil) != (c.total == 1) {
					w.Errorf("got %v", err)
				}
				w.check(w.call(5*time.Second, "look", 0))
				time.Sleep(2 * time.Minute)
				w.wantStarts(c.starts + 1)
				w.wantTotal(c.total)
			})
		})
	}
}

func TestUnsavableCallFailsAlone(t *testing.T) {
	withShop(t, ModePrimary, "p", func(w *shop) {
		w.check(w.call(time.Second, "work", 0))
		w.wantError(w.call(time.Second, "spoil", 0), "a Decimal") // both are now known to be fast
		for _, reruns := range []int{2, 0} {                      // the second time, calls are not batched
			w.starts.Store(0)
			w.begin("look", time.Second)
			w.begin("work", 0)
			w.calls.Go(func() { w.wantError(w.call(time.Minute, "spoil", 0), "a Decimal") })
			w.begin("work", 0)
			w.wantStarts(3 + reruns)
		}
		w.check(w.call(time.Second, "spoil_in_read", 0))
		w.check(w.call(time.Second, "work", 0))
		w.wantTotal(6)
	})
}

func TestStatusReportsStall(t *testing.T) {
	inBothModes(t, "p", func(w *shop) {
		stalled := func() bool {
			s, err := w.nodes["b"].service.statusOf(w.Context(), "shop")
			w.check(err)
			return !s.StalledSince.IsZero()
		}
		for range 6 {
			w.call(2*time.Second, "work", 30*time.Second)
			time.Sleep(time.Second)
		}
		if !stalled() {
			w.Error("callers come and go unanswered, and the object is not stalled")
		}
		if w.check(w.call(time.Hour, "work", 0)); stalled() {
			w.Error("the object is stalled after an answer")
		}
	})
}

// Stock clients send no deadline, but close the connection when theirs expires.
func TestCallOfDisconnectedClientIsDropped(t *testing.T) {
	inBothModes(t, "p", func(w *shop) {
		w.begin("work", 10*time.Second)
		ctx, cancel := context.WithCancel(w.Context())
		time.AfterFunc(2*time.Second, cancel)
		w.wantError(w.proxy("a", "shop").Call(ctx, "work", nil, 0), "canceled")
		w.wantTotal(1)
	})
}

func TestSlowReadsUseAllMembers(t *testing.T) {
	withShop(t, ModeActive, "p q r", func(w *shop) {
		var answered atomic.Int64
		for range 90 { // 1.5 times the capacity, for 20 s
			w.calls.Go(func() {
				if w.call(5*time.Second, "look", time.Second) == nil {
					answered.Add(1)
				}
			})
			time.Sleep(2 * time.Second / 9)
		}
		if w.calls.Wait(); answered.Load() < 55 {
			w.Errorf("%d reads were answered, of 60 possible", answered.Load())
		}
	})
}

func TestSlowCallsDelayNoCheckpoint(t *testing.T) {
	withShop(t, ModeActive, "p", func(w *shop) {
		w.begin("work", 3*time.Second)
		w.begin("work", 3*time.Second)
		time.Sleep(7 * time.Second)
		w.check(w.call(time.Second, "work", 0))
		time.Sleep(2 * saveWithin)
		w.hire("p")
		w.wantTotal(3)
		w.wantStarts(3)
	})
}
