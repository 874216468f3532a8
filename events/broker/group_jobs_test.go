package broker_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/events/broker"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// jobs is a topic with a consumer group, in virtual time.
type jobs struct {
	*testing.T
	client *events.Client
	state  *broker.Standalone
	net    *fakeNet
}

// distant is a cluster whose commits take time, so that calls can overlap them.
type distant struct{ *broker.Standalone }

func (d distant) Apply(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	time.Sleep(10 * time.Millisecond)
	return d.Standalone.Apply(ctx, c)
}

func withJobs(t *testing.T, count int, test func(j jobs)) {
	t.Helper()
	wrap := func(s *broker.Standalone) broker.Cluster { return distant{s} }
	onCluster(t, wrap, func(t *testing.T, c *events.Client, s *broker.Standalone, net *fakeNet) {
		mustCreate(t, c, "t", events.TopicOptions{})
		appendMany(t, c, count)
		test(jobs{t, c, s, net})
	})
}

// worker returns a subscriber that ends with the client.
func (j jobs) worker(o events.DurableOptions) *events.DurableSubscription {
	j.Helper()
	o.From = 1
	return mustSubscribeDurable(j.T, j.client, "x", o)
}

// next returns the next event, which must be in that attempt.
func (j jobs) next(s *events.DurableSubscription, attempt int) events.Event {
	j.Helper()
	_, list := take(j.T, s, 1)
	if list[0].Attempt != attempt {
		j.Fatalf("got attempt %d of event %d, want attempt %d", list[0].Attempt, list[0].Number, attempt)
	}
	return list[0]
}

func (j jobs) must(err error) {
	j.Helper()
	if err != nil {
		j.Fatal(err)
	}
}

// elect makes the node forget all that a new leader would not know.
func (j jobs) elect() { j.net.broker.StepDown() }

// TestExtend: a job stays with its worker for many times AckWait, across elections, and no longer
// than AckWait after the last extension.
func TestExtend(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(j jobs) {
		o := events.DurableOptions{AckWait: 3 * time.Second}
		busy, idle := j.worker(o), j.worker(o)
		job, revision := j.next(busy, 1), j.state.LocalView().Revision()
		var waiting sync.WaitGroup
		waiting.Go(func() { wantQuiet(j.T, idle, time.Minute) })
		for i := range 30 {
			time.Sleep(2 * time.Second)
			if i%7 == 0 {
				j.elect()
			}
			j.must(busy.Extend(j.Context(), job))
		}
		waiting.Wait()
		if got := j.state.LocalView().Revision(); got != revision+1 {
			j.Errorf("a long first attempt has cost %d writes, want one for its mark", got-revision)
		}

		second := j.next(idle, 2)
		if err := busy.Extend(j.Context(), job); !errors.Is(err, events.ErrNotHeld) {
			j.Errorf("a late Extend: got %v, want ErrNotHeld", err)
		}
		j.must(busy.Retry(j.Context(), job, 0)) // must not take the job from the second worker
		wantQuiet(j.T, busy, 2*time.Second)
		j.must(idle.Extend(j.Context(), second))
	})
}

func TestExtendAfterTheSubscriptionHasEnded(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(j jobs) {
		s := j.worker(events.DurableOptions{AckWait: time.Minute})
		job := j.next(s, 1)
		if _, err := j.client.Unsubscribe(j.Context(), "t", "x"); err != nil {
			j.Fatal(err)
		}
		if _, err := s.Next(j.Context()); !errors.Is(err, events.ErrUnknownSubscription) {
			j.Fatalf("Next: got %v, want ErrUnknownSubscription", err)
		}
		if err := s.Extend(j.Context(), job); !errors.Is(err, events.ErrUnknownSubscription) {
			j.Errorf("Extend: got %v, want ErrUnknownSubscription", err)
		}
	})
}

// TestLateExtend: an event that nobody else has taken can be extended after its AckWait.
func TestLateExtend(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(j jobs) {
		s := j.worker(events.DurableOptions{AckWait: 3 * time.Second})
		job := j.next(s, 1)
		time.Sleep(time.Minute)
		j.must(s.Extend(j.Context(), job))
		wantQuiet(j.T, j.worker(events.DurableOptions{}), 2*time.Second)
		j.must(s.Ack(j.Context(), job))
		if err := s.Extend(j.Context(), job); !errors.Is(err, events.ErrNotHeld) {
			j.Errorf("Extend after Ack: got %v, want ErrNotHeld", err)
		}
	})
}

// TestRetry: elections neither shorten nor restart a delay, and other events pass meanwhile.
func TestRetry(t *testing.T) {
	t.Parallel()
	withJobs(t, 2, func(j jobs) {
		s := j.worker(events.DurableOptions{AckWait: time.Hour, Tries: 2})
		failing := j.next(s, 1)
		j.must(s.Retry(j.Context(), failing, time.Minute))
		if err := s.Extend(j.Context(), failing); !errors.Is(err, events.ErrNotHeld) {
			j.Errorf("Extend after Retry: got %v, want ErrNotHeld", err)
		}
		j.must(s.Ack(j.Context(), j.next(s, 1)))
		start := time.Now()
		for range 5 {
			wantQuiet(j.T, s, 10*time.Second)
			j.elect()
		}
		failing = j.next(s, 2)
		if waited := time.Since(start); waited < 59*time.Second || waited > 61*time.Second {
			j.Errorf("got the event after %v, want a minute", waited)
		}

		j.must(s.Retry(j.Context(), failing, time.Hour)) // the last attempt has no delay
		wantQuiet(j.T, s, time.Second)
		wantDead(j.T, j.state, 1)
		if left := slices.Collect(j.state.LocalView().Documents("")); len(left) > 0 {
			j.Errorf("the state still has %v", left)
		}
		for _, delay := range []time.Duration{-1, 25 * time.Hour} {
			if err := s.Retry(j.Context(), failing, delay); err == nil {
				j.Errorf("a delay of %v was accepted", delay)
			}
		}
	})
}

// TestAttemptsSurviveElections: however a job fails, it reaches the dead-letter topic though no
// leader sees two of its attempts.
func TestAttemptsSurviveElections(t *testing.T) {
	t.Parallel()
	o := events.DurableOptions{AckWait: 20 * time.Second, Tries: 3}
	for name, fail := range map[string]func(j jobs, s *events.DurableSubscription, job events.Event){
		"retry": func(j jobs, s *events.DurableSubscription, job events.Event) { j.must(s.Retry(j.Context(), job, 0)) },
		"leave": func(_ jobs, s *events.DurableSubscription, _ events.Event) {
			s.Close()
			time.Sleep(time.Second)
		},
		"timeout": func(j jobs, _ *events.DurableSubscription, _ events.Event) {
			for range 3 { // no term is as long as AckWait
				j.elect()
				time.Sleep(8 * time.Second)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withJobs(t, 1, func(j jobs) {
				for attempt := 1; attempt <= o.Tries; attempt++ {
					s := j.worker(o)
					fail(j, s, j.next(s, attempt))
					j.elect()
					s.Close()
				}
				wantQuiet(j.T, j.worker(o), time.Minute)
				wantDead(j.T, j.state, 1)
			})
		})
	}
}

// TestCallbackAttemptsSurviveElections: a callback's backoff and its count go on, too.
func TestCallbackAttemptsSurviveElections(t *testing.T) {
	t.Parallel()
	withJobs(t, 0, func(j jobs) {
		calls := make(chan time.Time, 100)
		fail := func(context.Context, []any) (any, error) {
			calls <- time.Now()
			return nil, errors.New("poison")
		}
		j.net.Serve("callee:1", &expose.Servant{Class: "Callee", Methods: []expose.Method{{Name: "event", Params: []expose.Param{{Name: "event"}}, Func: fail}}})
		subscribeCallback(j.T, j.net, "callee", 5)
		appendMany(j.T, j.client, 1)
		var times []time.Time
		for range 5 {
			times = append(times, <-calls)
			time.Sleep(100 * time.Millisecond)
			j.elect()
		}
		time.Sleep(time.Minute)
		if last := times[4].Sub(times[3]); last < 8*time.Second || len(calls) > 0 {
			j.Errorf("got a last delay of %v and %d more calls, want 8s and none", last, len(calls))
		}
		wantDead(j.T, j.state, 1)
	})
}

// TestStopByContext: the job in hand is acknowledged with the context that has ended, and the
// prefetched ones neither start nor lose an attempt.
func TestStopByContext(t *testing.T) {
	t.Parallel()
	withJobs(t, 30, func(j jobs) {
		var ran []uint64
		for range 3 {
			ctx, stop := context.WithCancel(j.Context())
			s := j.worker(events.DurableOptions{Tries: 1})
			for job, err := range s.All(ctx) {
				j.must(err)
				ran = append(ran, job.Number)
				if len(ran)%10 == 0 {
					stop()
				}
				j.must(s.Extend(ctx, job))
				j.must(s.Ack(ctx, job))
			}
			stop()
			s.Close()
			if len(ran)%10 != 0 {
				j.Fatalf("jobs began after the stop: %v", ran)
			}
		}
		if len(slices.Compact(slices.Clone(ran))) != 30 || !slices.IsSorted(ran) {
			j.Errorf("got %v, want each job once", ran)
		}
		wantDead(j.T, j.state, 0)
	})
}

// TestCloseSendsAcks: also those for which the caller of Ack has stopped waiting.
func TestCloseSendsAcks(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(j jobs) {
		s := j.worker(events.DurableOptions{})
		job := j.next(s, 1)
		ctx, cancel := context.WithTimeout(j.Context(), time.Millisecond)
		defer cancel()
		if err := s.Ack(ctx, job); !errors.Is(err, context.DeadlineExceeded) {
			j.Errorf("got %v, want the deadline of the call to hold", err)
		}
		s.Close()
		wantQuiet(j.T, j.worker(events.DurableOptions{}), time.Minute)
	})
}

// TestCloseDuringJob: the prefetched events go to another worker at once, and the running one stays.
func TestCloseDuringJob(t *testing.T) {
	t.Parallel()
	withJobs(t, 4, func(j jobs) {
		s, other := j.worker(events.DurableOptions{}), j.worker(events.DurableOptions{})
		var last error
		for job, err := range s.All(j.Context()) {
			if last = err; err != nil {
				break
			}
			if job.Number == 2 {
				s.Close()
				if got, _ := take(j.T, other, 2); !slices.Equal(got, []uint64{3, 4}) {
					j.Errorf("the other worker got %v, want 3 and 4", got)
				}
				j.elect()
				wantQuiet(j.T, other, 10*time.Second)
			}
			j.must(s.Ack(j.Context(), job))
		}
		synctest.Wait()
		if left := j.net.broker.Subscribers(); !errors.Is(last, core.ErrClosed) || left != 1 {
			j.Errorf("the loop ended with %v and %d subscribers, want ErrClosed and 1", last, left)
		}
	})
}

// TestLongHeldJob: a job that is extended makes progress.  The status counts the time since then,
// across elections.
func TestLongHeldJob(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(j jobs) {
		s := j.worker(events.DurableOptions{AckWait: time.Hour})
		job := j.next(s, 1)
		for range 20 {
			time.Sleep(time.Minute)
			j.must(s.Extend(j.Context(), job))
			wantProblems(j.T, j.client)
		}
		if got := j.net.broker.Jobs().FirstAttempts("t", "x"); !slices.Equal(got, []uint64{1}) {
			j.Errorf("got the first attempts %v, want event 1", got)
		}
		for range 15 {
			wantProblems(j.T, j.client)
			j.elect()
			time.Sleep(61 * time.Second)
		}
		if got := wantProblems(j.T, j.client, events.ProblemOverdue); !strings.Contains(got, "event 1 has been held for 15m1") {
			j.Errorf("got %q", got)
		}
		j.must(s.Ack(j.Context(), job))
		time.Sleep(time.Second)
		wantProblems(j.T, j.client)
	})
}
