package monitor

import (
	"context"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/memberstats"
	"github.com/pyro-cluster/pyro-cluster/internal/node/backlog"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// checker is the state that the checks keep between rounds.  Only [Monitor.Run] uses it.
type checker struct {
	Options
	node    Node
	started time.Time

	found           []naming.Condition // in this round
	before, pending map[suspicion]time.Time

	ended           *endedGroups
	crashes         crashes
	expiring        *expiringServers
	replicatedCalls memberstats.Table
	partlyCounted   map[string]bool // in this round: the groups in which many members send no reports

	ages    backlog.Ages
	lagsAt  time.Time // of the latest look at the lags
	lagging []backlog.Lag
}

// suspicion is a condition that is normal for a short while.
type suspicion struct {
	kind, object, topic, subscription string
	progress                          uint64
}

// check runs one round.  The leader alone checks objects, topics and subscriptions.
func (c *checker) check(ctx context.Context) []naming.Condition {
	c.found, c.before, c.pending = nil, c.pending, map[suspicion]time.Time{}
	stats := c.node.Stats()
	c.checkNode(stats)
	c.noteHeldFormat()
	c.noteACLFile()
	v := c.node.LocalView()
	c.checkMissing(v)
	c.crashes.followGroups(v)
	c.expireJobs(v)
	if stats.State == "leader" {
		c.checkClocks(v)
		c.checkGroups(v)
		c.checkServices(v)
		c.checkMembers(v)
		c.checkReplicas(v)
		c.checkReplicated()
		c.checkTopics(ctx, v)
		c.checkSubscriptions(ctx, v)
		c.checkMemberCertificates(v)
		c.checkCrashes(v)
		c.checkWorkers(v)
		c.checkOutcomes(v)
		c.checkJobs(v)
		c.blameFullDisk(v)
	} else {
		c.crashes.followListed(nil) // each term resyncs the members
	}
	return c.found
}

func (c *checker) report(conditions ...naming.Condition) { c.found = append(c.found, conditions...) }

// blame marks those conditions of an object that are among the symptoms as explained by cause.
func (c *checker) blame(object string, symptoms []string, cause string) {
	for i, x := range c.found {
		if x.Object == object && slices.Contains(symptoms, x.Kind) {
			c.found[i].Cause = cause
		}
	}
}

// reportAfter reports a condition once every round of the grace period has found it with the same
// progress, which is any number that changes while the thing still moves.
func (c *checker) reportAfter(grace time.Duration, progress uint64, condition naming.Condition) {
	key := suspicion{condition.Kind, condition.Object, condition.Topic, condition.Subscription, progress}
	since, ok := c.before[key]
	if !ok {
		since = time.Now()
	}
	c.pending[key] = since
	if time.Since(since) >= grace {
		c.report(condition)
	}
}
