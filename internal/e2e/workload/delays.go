package workload

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

const (
	delayedTopic = "chaos.delayed"
	// Of its two groups, pickyGroup rejects every third job until that has become a dead letter.
	healthyGroup = "healthy"
	pickyGroup   = "picky"
)

// jobDelays are taken in turn.  The longest exceeds what wrong clocks may take off a delay.
var jobDelays = []time.Duration{0, time.Second, 4 * time.Second, 15 * time.Second, 45 * time.Second}

// groupJob is a job, by its id, in one group.
type groupJob struct{ group, id string }

// delayedJobs is what the programs of [Clients.StartDelayedJobs] have seen.
type delayedJobs struct {
	t      *testing.T
	config Config

	mu        sync.Mutex           // guards what follows
	due       map[string]time.Time // keyed by id; no job may arrive earlier, even if its publisher got an error
	published []string
	rejected  map[string]bool
	worked    map[groupJob]bool
	acked     map[groupJob]time.Time // when the cluster confirmed the acknowledgement
}

// StartDelayedJobs publishes jobs with delays to two groups, and requeues those that one of them rejects.
// No job may come early, or after its acknowledgement, and in the end each group must have done all.
func (c *Clients) StartDelayedJobs() {
	c.createTopic(delayedTopic)
	j := &delayedJobs{
		t: c.t, config: c.config, due: map[string]time.Time{}, rejected: map[string]bool{},
		worked: map[groupJob]bool{}, acked: map[groupJob]time.Time{},
	}
	c.start("delayed jobs", 1, j.publish)
	ctx, cancel := context.WithCancel(c.t.Context()) // these programs outlast the publisher
	var programs sync.WaitGroup
	stop := func() { cancel(); programs.Wait() }
	c.t.Cleanup(stop)
	programs.Go(func() { j.work(ctx, healthyGroup) })
	programs.Go(func() { j.work(ctx, pickyGroup) })
	programs.Go(func() { j.requeue(ctx) })
	c.checks = append(c.checks, func() {
		defer stop()
		j.check()
	})
}

func (j *delayedJobs) publish(ctx context.Context, t *testing.T, c *client) {
	publisher := c.Events(t)
	defer publisher.Close()
	for n := 0; c.pause(ctx, time.Second); n++ {
		id, delay := strconv.Itoa(n), jobDelays[n%len(jobDelays)]
		j.mu.Lock()
		j.due[id] = time.Now().Add(delay)
		j.mu.Unlock()
		call, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
		_, err := publisher.Append(call, delayedTopic, events.NewEvent{ID: id, Message: n, Delay: delay})
		cancel()
		if c.note(err) {
			j.mu.Lock()
			j.published = append(j.published, id)
			j.mu.Unlock()
		}
	}
}

// work is a worker.  It prefetches nothing, so each job is delivered after the worker has asked for it.
func (j *delayedJobs) work(ctx context.Context, group string) {
	c := j.config.Events(j.t)
	defer c.Close()
	for ok := true; ok; ok = deadline.Sleep(ctx, time.Second) {
		s, err := c.SubscribeDurable(ctx, delayedTopic, group, events.DurableOptions{From: 1, AckWait: 10 * time.Second, Pending: 1})
		if err != nil {
			continue
		}
		for {
			asked := time.Now()
			e, err := s.Next(ctx)
			if err != nil {
				break
			}
			j.checkDelivery(groupJob{group, e.ID}, asked)
			j.run(ctx, s, group, e)
		}
		s.Close()
	}
}

func (j *delayedJobs) checkDelivery(job groupJob, asked time.Time) {
	j.mu.Lock()
	defer j.mu.Unlock()
	var tolerance time.Duration
	if j.config.ClockError != nil {
		tolerance = j.config.ClockError()
	}
	if early := time.Until(j.due[job.id]); early > tolerance {
		j.t.Errorf("delayed jobs: %+v has come %v early", job, early)
	}
	if at, ok := j.acked[job]; ok && at.Before(asked) {
		j.t.Errorf("delayed jobs: %+v has come again after its acknowledgement", job)
	}
}

// run makes one attempt.  After an error of the cluster the job comes again.
func (j *delayedJobs) run(ctx context.Context, s *events.DurableSubscription, group string, e events.Event) {
	var n int
	if err := e.Decode(&n); err != nil || strconv.Itoa(n) != e.ID {
		j.t.Errorf("delayed jobs: job %q has the message %d: %v", e.ID, n, err)
	}
	job := groupJob{group, e.ID}
	j.mu.Lock()
	rejects := group == pickyGroup && n%3 == 0 && !j.rejected[e.ID]
	j.worked[job] = j.worked[job] || !rejects
	j.mu.Unlock()

	var err error
	if rejects {
		err = s.Reject(ctx, e, errors.New("not yet"))
	} else {
		err = s.Ack(ctx, e)
	}
	if err != nil {
		return
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if rejects {
		j.rejected[e.ID] = true
	} else {
		j.acked[job] = time.Now()
	}
}

// requeue is an operator, whose commands the faults interrupt.
func (j *delayedJobs) requeue(ctx context.Context) {
	c := j.config.Events(j.t)
	defer c.Close()
	for deadline.Sleep(ctx, 7*time.Second) {
		call, cancel := context.WithTimeout(ctx, 3*time.Second)
		_, _ = c.Requeue(call, delayedTopic, pickyGroup, "") // the next one takes what this one has left
		cancel()
	}
}

// check waits until the groups have no job left, and then accounts for each.
func (j *delayedJobs) check() {
	c := j.config.Events(j.t)
	defer c.Close()
	var status events.TopicStatus
	hasJobs := func(s events.SubscriptionStatus) bool { return s.Pending+s.Waiting+s.DeadLetters > 0 }
	isDone := func() bool {
		time.Sleep(time.Second) // each question costs real time, and the last job is due in most of a minute
		ctx, cancel := context.WithTimeout(j.t.Context(), timeout)
		defer cancel()
		var err error
		status, err = c.TopicStatus(ctx, delayedTopic)
		return err == nil && len(status.Subscriptions) == 2 && !slices.ContainsFunc(status.Subscriptions, hasJobs)
	}
	if !await(6*timeout, isDone) {
		j.t.Errorf("delayed jobs: some are stuck: %+v", status)
		return
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, id := range j.published {
		for _, job := range []groupJob{{healthyGroup, id}, {pickyGroup, id}} {
			if !j.worked[job] {
				j.t.Errorf("delayed jobs: %+v is lost", job)
			}
		}
	}
	if len(j.rejected) == 0 {
		j.t.Errorf("delayed jobs: none of %d was requeued", len(j.published))
	}
}
