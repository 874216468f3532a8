package monitor

import (
	"fmt"
	"maps"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/memberstats"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/outcomes"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// checkServices evaluates each group as a whole.  Comparing its members cannot find a fault that
// affects all of them.
func (c *checker) checkServices(v *fsm.View) {
	if c.Services == nil {
		return
	}
	c.partlyCounted = map[string]bool{}
	for _, verdict := range c.Services() {
		_, isCountedByLeader := v.Topic(naming.ReplicatedPrefix + verdict.Object)
		c.partlyCounted[verdict.Object] = verdict.IsPartlyCounted && !isCountedByLeader
		c.reportVerdict(verdict, membersAdvice(verdict.Object))
	}
}

func membersAdvice(group string) string {
	return fmt.Sprintf(`"pyro-cluster ns members %s" shows its members and their latest errors`, display.ShellWord(group))
}

func replicasAdvice(object string) string {
	return fmt.Sprintf(`"pyro-cluster replicate status %s" shows its members`, display.ShellWord(object))
}

// checkReplicatedCalls is checkServices for replicated Python objects, whose calls the leader
// counts.
func (c *checker) checkReplicatedCalls() {
	if c.ReplicatedCalls == nil {
		return
	}
	c.replicatedCalls.Expire()
	reports := c.ReplicatedCalls()
	for _, object := range slices.Sorted(maps.Keys(reports)) {
		const leader = "" // the leader stands in as the object's only member
		message := reports[object]
		growth, err := c.replicatedCalls.Put(object, leader, &message.Report)
		if err != nil {
			continue // the table is full
		}
		growth.Classes.Merge(message.Raised)
		c.Outcomes.Share(outcomes.Subject{Object: object}, growth.Update)
		verdict := c.replicatedCalls.Service(object, []string{leader})
		c.reportVerdict(verdict, replicasAdvice(object))
	}
}

// reportVerdict reports the problem of a service, if it has one.  The remedy ends with details.
func (c *checker) reportVerdict(v memberstats.Verdict, details string) {
	condition := naming.Condition{Object: v.Object}
	switch v.Problem {
	case memberstats.Hung:
		condition.Kind = diagnosis.ServiceHung
		condition.What = v.Object + " answers nobody: " + v.Evidence
		condition.Do = "Find what its calls wait for, such as a database, a lock or another object.  " + details
	case memberstats.Overloaded:
		condition.Kind = diagnosis.ServiceOverloaded
		condition.What = v.Object + " is overloaded: " + v.Evidence
		condition.Do = "Send it fewer calls, or find what has made them slower.  Unless it is replicated, more servers help too.  " + details
	default:
		return
	}
	if v.OnlyMember != "" {
		condition.What += fmt.Sprintf(", at %.200s", v.OnlyMember)
	}
	// Both the members of a replicated Python object and the leader count its calls.  The leader's
	// verdict comes second and covers all calls, so it replaces the members' verdict.
	c.found = slices.DeleteFunc(c.found, func(x naming.Condition) bool { return x.Kind == condition.Kind && x.Object == v.Object })
	c.report(condition)
}

// diskSymptoms are the conditions of a replicated object that cannot write its log.
var diskSymptoms = []string{
	diagnosis.ReplicatedDown, diagnosis.ReplicatedStalled, diagnosis.ReplicatedError, diagnosis.EventsWaiting,
	diagnosis.ServiceHung, diagnosis.ServiceOverloaded, diagnosis.ServiceRaising,
	diagnosis.MemberFailing, diagnosis.MemberHung, diagnosis.MemberSlow,
}

// blameFullDisk marks TopicsFull as an outage, and as the cause of the replicated objects' symptoms.
func (c *checker) blameFullDisk(v *fsm.View) {
	full := slices.IndexFunc(c.found, func(x naming.Condition) bool { return x.Kind == diagnosis.TopicsFull })
	if full < 0 || !v.HasTopics() {
		return
	}
	c.found[full].Outage = true
	goObjects := maps.Collect(diagnosis.ReplicatedGoObjects(v))
	for i, x := range c.found {
		_, isGo := goObjects[x.Object]
		_, isPython := v.Topic(naming.ReplicatedPrefix + x.Object)
		if (isGo || isPython) && slices.Contains(diskSymptoms, x.Kind) {
			c.found[i].Cause = diagnosis.TopicsFull
		}
	}
}
