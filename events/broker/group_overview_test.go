package broker_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/jobview"
)

func (j jobs) overview(lettersBefore uint64) *jobview.Group {
	j.Helper()
	g, err := j.net.broker.Jobs().ConsumerGroup(j.Context(), jobview.Query{Topic: "t", Group: "x", LettersBefore: lettersBefore})
	j.must(err)
	return g
}

func (j jobs) wantJobs(got []jobview.Job, want string) {
	j.Helper()
	var texts []string
	for _, job := range got {
		texts = append(texts, fmt.Sprintf("%v attempt %d age %v due %v", job.Message, job.Attempt, job.Age.Round(time.Second), job.DueIn.Round(time.Second)))
	}
	if text := strings.Join(texts, "; "); text != want {
		j.Errorf("got %q, want %q", text, want)
	}
}

func TestOverviewFollowsTheJobs(t *testing.T) {
	t.Parallel()
	withJobs(t, 0, func(j jobs) {
		for _, id := range []string{"runs", "fails", "dies", "fetched", "ready"} {
			j.publish(id, 0)
		}
		w := j.join("x", map[string]any{"tries": 3, "worker": "web-1, pid 7"})
		j.publish("later", time.Hour)
		running := w.get(1, 1, 0)
		j.must(w.retry(w.get(2, 1, 0), time.Minute, "busy"))
		j.must(w.reject(w.get(3, 1, 0), "hopeless"))
		time.Sleep(20 * time.Second)
		j.must(w.proxy.Call(j.Context(), "extend_events", nil, w.session.Key, running.hold()))
		w.poll(1, time.Second)

		g := j.overview(0)
		if g.Ready != 2 || g.Delayed != 2 || g.DeadLetters != 1 || g.MaxAttempts != 3 {
			j.Errorf("got %+v", g)
		}
		if workers := g.Work.Workers; len(workers) != 1 || workers[0].Name != "web-1, pid 7" || workers[0].Running != 1 {
			j.Errorf("got the workers %+v", workers)
		}
		j.wantJobs(g.Work.Running, "runs attempt 1 age 20s due 0s") // an extension does not make it younger
		j.wantJobs(g.Waiting, "fetched attempt 1 age 20s due 0s; ready attempt 1 age 20s due 0s; "+
			"fails attempt 2 age 0s due 40s; later attempt 1 age 0s due 59m40s")
		if len(g.Letters) != 1 || g.Letters[0].ID != "dies" || g.Letters[0].Error != "hopeless" || g.Letters[0].Attempts != 1 {
			j.Errorf("got the letters %+v", g.Letters)
		}

		w.proxy.Close()
		time.Sleep(time.Second)
		if workers := j.overview(0).Work.Workers; len(workers) != 1 || !workers[0].Away {
			j.Errorf("after its connection has ended, got the workers %+v", workers)
		}
		time.Sleep(5 * time.Second)
		g = j.overview(0)
		if len(g.Work.Workers)+len(g.Work.Running) != 0 || g.Ready != 3 || g.Waiting[0].Attempt != 2 {
			j.Errorf("without the worker, got %+v and %+v", g, g.Work)
		}
	})
}

func TestOverviewPagesTheLettersThatAreStillDead(t *testing.T) {
	t.Parallel()
	const count = 2*jobview.MaxListed + 1
	withJobs(t, 0, func(j jobs) {
		w := j.join("x", nil)
		for i := range uint64(count) {
			j.publish(fmt.Sprint("job", i+1), 0)
			j.must(w.reject(w.get(i+1, 1, 0), "hopeless"))
		}
		j.requeue("x", "job30", "1 requeued, 0 skipped, 0 old")

		var ids []string
		for before, pages := uint64(0), 0; pages == 0 || before != 0; pages++ {
			g := j.overview(before)
			if len(g.Letters) != jobview.MaxListed {
				j.Fatalf("page %d has %d letters", pages+1, len(g.Letters))
			}
			for _, l := range g.Letters {
				ids = append(ids, l.ID)
			}
			before = g.OlderLetters
		}
		if got := strings.Join(ids, " "); !strings.HasPrefix(got, "job41 ") || !strings.Contains(got, "job31 job29") || !strings.HasSuffix(got, " job1") {
			j.Errorf("got %s", got)
		}
		j.wantJobs(j.overview(0).Waiting, "job30 attempt 1 age 0s due 0s")

		_, err := j.net.broker.Jobs().ConsumerGroup(j.Context(), jobview.Query{Topic: "t", Group: "nobody"})
		if !errors.Is(err, jobview.ErrUnknownGroup) {
			j.Errorf("got %v for an unknown group", err)
		}
	})
}

func TestOverviewFollowsTheACL(t *testing.T) {
	t.Parallel()
	inGuardedTestbed(t, "lookup", func(t *testing.T, w *guarded) {
		ann := jobs{T: t, client: w.clientOf("ann")}
		mustCreate(t, ann.client, "t", events.TopicOptions{})
		appendMany(t, ann.client, 1)
		worker := ann.worker(events.DurableOptions{})
		ann.must(worker.Reject(t.Context(), ann.next(worker, 1), errors.New("hopeless")))
		asJoe := func() (*jobview.Group, error) {
			ctx := acl.WithCaller(t.Context(), acl.Caller{Name: "joe", Address: "10.0.0.7:4711"})
			return w.broker.Jobs().ConsumerGroup(ctx, jobview.Query{Topic: "t", Group: "x"})
		}

		if _, err := asJoe(); !errors.Is(err, python.PermissionError) {
			t.Errorf("without a permission, got %v", err)
		}
		w.allow(`"subscribe:t"`)
		g, err := asJoe()
		ann.must(err)
		if !g.HidesLetters || g.DeadLetters != 1 || len(g.Letters) != 0 || g.Work.Workers[0].Identity != "ann" {
			t.Errorf("with the permission for the topic, got %+v and %+v", g, g.Work)
		}
		w.allow(`["subscribe:t", "subscribe:dead.t.x"]`)
		g, err = asJoe()
		ann.must(err)
		if len(g.Letters) != 1 {
			t.Errorf("with the permission for the letters, got %+v", g)
		}
	})
}
