package releases

import (
	"context"
	"encoding/json"
	"slices"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster/backups"
	"github.com/pyro-cluster/pyro-cluster/events"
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

// failedJobs returns the jobs that wait for a retry, by offset.
func (f *fixture) failedJobs() (jobs []failedJob) {
	text, err := json.Marshal(f.answers["jobs"][0].Output)
	must(f.T, err)
	must(f.T, json.Unmarshal(text, &jobs))
	return jobs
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
		if time.Since(job.due()) > 0 {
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
		backup, err := backups.Read(f.path("pyro.backup"))
		must(f.T, err)
		topic, _ := backup.View.Topic("jobs")
		group, _ := topic.Cursor("workers")
		jobs := f.failedJobs()
		for failure, stored := range backup.View.Failures(&group, 0) {
			if len(jobs) == 0 {
				f.Fatalf("got %+v, want no more failures", failure)
			}
			want := jobs[0]
			jobs = jobs[1:]
			if !failure.Retry || failure.Attempts != want.Attempts || failure.Delay != want.delay() {
				f.Errorf("got %+v, want the retry of %+v", failure, want)
			}
			if took := time.Unix(0, stored).Sub(want.failed()); took < 0 || took > storingTime {
				f.Errorf("the delay of %s begins %v after its failure", want.Name, took)
			}
		}
		if len(jobs) > 0 {
			f.Errorf("the state lacks the failures of %+v", jobs)
		}
	})
}
