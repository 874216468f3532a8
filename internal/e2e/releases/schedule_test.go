package releases

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events"
)

// delayedJob is a job that was published with a delay, as testdata/scheduler.py has printed it.
type delayedJob struct {
	Name string
	Due  int64 // in seconds since 1970, at the earliest
}

func (j delayedJob) due() time.Time { return time.Unix(j.Due, 0) }

// compareSchedule works off the job that the release has requeued, and the delayed jobs that are due.
// Then it requeues the other dead letters of the release.  Each job comes once, as a first attempt.
func (f *fixture) compareSchedule() {
	if f.answers["schedule"] == nil {
		return
	}
	var delayed []delayedJob
	f.decode("schedule", &delayed)
	ctx, cancel := context.WithTimeout(f.Context(), timeout)
	defer cancel()
	worker, err := f.eventsClient().SubscribeDurable(ctx, "mails", "senders", events.DurableOptions{})
	must(f.T, err)
	defer worker.Close()

	// A job may come from its time on, and is taken out of this map when it has come.
	due := map[string]time.Time{"requeued": {}}
	for _, job := range delayed {
		due[job.Name] = job.due()
	}
	isPending := func(name string) bool {
		_, ok := due[name]
		return ok
	}
	await := func(names ...string) {
		for slices.ContainsFunc(names, isPending) {
			job, err := worker.Next(ctx)
			if err != nil {
				f.Fatalf("wait for the jobs %q: %v", names, err)
			}
			var message string
			must(f.T, job.Decode(&message))
			switch {
			case !isPending(job.ID):
				f.Errorf("the job %s has come, although it is dead or done", job.ID)
			case time.Now().Before(due[job.ID]):
				f.Errorf("the job %s has come before %v", job.ID, due[job.ID])
			case message != job.ID || job.Key != "batch" || job.Attempt != 1:
				f.Errorf("the job %s: got %q with key %q as attempt %d", job.ID, message, job.Key, job.Attempt)
			}
			delete(due, job.ID)
			must(f.T, worker.Ack(ctx, job))
		}
	}
	await("requeued", "soon")

	due["rejected"] = time.Now()
	due["raised"] = time.Now()
	f.run("events", "requeue", "mails", "--durable", "senders")
	await("rejected", "raised")
}

// A worker cannot tell whether a delay that has passed was read.  So this test looks at the state itself.
func TestDelayedJobs(t *testing.T) {
	forEachRelease(t, "schedule", func(f *fixture) {
		var want []delayedJob
		f.decode("schedule", &want)
		_, group := f.groupInBackup("mails", "senders")
		var got []time.Time
		for _, job := range group.Schedule.From(0) {
			if isRequeued := job.Letter != nil; !isRequeued {
				got = append(got, time.Unix(0, job.Due))
			}
		}
		isOnTime := func(got time.Time, want delayedJob) bool { return isSoonAfter(got, want.due()) }
		if !slices.EqualFunc(got, want, isOnTime) {
			f.Errorf("got jobs that are due at %v, want %+v", got, want)
		}
	})
}
