package monitor

import (
	"fmt"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/outcomes"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// expireJobs forgets the tracked jobs that no longer fail.  It runs on every node, because any node
// may become the leader.
func (c *checker) expireJobs(v *fsm.View) {
	c.Outcomes.ExpireJobs(func(s outcomes.Subject, a outcomes.Attempt) bool {
		t, _ := v.Topic(s.Topic)
		group, exists := t.Cursor(s.Subscription)
		return exists && t.IsPending(&group, a.Offset) && endedAttempts(v, &group, a.Offset) == a.Number
	})
}

// endedAttempts returns how many attempts at a pending job are over.
func endedAttempts(v *fsm.View, group *fsm.Cursor, offset uint64) int {
	scheduled, _ := group.Schedule.Get(offset)
	for f := range v.Failures(group, 0) {
		if f.Number != offset {
			continue
		}
		if f.Running {
			f.Attempts--
		}
		return max(scheduled.Attempts, f.Attempts)
	}
	return scheduled.Attempts
}

// checkJobs notes the jobs that keep failing.  It runs after checkOutcomes, whose note about a whole
// consumer group says more.
func (c *checker) checkJobs(v *fsm.View) {
	for t := range v.Topics("") {
		for group := range t.Cursors() {
			subject := outcomes.Subject{Topic: t.Name, Subscription: group.Name}
			hasEnded := func(a outcomes.Attempt) bool { return !t.IsPending(&group, a.Offset) }
			jobs := slices.DeleteFunc(c.Outcomes.FailingJobs(subject), hasEnded)
			if len(jobs) > 0 && !c.failsAsAWhole(subject) {
				c.report(failingJob(subject, jobs[0], len(jobs)-1))
			}
		}
	}
}

func (c *checker) failsAsAWhole(group outcomes.Subject) bool {
	return slices.ContainsFunc(c.found, func(x naming.Condition) bool {
		return x.Kind == diagnosis.SubscriptionFailing && x.Topic == group.Topic && x.Subscription == group.Subscription
	})
}

func failingJob(group outcomes.Subject, latest outcomes.Attempt, others int) naming.Condition {
	what := fmt.Sprintf("The job at offset %d of topic %s keeps failing in the consumer group %s: attempt %d has failed",
		latest.Offset, group.Topic, group.Subscription, latest.Number)
	if latest.Class != "" {
		what += " with " + latest.Class
	}
	if others > 0 {
		what += fmt.Sprintf(" (other such jobs: at least %d)", others)
	}
	return naming.Condition{
		Kind: diagnosis.JobFailing, Topic: group.Topic, Subscription: group.Subscription, Warning: true, What: what,
		Do: "Read the logs of the workers.  If the job cannot succeed, let them reject it or limit its attempts, so that it becomes a dead letter",
	}
}
