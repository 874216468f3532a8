package monitor

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/outcomes"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topic"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const (
	// reportGrace gives the members time to report their successes, since the callers' failure
	// reports may arrive first.
	reportGrace = 2 * period
	// workerGrace gives workers time to restart, or to find a new leader.
	workerGrace = 20 * time.Second
)

// checkOutcomes notes the services and consumer groups that have begun to fail.  It must run after
// the checks for outages, because it skips services whose failures an outage explains.
func (c *checker) checkOutcomes(v *fsm.View) {
	for _, f := range c.Outcomes.Faults() {
		t, _ := v.Topic(f.Topic)
		if _, isConsumerGroup := t.Cursor(f.Subscription); isConsumerGroup {
			c.report(failingGroup(f))
		} else if f.Topic == "" && c.isEvaluatedByOutcomes(v, f.Object) {
			c.reportAfter(reportGrace, 0, failingService(v, f))
		}
	}
}

// isEvaluatedByOutcomes reports whether the record of a service is complete, and no outage explains its failures.
func (c *checker) isEvaluatedByOutcomes(v *fsm.View, service string) bool {
	hasOutage := slices.ContainsFunc(c.found, func(x naming.Condition) bool { return x.Object == service && diagnosis.IsOutage(x) })
	return exists(v, service) && !hasOutage && !c.partlyCounted[service]
}

func failingService(v *fsm.View, f outcomes.Fault) naming.Condition {
	what := f.Object + " has begun to fail: " + evidence(f, "calls")
	if len(f.Callers) > 0 {
		quoted := make([]string, len(f.Callers))
		for i, name := range f.Callers {
			quoted[i] = strconv.Quote(name)
		}
		what += ", for " + strings.Join(quoted, ", ")
	}
	logs := "its servers"
	if mostlyRaises := 2*f.Recent.Raised > f.Recent.Failures(); !mostlyRaises {
		logs = "its callers"
	}
	details := membersAdvice(f.Object)
	if _, isReplicated := v.Topic(naming.ReplicatedPrefix + f.Object); isReplicated {
		details = replicasAdvice(f.Object)
	}
	return naming.Condition{
		Kind: diagnosis.ServiceRaising, Object: f.Object, Warning: true, What: what,
		Do: fmt.Sprintf("Read the logs of %s.  After a deployment, or a change of the ACL or the network, roll that back.  %s", logs, details),
	}
}

func failingGroup(f outcomes.Fault) naming.Condition {
	what := fmt.Sprintf("The consumer group %s of topic %s has begun to fail: %s", f.Subscription, f.Topic, evidence(f, "attempts"))
	do := "Read the logs of its workers"
	if f.Recent.Dead > 0 {
		what += fmt.Sprintf(" (new dead letters: %.0f)", f.Recent.Dead)
		do += ", and requeue the dead letters once they work again"
	}
	return naming.Condition{
		Kind: diagnosis.SubscriptionFailing, Topic: f.Topic, Subscription: f.Subscription, Warning: true, What: what,
		Do: fmt.Sprintf(`%s.  "pyro-cluster events info %s" shows the group`, do, display.ShellWord(f.Topic)),
	}
}

func evidence(f outcomes.Fault, noun string) string {
	text := fmt.Sprintf("%.0f of its last %.0f %s failed", f.Recent.Failures(), f.Recent.Calls(), noun)
	if f.Class != "" {
		text += ", most often with " + f.Class
	}
	return text
}

// checkWorkers notes the consumer groups that have jobs which are due, and nobody to run them.
func (c *checker) checkWorkers(v *fsm.View) {
	if c.HasWorker == nil {
		return
	}
	hasWorker := c.HasWorker()
	now := max(time.Now().UnixNano(), v.Time())
	for t := range v.Topics("") {
		if topic.IsCluster(t.Name) { // the cursor of such a topic is not a subscription
			continue
		}
		for group := range t.Cursors() {
			// The broker itself reports the callbacks that it cannot reach.
			if group.Callback != "" || hasWorker(t.Name, group.Name) {
				continue
			}
			due := t.Backlog(&group, now, nil).Ready
			if due == 0 {
				continue
			}
			// A worker that connects for each job may never be seen, but the group's offset moves.
			c.reportAfter(workerGrace, group.Next, naming.Condition{
				Kind: diagnosis.SubscriptionUnattended, Topic: t.Name, Subscription: group.Name, Warning: true,
				What: fmt.Sprintf("The consumer group %s of topic %s has no worker for the jobs that wait (%d)", group.Name, t.Name, due),
				Do:   fmt.Sprintf(`Start a worker, or read the log of the last one.  Restart one that is connected but silent.  "pyro-cluster events info %s" shows the group`, display.ShellWord(t.Name)),
			})
		}
	}
}
