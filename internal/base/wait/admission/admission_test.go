package admission

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const ms = time.Millisecond

// object runs one call at a time, behind a queue.
type object struct {
	Queue
	turn             chan struct{}
	calls            sync.WaitGroup
	useful           atomic.Int64 // time spent on calls that ended in time
	shed, late, done atomic.Int64
}

func withObject(t *testing.T, window time.Duration, f func(t *testing.T, o *object)) {
	synctest.Test(t, func(t *testing.T) {
		o := &object{Window: window, turn: make(chan struct{}, 1)}
		f(t, o)
		if o.calls.Wait(); o.tickets != 0 || o.started != 0 || o.backlog != 0 || o.work != 0 || o.waiting.Len() != 0 || o.forecast != (forecast{}) {
			t.Errorf("the idle queue is %+v", &o.Queue)
		}
	})
}

// call reports whether the call ran.  A timeout of zero means none.
func (o *object) call(method string, takes, timeout time.Duration) bool {
	var deadline time.Time
	if timeout > 0 {
		deadline = time.Now().Add(timeout)
	}
	ticket, err := o.Admit(method, deadline)
	defer ticket.Done(NotRun)
	if err == nil {
		err = ticket.Wait(context.Background())
	}
	if err == nil {
		o.turn <- struct{}{}
		time.Sleep(takes)
		<-o.turn
		ticket.Done(takes)
	}
	switch {
	case timeout > 0 && time.Now().After(deadline):
		o.late.Add(1)
	case err != nil:
		o.shed.Add(1)
	default:
		o.done.Add(1)
		o.useful.Add(int64(takes))
	}
	return err == nil
}

func (o *object) burst(n int, method string, takes, timeout time.Duration) {
	for range n {
		o.calls.Go(func() { o.call(method, takes, timeout) })
	}
}

func TestOverloadKeepsGoodput(t *testing.T) {
	type draw func(*rand.Rand) (string, time.Duration)
	for name, next := range map[string]draw{
		"constant": func(*rand.Rand) (string, time.Duration) { return "m", 50 * ms },
		"slow":     func(*rand.Rand) (string, time.Duration) { return "m", time.Second },
		"varying":  func(r *rand.Rand) (string, time.Duration) { return "m", time.Duration(r.ExpFloat64() * float64(50*ms)) },
		"mixed": func(r *rand.Rand) (string, time.Duration) {
			if r.IntN(10) == 0 {
				return "slow", 500 * ms
			}
			return "fast", 5 * ms
		},
	} {
		for _, load := range []float64{0.7, 1.5, 10} {
			for _, window := range []time.Duration{0, 100 * ms} {
				t.Run(fmt.Sprint(name, "/", load, "/", window), func(t *testing.T) {
					withObject(t, window, func(t *testing.T, o *object) {
						random, began := rand.New(rand.NewPCG(1, 2)), time.Now()
						for time.Since(began) < 20*time.Second {
							method, takes := next(random)
							o.burst(1, method, takes, 2500*ms)
							time.Sleep(time.Duration(float64(takes) / load))
						}
						o.calls.Wait()
						goodput := float64(o.useful.Load()) / float64(time.Since(began))
						if load < 1 && o.shed.Load() > 0 || load > 1 && goodput < 0.9 || o.late.Load() > o.done.Load()/50 {
							t.Errorf("goodput %.2f: %d answered, %d shed, %d late", goodput, o.done.Load(), o.shed.Load(), o.late.Load())
						}
					})
				})
			}
		}
	}
}

func TestBurstOfUnknownMethod(t *testing.T) {
	withObject(t, 100*ms, func(t *testing.T, o *object) {
		o.burst(16, "m", time.Second, 10*time.Second)
		if o.calls.Wait(); o.done.Load() != 9 || o.shed.Load() != 7 {
			t.Errorf("%d answered and %d shed, want 9 and 7", o.done.Load(), o.shed.Load())
		}
	})
}

func TestBacklogShedsOnArrival(t *testing.T) {
	withObject(t, 0, func(t *testing.T, o *object) {
		for range minSamples {
			o.call("m", time.Second, 0)
		}
		o.burst(100, "m", time.Second, 0)
		synctest.Wait()
		if _, err := o.Admit("other", time.Now().Add(time.Minute)); !errors.Is(err, ErrOverloaded) {
			t.Errorf("behind 100 s of work: %v", err)
		}
		if o.calls.Wait(); o.shed.Load() > 0 {
			t.Error("calls without a deadline were shed")
		}
	})
}

func TestOverloadWithSlowVaryingCalls(t *testing.T) {
	withObject(t, 0, func(t *testing.T, o *object) {
		random, began := rand.New(rand.NewPCG(1, 2)), time.Now()
		for range 2000 {
			takes := time.Second + time.Duration(random.Int64N(int64(4*time.Second)))
			o.burst(1, "m", takes, 10*time.Second)
			time.Sleep(300 * ms)
		}
		o.calls.Wait()
		if goodput := float64(o.useful.Load()) / float64(time.Since(began)); goodput < 0.8 {
			t.Errorf("goodput %.2f: %d answered, %d late", goodput, o.done.Load(), o.late.Load())
		}
	})
}

func TestQueuedCallsThatFitAreNotShed(t *testing.T) {
	const takes, timeout = 4 * time.Second, 9 * time.Second // two rounds fit, and a third does not
	for _, workers := range []int{1, 2, 5} {
		withObject(t, 0, func(t *testing.T, o *object) {
			o.SetWorkers(workers)
			o.turn = make(chan struct{}, workers)
			for range minSamples {
				o.call("m", takes, 0)
			}
			o.burst(3*workers, "m", takes, timeout)
			o.calls.Wait()
			if shed := int(o.shed.Load()); shed != workers || o.late.Load() > 0 {
				t.Errorf("%d workers: %d calls were shed, and %d were late", workers, shed, o.late.Load())
			}
		})
	}
}

func TestProbableWait(t *testing.T) {
	withObject(t, 0, func(t *testing.T, o *object) {
		expect := func(situation string, want time.Duration) {
			t.Helper()
			synctest.Wait()
			if ticket, wait := o.AdmitIfIdle("m", time.Time{}); ticket != nil || wait != want {
				t.Errorf("%s: the ticket is %v and the wait %v, want none and %v", situation, ticket, wait, want)
			}
		}
		o.burst(1, "m", 4*time.Second, 0)
		time.Sleep(time.Second)
		expect("without an estimate", time.Second)
		o.calls.Wait()

		o.burst(1, "m", 10*time.Second, 0)
		time.Sleep(time.Second)
		expect("with an estimate", 3*time.Second)
		o.burst(2, "m", ms, 0)
		expect("with a queue", 11*time.Second)
		o.burst(1, "new", ms, 0)
		expect("with an unknown method in the queue", 15*time.Second)
		time.Sleep(5 * time.Second)
		expect("beyond the estimate", (6+8+12)*time.Second)
		o.calls.Wait()

		ticket, _ := o.AdmitIfIdle("m", time.Time{})
		if ticket == nil || !o.lastShed.IsZero() {
			t.Errorf("the idle queue gave the ticket %v, and has shed a call at %v", ticket, o.lastShed)
		}
		ticket.Done(NotRun)
	})
}

func TestOutlierShedsNothing(t *testing.T) {
	withObject(t, 0, func(t *testing.T, o *object) {
		o.call("m", time.Minute, 0)
		o.burst(20, "m", ms, time.Second)
		if o.calls.Wait(); o.shed.Load() > 0 {
			t.Errorf("%d calls were shed", o.shed.Load())
		}
	})
}

func TestStaleEstimateExpires(t *testing.T) {
	withObject(t, 0, func(t *testing.T, o *object) {
		for range maxSamples {
			if !o.call("m", 3*time.Second, 2*time.Second) {
				t.Fatal("the idle object has shed a call")
			}
		}
		for range 3 {
			o.calls.Go(func() {
				for range 100 {
					o.call("other", 200*ms, 0)
				}
			})
		}
		time.Sleep(20 * time.Second)
		for range 3 {
			if !o.call("m", ms, 2*time.Second) {
				t.Error("a method that was slow stays locked out")
			}
		}
	})
}

func TestWorkersAndCancellation(t *testing.T) {
	withObject(t, 0, func(t *testing.T, o *object) {
		o.SetWorkers(2)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		for i, want := range []error{nil, nil, context.DeadlineExceeded} {
			ticket, _ := o.Admit("m", time.Time{})
			defer ticket.Done(NotRun)
			if err := ticket.Wait(ctx); err != want {
				t.Errorf("call %d: got %v, want %v", i, err, want)
			}
		}
	})
}

func BenchmarkUncontended(b *testing.B) {
	var q Queue
	deadline := time.Now().Add(time.Hour)
	for b.Loop() {
		ticket, _ := q.Admit("m", deadline)
		ticket.Wait(b.Context())
		ticket.Done(time.Microsecond)
	}
}
