package broker_test

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// letters returns the events of the group x's dead-letter topic.
func (j jobs) letters(withDetails bool) []fsm.Event {
	j.Helper()
	var records []byte
	j.must(j.call("read_events", &records, "dead.t.x", 1, 0.0, "", protocol.MaxReplyBytes, withDetails))
	return j.parse(records)
}

type requeueReply struct {
	First, Last            uint64
	Requeued, Skipped, Old int
}

// requeue runs the loop of the command, and compares its sums.
func (j jobs) requeue(group, id, want string) {
	j.Helper()
	var r, sum requeueReply
	for first := true; first || r.First <= r.Last; first = false {
		j.must(j.call("requeue_events", &r, "t", group, id, r.First, r.Last))
		sum.Requeued, sum.Skipped, sum.Old = sum.Requeued+r.Requeued, sum.Skipped+r.Skipped, sum.Old+r.Old
	}
	if got := fmt.Sprintf("%d requeued, %d skipped, %d old", sum.Requeued, sum.Skipped, sum.Old); got != want {
		j.Errorf("got %s, want %s", got, want)
	}
}

func TestDeadLetterSaysWhy(t *testing.T) {
	t.Parallel()
	long := "first" + strings.Repeat("é", protocol.MaxErrorBytes) + "last"
	for name, row := range map[string]struct {
		tries, attempts int
		fail            func(w *wireWorker)
		want            []string
	}{
		"last attempt": {2, 2, func(w *wireWorker) {
			w.must(w.retry(w.get(1, 1, 0), time.Minute, "earlier"))
			w.must(w.retry(w.get(1, 2, time.Minute), time.Minute, long))
		}, []string{"firsté", "[...]", "élast"}},
		"rejected twice, without a limit": {0, 1, func(w *wireWorker) {
			job := w.get(1, 1, 0)
			w.must(w.reject(job, "hopeless"))
			w.must(w.reject(job, "again"))
		}, []string{"hopeless"}},
		"given back": {1, 1, func(w *wireWorker) {
			w.must(w.retry(w.get(1, 1, 0), time.Hour, ""))
			w.wantNone(time.Second)
		}, []string{"without an error"}},
		"timed out": {1, 1, func(w *wireWorker) {
			w.get(1, 1, 0)
			w.wantNone(time.Minute)
		}, []string{"ack_wait"}},
	} {
		t.Run(name, func(t *testing.T) {
			withJobs(t, 0, func(j jobs) {
				j.publish("a", 0)
				row.fail(j.join("x", map[string]any{"tries": row.tries}))
				j.wantCounts("0 pending, 0 waiting, 1 dead")
				letters := j.letters(true)
				l := letters[0].Letter
				if len(letters) != 1 || l.ID != "a" || l.Attempts != row.attempts || l.Topic != "t" || l.Group != "x" || l.Number != 1 {
					j.Errorf("got %d letters, the first with %+v", len(letters), l)
				}
				for _, want := range row.want {
					if !strings.Contains(l.Error, want) || len(l.Error) > protocol.MaxErrorBytes || !utf8.ValidString(l.Error) {
						j.Errorf("got the error %.80q of %d bytes, want it to have %q", l.Error, len(l.Error), want)
					}
				}
				if e := j.letters(false)[0]; e.Letter != nil || e.Key != "a" || e.ID == "a" || !bytes.Equal(e.Data, letters[0].Data) {
					j.Errorf("a client of 0.5 gets %+v", e)
				}
			})
		})
	}
}

func TestDeadLetterOfACallback(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(j jobs) {
		fail := func(context.Context, []any) (any, error) { return nil, python.KeyError.New("no such customer") }
		defer j.net.Serve("w:1", &expose.Servant{Class: "Callee", Methods: []expose.Method{{Name: "event", Params: []expose.Param{{Name: "event"}}, Func: fail}}}).Cut()
		subscribeCallback(j.T, j.net, "w", 3)
		time.Sleep(time.Minute)
		if l := j.letters(true)[0].Letter; l.Attempts != 3 || !strings.Contains(l.Error, "no such customer") {
			j.Errorf("got %+v", l)
		}
	})
}

func TestRequeue(t *testing.T) {
	t.Parallel()
	for _, isDropped := range []bool{false, true} {
		withJobs(t, 0, func(j jobs) {
			j.publish("a", 0)
			w, healthy := j.join("x", map[string]any{"tries": 2}), j.join("y", nil)
			j.must(healthy.ack(healthy.get(1, 1, 0)))
			original := w.get(1, 1, 0)
			j.must(w.reject(original, "e"))
			if isDropped {
				j.apply(fsm.Command{Kind: fsm.KindPurge, Name: "t", Number: 2})
			}
			j.requeue("x", "", "1 requeued, 0 skipped, 0 old")
			j.requeue("x", "", "0 requeued, 1 skipped, 0 old")
			j.wantCounts("1 pending, 0 waiting, 0 dead")
			if _, err := j.client.Purge(j.Context(), "dead.t.x", 2); err == nil || !strings.Contains(err.Error(), "requeued jobs still need") {
				j.Errorf("a purge of the letter: got %v", err)
			}

			job := w.get(1, 1, 0)
			if job.ID != "a" || job.Key != "a" || job.Time != original.Time || !bytes.Equal(job.Data, original.Data) {
				j.Errorf("got %+v, want %+v", job, original)
			}
			j.must(w.retry(job, time.Minute, "e"))
			j.elect()
			j.must(w.retry(w.get(1, 2, time.Minute), 0, "again"))
			if letters := j.letters(true); len(letters) != 2 || letters[0].ID == letters[1].ID || letters[1].Letter.ID != "a" {
				j.Errorf("after the second death: got %+v", letters)
			}

			j.requeue("x", "other", "0 requeued, 0 skipped, 0 old")
			j.requeue("x", "a", "1 requeued, 1 skipped, 0 old")
			j.must(w.ack(w.get(1, 1, 0)))
			healthy.wantNone(time.Minute)
			j.wantCounts("0 pending, 0 waiting, 0 dead")
			wantProblems(j.T, j.client)
			_, err := j.client.Purge(j.Context(), "dead.t.x", 3)
			j.must(err)
		})
	}
}

// A requeue takes the letters that its own group had when it began, also if it is interrupted.
func TestRequeueInPages(t *testing.T) {
	t.Parallel()
	const count = 1001
	withJobs(t, count, func(j jobs) {
		shared := map[string]any{"dead": "dead.t.x", "tries": 1}
		w, other := j.join("x", shared), j.join("y", shared)
		j.must(other.reject(other.get(1, 1, 0), "e"))
		for offset := range uint64(count) {
			j.must(w.reject(wireJob{Number: offset + 1, attempt: 1}, "e"))
		}
		var r requeueReply
		j.must(j.call("requeue_events", &r, "t", "x"))
		j.must(j.call("requeue_events", &r, "t", "x", "", r.First, r.Last))
		j.wantCounts("999 pending, 0 waiting, 2 dead")
		j.must(w.reject(w.get(1, 1, 0), "again"))
		j.must(j.call("requeue_events", &r, "t", "x", "", r.First, r.Last))
		j.wantCounts("1000 pending, 0 waiting, 1 dead")
		j.requeue("x", "", "1 requeued, 1001 skipped, 0 old")
		j.requeue("y", "", "1 requeued, 0 skipped, 0 old")
	})
}

// Stored data: up to release 0.5 a dead letter was a plain event, whose id named the group and the job.
func TestRequeueOfAPlainLetter(t *testing.T) {
	t.Parallel()
	withJobs(t, 0, func(j jobs) {
		j.publish("a", 0)
		w := j.join("x", map[string]any{"tries": 1})
		topic, _ := j.state.LocalView().Topic("t")
		group, _ := topic.Cursor("x")
		dead, err := j.state.ReadEvents(j.Context(), "t", 1, 1)
		j.must(err)
		letter := fsm.NewEvent{ID: fmt.Sprintf("%d/1", group.Created), Data: dead[0].Data}
		j.apply(fsm.Command{Kind: fsm.KindAppend, Name: group.Dead, Events: []fsm.NewEvent{letter}})
		j.apply(fsm.Command{Kind: fsm.KindAck, Name: "t", Cursor: &fsm.Cursor{Name: "x", Acked: []fsm.Range{{First: 1, Last: 1}}}})
		j.requeue("x", "", "0 requeued, 0 skipped, 1 old")
		j.requeue("x", letter.ID, "1 requeued, 0 skipped, 0 old")
		job := w.get(1, 1, 0)
		j.must(w.ack(job))
		j.requeue("x", letter.ID, "0 requeued, 1 skipped, 0 old")
		if w.wantNone(time.Minute); job.ID != "a" {
			j.Errorf("got the id %q, want that of the job", job.ID)
		}
	})
}

// The leader may learn of a death and of the requeue at once, if other nodes have committed them.
func TestRequeueBehindTheLeader(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(j jobs) {
		w := j.join("x", map[string]any{"tries": 1})
		w.get(1, 1, 0)
		dead, _ := j.state.LocalView().Topic("dead.t.x")
		group := &fsm.Cursor{Name: "x", Dead: dead.Name}
		j.apply(fsm.Command{Kind: fsm.KindBury, Name: "t", Cursor: group, Events: make([]fsm.NewEvent, 1), Letter: &fsm.Letter{Number: 1}})
		j.apply(fsm.Command{Kind: fsm.KindRequeue, Name: "t", Cursor: group, Number: dead.Created, Requeues: []fsm.Requeue{{Letter: 1, Number: 1}}})
		w.get(1, 1, 0)
	})
}

func TestRequeuedJobWithoutAnyCopyIsLost(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(j jobs) {
		w := j.join("x", nil)
		j.must(w.reject(w.get(1, 1, 0), "e"))
		j.requeue("x", "", "1 requeued, 0 skipped, 0 old")
		j.apply(fsm.Command{Kind: fsm.KindPurge, Name: "t", Number: 2})
		j.apply(fsm.Command{Kind: fsm.KindPurge, Name: "dead.t.x", Number: 2}) // as its retention would
		j.publish("", 0)
		if job := w.get(2, 1, 0); job.lost != 1 {
			j.Errorf("got %d lost jobs, want 1", job.lost)
		}
		time.Sleep(time.Second)
		wantProblems(j.T, j.client, events.ProblemLost)
	})
}

func TestDeadLetterWithFullDisks(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(j jobs) {
		w := j.join("x", map[string]any{"tries": 1})
		job := w.get(1, 1, 0)
		j.apply(fsm.Command{Kind: fsm.KindDiskFull, Node: fsm.Node{ID: "n"}})
		j.wantCode(w.reject(job, "e"), fsm.DiskFull)
		j.must(w.retry(job, 0, "e"))
		w.wantNone(time.Minute)
		j.wantCounts("1 pending, 0 waiting, 0 dead")
		wantProblems(j.T, j.client, events.ProblemDeadLetter)
		j.apply(fsm.Command{Kind: fsm.KindDiskFree, Node: fsm.Node{ID: "n"}})
		w.wantNone(time.Minute)
		j.wantCounts("0 pending, 0 waiting, 1 dead")
	})
}
