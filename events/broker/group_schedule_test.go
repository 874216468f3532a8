package broker_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/events/broker"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// Each group gets a job when it is due, also one that was created later, and also from another leader.
func TestDelayedJobs(t *testing.T) {
	t.Parallel()
	withJobs(t, 0, func(j jobs) {
		early := j.join("x", nil)
		j.publish("", 2*time.Minute, time.Minute, 0)
		if got := readTopic(j.T, j.client, "t", 1, 3); len(got) != 3 {
			j.Errorf("a replay has %v, want all three events", got)
		}
		late := j.join("y", nil)
		j.must(early.ack(early.get(3, 1, 0)))
		j.must(late.ack(late.get(3, 1, 0)))
		j.wantCounts("0 pending, 2 waiting, 0 dead")

		job := early.get(2, 1, time.Minute)
		j.wantCounts("1 pending, 1 waiting, 0 dead")
		j.must(early.ack(job))
		j.must(late.ack(late.get(2, 1, 0)))
		j.elect()
		j.must(late.ack(late.get(1, 1, time.Minute)))
		j.must(early.ack(early.get(1, 1, 0)))
		early.wantNone(time.Minute)
		j.wantCounts("0 pending, 0 waiting, 0 dead")
	})
}

func TestStoreEvents(t *testing.T) {
	t.Parallel()
	withJobs(t, 0, func(j jobs) {
		for _, want := range []int{1, 0} {
			if stored, err := j.store("a", time.Hour); stored != want || err != nil {
				j.Errorf("got %d new events, %v, want %d", stored, err, want)
			}
		}
		if err := j.client.ReplaceTopicOptions(j.Context(), "t", events.TopicOptions{Keep: time.Minute}); err != nil {
			j.Fatal(err)
		}
		_, err := j.store("b", time.Hour)
		j.wantCode(err, fsm.DelayTooLong)
		if _, err := j.store("b", -1); err == nil || !strings.Contains(err.Error(), "want 0 to 3650 days") {
			j.Errorf("a negative delay: got %v", err)
		}
		j.apply(fsm.Command{Kind: fsm.KindRemoveTopics, Names: []string{"t"}})
		_, err = j.store("b", time.Second)
		j.wantCode(err, fsm.UnknownTopic)
	})
}

func TestWaitingJobsHoldUpNobody(t *testing.T) {
	t.Parallel()
	const count = protocol.MaxInFlight + 1000
	withJobs(t, count, func(j jobs) {
		w := j.join("x", nil)
		for retried := 0; retried < count; {
			var holds []protocol.Hold
			for _, job := range w.poll(broker.MaxNext, time.Second) {
				holds = append(holds, protocol.Hold{Offset: job.Number, Attempt: job.attempt})
			}
			if len(holds) == 0 {
				j.Fatalf("the group has stopped after %d retries", retried)
			}
			j.must(j.call("retry_events", nil, "t", "x", protocol.AppendHolds(nil, holds), 600))
			retried += len(holds)
		}
		j.publish("", time.Hour, 0)
		j.must(w.ack(w.get(count+2, 1, 0)))
		time.Sleep(2 * broker.ProblemDelay)
		wantProblems(j.T, j.client)
		j.wantCounts("0 pending, 11001 waiting, 0 dead")
		w.get(1, 2, 600*time.Second-2*broker.ProblemDelay)
	})
}

// Due jobs that overtook a backlog would each leave a gap in the replicated ranges.
func TestDueJobsKeepTheirPlaceInABacklog(t *testing.T) {
	t.Parallel()
	withJobs(t, 0, func(j jobs) {
		w := j.join("x", nil)
		j.publish("", 0, time.Second, 0, time.Second, 0)
		time.Sleep(time.Minute)
		for offset := range uint64(5) {
			j.must(w.ack(w.get(offset+1, 1, 0)))
		}
	})
}

func TestDueJobBehindABacklogHoldsUpNoOther(t *testing.T) {
	t.Parallel()
	withJobs(t, 0, func(j jobs) {
		w := j.join("x", nil)
		j.publish("", 0, time.Minute, 0, 0, time.Second)
		j.must(w.retry(w.get(1, 1, 0), 2*time.Minute, "e"))
		time.Sleep(3 * time.Minute)
		j.must(w.ack(w.get(2, 1, 0)))
		j.must(w.ack(w.get(1, 2, 0)))
		j.must(w.ack(w.get(3, 1, 0)))
	})
}

func TestDroppedWaitingJobsAreLost(t *testing.T) {
	t.Parallel()
	withJobs(t, 0, func(j jobs) {
		w := j.join("x", nil)
		j.publish("", time.Hour, 0, time.Hour)
		j.must(w.ack(w.get(2, 1, 0)))
		j.publish("", time.Hour)
		time.Sleep(time.Second)
		j.apply(fsm.Command{Kind: fsm.KindPurge, Name: "t", Number: 5})
		j.publish("", 0)
		if job := w.get(5, 1, 0); job.lost != 3 {
			j.Errorf("got %d lost jobs, want 3", job.lost)
		}
	})
}

func TestNewLeaderKeepsALongJob(t *testing.T) {
	t.Parallel()
	for name, then := range map[string]func(j jobs, busy, idle *wireWorker, job wireJob){
		"its worker returns": func(j jobs, busy, idle *wireWorker, job wireJob) {
			idle.wantNone(4 * time.Minute)
			if !busy.open(job) {
				j.Error("the job was not retained")
			}
			j.must(busy.ack(job))
			idle.wantNone(10 * time.Minute)
		},
		"its worker is gone": func(_ jobs, _, idle *wireWorker, job wireJob) {
			idle.get(job.Number, 1, 5*time.Minute)
		},
		"its worker is gone, and leaders go on changing": func(j jobs, _, idle *wireWorker, job wireJob) {
			for range 14 {
				idle.wantNone(20 * time.Second)
				j.elect()
			}
			for range 10 {
				if len(idle.poll(1, 20*time.Second)) > 0 {
					return
				}
				j.elect()
			}
			j.Error("each leader has kept the job anew")
		},
	} {
		t.Run(name, func(t *testing.T) {
			withJobs(t, 1, func(j jobs) {
				busy, idle := j.join("x", map[string]any{"ack_wait": 300}), j.join("x", nil)
				job := busy.poll(1, time.Second)[0] // as if it held the GIL, it sends not even a receipt
				time.Sleep(time.Second)
				j.elect()
				then(j, busy, idle, job)
			})
		})
	}
}

func TestNewLeaderDoesNotKeepAReleasedJob(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(j jobs) {
		w := j.join("x", map[string]any{"ack_wait": 300})
		job := w.get(1, 1, 0)
		time.Sleep(2 * time.Second)
		j.must(w.proxy.Call(j.Context(), "confirm_receipt", nil, w.session.Key, []byte{}, job.ranges()))
		time.Sleep(time.Second)
		j.elect()
		w.get(1, 1, 3*time.Second)
	})
}

func TestNewLeaderDoesNotKeepAJobThatWasOnlyPrefetched(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(j jobs) {
		w := j.join("x", map[string]any{"ack_wait": 300})
		job := w.poll(1, time.Second)[0]
		time.Sleep(2 * time.Second) // the worker is starved, so the leader takes the job for a running one
		for range 4 {
			j.must(w.proxy.Call(j.Context(), "next_events", nil, w.session.Key, 0, job.ranges(), 0, []byte{}))
			time.Sleep(500 * time.Millisecond)
		}
		j.elect()
		w.get(1, 1, 3*time.Second)
	})
}

func TestShortJobCostsOneWrite(t *testing.T) {
	t.Parallel()
	withJobs(t, 10, func(j jobs) {
		w := j.join("x", nil)
		before := j.state.LocalView().Revision()
		for offset := range uint64(10) {
			job := w.get(offset+1, 1, 0)
			time.Sleep(700 * time.Millisecond)
			// The leader learns only from the state of an acknowledgement at another node.
			j.apply(fsm.Command{Kind: fsm.KindAck, Name: "t", Cursor: &fsm.Cursor{Name: "x", Acked: []fsm.Range{{First: job.Number, Last: job.Number}}}})
			time.Sleep(time.Second)
		}
		if writes := j.state.LocalView().Revision() - before; writes != 10 {
			j.Errorf("ten short jobs have cost %d writes", writes)
		}
	})
}

// The outcome of a job does not count for another job that has its offset.
func TestLateOutcomeInAnotherGroup(t *testing.T) {
	t.Parallel()
	for name, replace := range map[string]func(j jobs){
		"restored": func(j jobs) { j.must(j.state.RestoreAsNewCluster()); j.elect() },
		"group created again": func(j jobs) {
			j.apply(fsm.Command{Kind: fsm.KindRemoveCursor, Name: "t", Cursor: &fsm.Cursor{Name: "x"}})
		},
		"topic created again": func(j jobs) {
			j.apply(fsm.Command{Kind: fsm.KindRemoveTopics, Names: []string{"t"}})
			j.apply(fsm.Command{Kind: fsm.KindPutTopic, Name: "t"})
			j.publish("", 0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withJobs(t, 1, func(j jobs) {
				w := j.join("x", nil)
				job := w.get(1, 1, 0)
				replace(j)
				j.join("x", nil)
				for _, err := range []error{w.ack(job), w.retry(job, time.Hour, "e"), w.reject(job, "e")} {
					j.wantCode(err, fsm.OtherCursor)
				}
				if w.open(job) {
					j.Error("the job was retained")
				}
				j.wantCounts("1 pending, 0 waiting, 0 dead")
				j.must(w.ack(w.poll(1, time.Minute)[0]))
			})
		})
	}
}

// Stored data: release 0.5 counted a retry in a document, with KindFailEvents.
func TestRetryOfAnOldFormat(t *testing.T) {
	t.Parallel()
	withJobs(t, 0, func(j jobs) {
		j.publish("a", 0)
		j.apply(fsm.Command{Kind: fsm.KindPutCursor, Name: "t", Cursor: &fsm.Cursor{Name: "x", Next: 1}})
		j.atFormat(7, fsm.Command{
			Kind: fsm.KindFailEvents, Name: "t", Cursor: &fsm.Cursor{Name: "x"},
			Failures: []fsm.Failure{{Number: 1, Attempts: 1, Retry: true, Delay: time.Minute}},
		})
		w := j.join("x", nil)
		j.must(w.retry(w.get(1, 2, time.Minute), time.Minute, "e"))
		j.must(w.ack(w.get(1, 3, time.Minute)))
		if documents := slices.Collect(j.state.LocalView().Documents("")); len(documents) > 0 {
			j.Errorf("the state keeps %v", documents)
		}
	})
}
