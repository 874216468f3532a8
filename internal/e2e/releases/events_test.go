package releases

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster/backups"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

func (f *fixture) eventsClient() *events.Client {
	f.Helper()
	client, err := events.NewClient([]string{f.address}, events.ClientOptions{})
	must(f.T, err)
	f.Cleanup(func() { client.Close() })
	return client
}

// compareOutbox creates the topic for which events of the object "shop" wait.  They arrive once and
// in order, and those that the release had delivered do not come again.
func (f *fixture) compareOutbox() {
	if f.answers["outbox"] == nil {
		return
	}
	f.compare("outbox")
	ctx, cancel := context.WithTimeout(f.Context(), timeout)
	defer cancel()
	client := f.eventsClient()
	must(f.T, client.CreateTopic(ctx, "invoices", events.TopicOptions{}))
	f.run("call", "PYRONAME:shop", "order", "invoices", "today")

	subscription, err := client.SubscribeDurable(ctx, "invoices", "test", events.DurableOptions{From: 1})
	must(f.T, err)
	defer subscription.Close()
	for i, item := range []string{"eight", "nine", "zwölf", "today"} {
		event, err := subscription.Next(ctx)
		must(f.T, err)
		var order map[string]any
		must(f.T, event.Decode(&order))
		if order["item"] != item || event.ID != item || event.Key != "orders" {
			f.Errorf("event %d: got %v with id %q and key %q, want the order of %s", i+1, order, event.ID, event.Key, item)
		}
	}
	if sales, err := client.TopicStatus(ctx, "sales"); err != nil || sales.Last != 2 {
		f.Errorf("the topic sales: got %+v, %v, want its two events", sales, err)
	}
}

// failedJob is a job that waits for a retry, as testdata/worker.py has printed it.
type failedJob struct {
	Name     string
	Attempts int
	Delay    int64 // in seconds
	FailedAt int64 `json:"failed_at"` // in seconds since 1970, just before the node stored the failure
}

// storingTime is the longest that the release can have taken to store a failure.
const storingTime = time.Minute

func (j failedJob) delay() time.Duration { return time.Duration(j.Delay) * time.Second }
func (j failedJob) failed() time.Time    { return time.Unix(j.FailedAt, 0) }
func (j failedJob) due() time.Time       { return j.failed().Add(j.delay()) }

// mayBePostponed reports whether a job may not be due yet, although its time has passed.  After a pause of
// more than a week, a cluster assumes a wrong clock, and resumes each delay where it was.
func (j failedJob) mayBePostponed() bool {
	return j.delay() > storingTime && time.Since(j.failed()) > 7*24*time.Hour-time.Hour
}

// isSoonAfter reports whether a time that a node has stored fits the one that its client had noted before.
func isSoonAfter(stored, noted time.Time) bool {
	return !stored.Before(noted) && stored.Sub(noted) <= storingTime
}

// failedJobs returns the jobs that wait for a retry, by offset.
func (f *fixture) failedJobs() (jobs []failedJob) {
	f.decode("jobs", &jobs)
	return jobs
}

// groupInBackup returns the state in the release's full backup, and one of its consumer groups.
func (f *fixture) groupInBackup(topic, group string) (*fsm.View, fsm.Cursor) {
	backup, err := backups.Read(f.path("pyro.backup"))
	must(f.T, err)
	stored, _ := backup.View.Topic(topic)
	cursor, ok := stored.Cursor(group)
	if !ok {
		f.Fatalf("the backup lacks the group %s of the topic %s", group, topic)
	}
	return backup.View, cursor
}

// compareJobs works off the consumer group.  A job whose delay has passed comes with its next attempt.
// No job comes early, and neither an acknowledged job nor a dead letter comes at all.
func (f *fixture) compareJobs() {
	if f.answers["jobs"] == nil {
		return
	}
	jobs := f.failedJobs()
	const newJob = "today"
	missing := map[string]bool{newJob: true}
	for _, job := range jobs {
		if time.Since(job.due()) > 0 && !job.mayBePostponed() {
			missing[job.Name] = true
		}
	}

	ctx, cancel := context.WithTimeout(f.Context(), timeout)
	defer cancel()
	client := f.eventsClient()
	_, err := client.Append(ctx, "jobs", events.NewEvent{ID: newJob, Message: newJob})
	must(f.T, err)
	worker, err := client.SubscribeDurable(ctx, "jobs", "workers", events.DurableOptions{})
	must(f.T, err)
	defer worker.Close()
	for len(missing) > 0 {
		event, err := worker.Next(ctx)
		if err != nil {
			f.Fatalf("wait for the jobs %v: %v", missing, err)
		}
		must(f.T, worker.Ack(ctx, event))
		delete(missing, event.ID)
		if event.ID == newJob {
			continue
		}
		i := slices.IndexFunc(jobs, func(job failedJob) bool { return job.Name == event.ID })
		switch {
		case i < 0:
			f.Errorf("the finished job %s has come again", event.ID)
		case time.Now().Before(jobs[i].due()):
			f.Errorf("the job %s has come before %v", event.ID, jobs[i].due())
		case event.Attempt != jobs[i].Attempts+1:
			f.Errorf("the job %s: got attempt %d, want %d", event.ID, event.Attempt, jobs[i].Attempts+1)
		}
	}
}

// A day after a fixture was made, all its delays have passed, and a worker can no longer tell
// whether they were read.  So this test looks at the state itself.
func TestDelaysOfRetries(t *testing.T) {
	forEachRelease(t, "jobs", func(f *fixture) {
		state, group := f.groupInBackup("jobs", "workers")
		jobs := f.failedJobs()
		if state.SchedulesJobs() {
			f.compareScheduledRetries(group.Schedule, jobs)
			return
		}
		for failure, stored := range state.Failures(&group, 0) {
			if len(jobs) == 0 {
				f.Fatalf("got %+v, want no more failures", failure)
			}
			want := jobs[0]
			jobs = jobs[1:]
			if !failure.Retry || failure.Attempts != want.Attempts || failure.Delay != want.delay() {
				f.Errorf("got %+v, want the retry of %+v", failure, want)
			}
			if began := time.Unix(0, stored); !isSoonAfter(began, want.failed()) {
				f.Errorf("the delay of %s begins at %v, want %v", want.Name, began, want.failed())
			}
		}
		if len(jobs) > 0 {
			f.Errorf("the state lacks the failures of %+v", jobs)
		}
	})
}

// compareScheduledRetries checks the retries of a release from 0.6 on, which stores when each one is due.
func (f *fixture) compareScheduledRetries(schedule fsm.Schedule, want []failedJob) {
	var got []fsm.Scheduled
	for _, retry := range schedule.From(0) {
		got = append(got, retry)
	}
	isSame := func(got fsm.Scheduled, want failedJob) bool {
		return got.Attempts == want.Attempts && isSoonAfter(time.Unix(0, got.Due), want.due())
	}
	if !slices.EqualFunc(got, want, isSame) {
		f.Errorf("got the retries %+v, want those of %+v", got, want)
	}
}
