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
	jobsTopic   = "chaos.jobs"
	deadJobs    = "dead.chaos.jobs.workers"
	jobAckWait  = 2 * time.Second
	jobAttempts = 3
)

// The kinds of jobs.  A job's message is its number, which decides its kind.
const (
	quickJob  = iota
	longJob   // outlasts its AckWait, and is extended
	flakyJob  // fails at its first attempt
	poisonJob // always fails
	jobKinds
)

// jobs is what the workers of [Clients.StartJobs] have been told.
type jobs struct {
	t *testing.T

	mu        sync.Mutex        // guards what follows
	published []int             // the numbers of the jobs
	worked    map[int]bool      // jobs whose work was completed
	outcomes  map[int][]outcome // the outcomes that the cluster has confirmed
}

// outcome is the confirmed end of an attempt.
type outcome struct {
	at      time.Time
	attempt int
	acked   bool // otherwise the job was retried
}

// StartJobs publishes jobs that workers extend and retry.  Once the cluster has confirmed an outcome,
// no leader may go back behind it.  In the end each job must be done or a dead letter.
func (c *Clients) StartJobs() {
	c.createTopic(jobsTopic)
	j := &jobs{t: c.t, worked: map[int]bool{}, outcomes: map[int][]outcome{}}
	c.start("jobs", 1, j.publish)
	ctx, cancel := context.WithCancel(c.t.Context()) // the workers outlast the publisher
	var workers sync.WaitGroup
	stop := func() { cancel(); workers.Wait() }
	c.t.Cleanup(stop)
	for range 4 {
		workers.Go(func() { j.work(ctx, c.config) })
	}
	c.checks = append(c.checks, func() {
		defer stop()
		j.check(c.config)
	})
}

func (j *jobs) publish(ctx context.Context, t *testing.T, c *client) {
	publisher := c.Events(t)
	defer publisher.Close()
	for n := 0; c.pause(ctx, 500*time.Millisecond); n++ {
		call, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
		_, err := publisher.Append(call, jobsTopic, events.NewEvent{Message: []byte(strconv.Itoa(n))})
		cancel()
		if c.note(err) {
			j.mu.Lock()
			j.published = append(j.published, n)
			j.mu.Unlock()
		}
	}
}

// work is a worker.  It prefetches nothing, so each job is delivered after the worker has asked for it.
func (j *jobs) work(ctx context.Context, config Config) {
	c := config.Events(j.t)
	defer c.Close()
	options := events.DurableOptions{From: 1, AckWait: jobAckWait, Tries: jobAttempts, Pending: 1}
	for ok := true; ok; ok = deadline.Sleep(ctx, time.Second) {
		s, err := c.SubscribeDurable(ctx, jobsTopic, "workers", options)
		if err != nil {
			continue
		}
		for {
			asked := time.Now()
			e, err := s.Next(ctx)
			if err != nil {
				break
			}
			j.run(ctx, s, e, asked)
		}
		s.Close()
	}
}

// run makes one attempt.  After an error of the cluster the job comes again.
func (j *jobs) run(ctx context.Context, s *events.DurableSubscription, e events.Event, asked time.Time) {
	var message []byte
	err := e.Decode(&message)
	n, malformed := strconv.Atoi(string(message))
	if err := errors.Join(err, malformed); err != nil {
		j.t.Errorf("jobs: event %d: %v", e.Number, err)
		return
	}
	j.checkDelivery(n, e.Attempt, asked)
	kind := n % jobKinds
	if kind == poisonJob || (kind == flakyJob && e.Attempt == 1) {
		if s.Retry(ctx, e, time.Duration(e.Attempt)*time.Second) == nil {
			j.confirm(n, outcome{at: time.Now(), attempt: e.Attempt})
		}
		return
	}
	for step := 0; kind == longJob && step < 5; step++ {
		if !deadline.Sleep(ctx, jobAckWait/3) || errors.Is(s.Extend(ctx, e), events.ErrNotHeld) {
			return
		}
	}
	j.mu.Lock()
	j.worked[n] = true
	j.mu.Unlock()
	if s.Ack(ctx, e) == nil {
		j.confirm(n, outcome{at: time.Now(), attempt: e.Attempt, acked: true})
	}
}

func (j *jobs) confirm(n int, o outcome) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.outcomes[n] = append(j.outcomes[n], o)
}

// checkDelivery compares a delivery with the outcomes that were confirmed before its worker asked.
func (j *jobs) checkDelivery(n, attempt int, asked time.Time) {
	if attempt < 1 || attempt > jobAttempts {
		j.t.Errorf("jobs: job %d has attempt %d of %d", n, attempt, jobAttempts)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, o := range j.outcomes[n] {
		isOver := o.acked || attempt <= o.attempt
		if isOver && o.at.Before(asked) {
			j.t.Errorf("jobs: attempt %d of job %d was delivered after %+v", attempt, n, o)
		}
	}
}

// check waits until the group has no job left, and then accounts for each.
func (j *jobs) check(config Config) {
	c := config.Events(j.t)
	defer c.Close()
	var status events.TopicStatus
	isDone := func() bool {
		ctx, cancel := context.WithTimeout(j.t.Context(), timeout)
		defer cancel()
		var err error
		status, err = c.TopicStatus(ctx, jobsTopic)
		if err != nil || len(status.Subscriptions) != 1 {
			return false
		}
		return status.Subscriptions[0].Pending+status.Subscriptions[0].Waiting == 0
	}
	if !await(4*timeout, isDone) {
		j.t.Errorf("jobs: some are stuck: %+v", status)
		return
	}
	var dead []string
	for _, text := range ReadTopic(j.t, config, deadJobs) {
		if slices.Contains(dead, text) {
			j.t.Errorf("jobs: job %s is a dead letter twice", text)
		}
		dead = append(dead, text)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, n := range j.published {
		if !j.worked[n] && !slices.Contains(dead, strconv.Itoa(n)) {
			j.t.Errorf("jobs: job %d is neither done nor a dead letter", n)
		}
	}
}
