package monitor

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topic"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/node/backlog"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const (
	maxLag    = 15 * time.Minute // the same threshold as in the alert PyroSubscriptionLags
	lagPeriod = 30 * time.Second // interval between lag checks, which may have to read events
)

// makeRoom is the advice for a full disk.  It is safe, because the nodes refuse to purge events that
// a replicated object needs.
const makeRoom = `Free disk space there, or enlarge the disk.  "pyro-cluster events purge TOPIC --before PLACE" drops old events of your own topics for good`

// checkTopics checks that durable topics take events, and that all nodes store them.
func (c *checker) checkTopics(ctx context.Context, v *fsm.View) {
	var names []string
	var shortfalls strings.Builder
	for _, node := range v.Nodes() {
		if v.IsFull(node.ID) {
			name := diagnosis.TitleIn(v, node.ID)
			names = append(names, name)
			shortfalls.WriteString(c.roomOf(ctx, node.ID).shortfall(name))
		}
	}
	if len(names) == 0 {
		return
	}
	disks := "disk of " + names[0] + " is"
	if len(names) > 1 {
		disks = "disks of " + strings.Join(names, ", ") + " are"
	}
	full := naming.Condition{
		Kind: diagnosis.TopicsFull, Do: makeRoom,
		What: fmt.Sprintf("Durable topics and replicated objects take no events or calls: the %s full", disks),
	}
	if v.FullNode() == "" {
		full.Kind = diagnosis.DiskFull
		full.What = fmt.Sprintf("The %s full.  Writes go on while a quorum of the other nodes stores them", disks)
	}
	isMinority := 2*len(names) < len(v.Nodes())
	switch {
	case !v.HasTopics():
		full.What = fmt.Sprintf("The %s nearly full, and a node stops when its disk is full", disks)
		full.Do = "Free disk space there"
	case full.Kind == diagnosis.TopicsFull && isMinority:
		full.Do += ".  Writes also go on once the other nodes are running and have caught up"
	}
	full.Do = shortfalls.String() + full.Do
	c.report(full)
}

// lostEventsAdvice offers a purge only for a topic that is not the state of a replicated object.
func lostEventsAdvice(v *fsm.View, l cluster.LostEvents) string {
	const advice = "Start a node that still has them, or restore a backup"
	if t, _ := v.Topic(l.Topic); t.Settings == events.ObjectLog || topic.IsCluster(l.Topic) {
		return advice + ".  Keep the object's servers running meanwhile: they may have the only copy of its state"
	}
	return fmt.Sprintf(`%s.  "pyro-cluster events purge %s --before %d" drops them, with all earlier events`, advice, display.ShellWord(l.Topic), l.Last+1)
}

// checkSubscriptions finds durable subscriptions that are stuck.
func (c *checker) checkSubscriptions(ctx context.Context, v *fsm.View) {
	for _, p := range c.Subscriptions() {
		kind, state := diagnosis.SubscriptionStuck, "is stuck"
		if p.Kind == events.ProblemLost {
			kind, state = diagnosis.SubscriptionLoss, "has lost events"
		}
		c.report(naming.Condition{
			Kind: kind, Topic: p.Topic, Subscription: p.Subscription,
			What: fmt.Sprintf("Subscription %s of topic %s %s: %.500s", p.Subscription, p.Topic, state, p.Detail),
			Do:   fmt.Sprintf(`See "pyro-cluster events info %s", and the log of %s`, display.ShellWord(p.Topic), c.Name),
		})
	}
	// While a subscription lags, check in every round, so that the condition ends as soon as it is
	// fixed.
	if len(c.lagging) > 0 || time.Since(c.lagsAt) >= lagPeriod {
		c.lagging = slices.DeleteFunc(c.ages.All(ctx, c.node, v), func(l backlog.Lag) bool { return l.Age <= maxLag })
		c.lagsAt = time.Now()
	}
	for _, l := range c.lagging {
		c.report(naming.Condition{
			Kind: diagnosis.SubscriptionLagging, Topic: l.Topic, Subscription: l.Subscription,
			What: fmt.Sprintf("Subscription %s of topic %s has %d pending events, the oldest for %.0f minutes", l.Subscription, l.Topic, l.Pending, l.Age.Minutes()),
			Do:   fmt.Sprintf(`Start or fix its subscribers, or remove it if it is no longer used; "pyro-cluster events info %s" shows it`, display.ShellWord(l.Topic)),
		})
	}
}
