package monitor

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/memberstats"
	"github.com/pyro-cluster/pyro-cluster/internal/node/backlog"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// checker is the state that the checks keep between rounds.  Only [Monitor.Run] uses it.
type checker struct {
	Options
	node    Node
	started time.Time

	leadsSince time.Time // the first round in which the node led; zero on a follower

	found           []naming.Condition // the conditions found in this round
	wasDown         map[string]bool    // the services that were down when this round began
	before, pending map[suspicion]time.Time

	ended           *endedGroups
	crashes         crashes
	expiring        *expiringServers
	unchecked       *uncheckedServers
	replicatedCalls memberstats.Table
	partlyCounted   map[string]bool // groups in which many members send no reports, as of this round

	ages    backlog.Ages
	lagsAt  time.Time // when the lags were last computed
	lagging []backlog.Lag
}

// suspicion is a condition that is normal for a short while.
type suspicion struct {
	kind, object, topic, subscription string
	progress                          uint64
}

// check runs one round.  The leader alone checks objects, topics and subscriptions.
func (c *checker) check(ctx context.Context, previous *round) *round {
	c.found = nil
	c.before, c.pending = c.pending, map[suspicion]time.Time{}
	stats := c.node.Stats()
	c.checkNode(stats)
	c.noteHeldFormat()
	c.noteACLFile()
	v := c.node.LocalView()
	c.wasDown = downServices(previous.conditionsIn(v))
	c.checkMissing(v)
	c.crashes.followGroups(v)
	c.expireJobs(v)
	if stats.State == "leader" {
		c.leadsSince = cmp.Or(c.leadsSince, time.Now())
		c.checkClocks(v)
		c.checkGroups(v)
		c.checkUnchecked(v)
		c.checkServices(v)
		var members []naming.MemberStats
		if c.Members != nil {
			members = c.Members()
		}
		c.checkMembers(v, members)
		c.checkGoObjects(v, members)
		c.checkReplicated()
		c.checkTopics(ctx, v)
		c.checkSubscriptions(ctx, v)
		c.checkMemberCertificates(v)
		c.checkCrashes(v)
		c.checkWorkers(v)
		c.keepOutages(v)
		c.checkOutcomes(v)
		c.checkJobs(v)
		c.blameFullDisk(v)
	} else {
		c.leadsSince = time.Time{}
		c.crashes.followListed(nil) // each term resyncs the members
	}
	return &round{node: c.node, name: c.Name, at: time.Now(), leads: stats.State == "leader", leadsSince: c.leadsSince, revision: v.Revision(), conditions: bounded(c.found)}
}

func (c *checker) report(conditions ...naming.Condition) { c.found = append(c.found, conditions...) }

// blame sets cause on each condition of the object whose kind is in symptoms.
func (c *checker) blame(object string, symptoms []string, cause string) {
	for i, x := range c.found {
		if x.Object == object && slices.Contains(symptoms, x.Kind) {
			c.found[i].Cause = cause
		}
	}
}

// reportAfter reports a condition once every round of the grace period has found it.  progress is
// any number that changes while the subject makes progress.  A change restarts the grace period.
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
