package monitor

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/node/backlog"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/internal/shellword"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const (
	maxLag    = 15 * time.Minute // as in the alert PyroSubscriptionLags
	lagPeriod = 30 * time.Second // between two looks at the lags, which may read events
)

// checkTopics checks that durable topics take events.
func (c *checker) checkTopics(v *fsm.View) {
	if id := v.FullNode(); id != "" {
		node := diagnosis.TitleIn(v, id)
		full := naming.Condition{
			Kind: diagnosis.TopicsFull,
			Do:   `Free disk space there, or enlarge the disk.  "pyro-cluster events purge TOPIC --before PLACE" drops old events of your own topics for good`,
			What: fmt.Sprintf("Durable topics and replicated objects take no events or calls: the disk of %s is full", node),
		}
		if !v.HasTopics() {
			full.What = fmt.Sprintf("The disk of %s is nearly full, and the node stops when it is full", node)
			full.Do = "Free disk space there"
		}
		c.report(full)
	}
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
			Do:   fmt.Sprintf(`See "pyro-cluster events info %s", and the log of %s`, shellword.Quote(p.Topic), c.Name),
		})
	}
	// While one lags, each round looks, so that the condition ends as soon as it is fixed.
	if len(c.lagging) > 0 || time.Since(c.lagsAt) >= lagPeriod {
		c.lagging = slices.DeleteFunc(c.ages.All(ctx, c.node, v), func(l backlog.Lag) bool { return l.Age <= maxLag })
		c.lagsAt = time.Now()
	}
	for _, l := range c.lagging {
		c.report(naming.Condition{
			Kind: diagnosis.SubscriptionLagging, Topic: l.Topic, Subscription: l.Subscription,
			What: fmt.Sprintf("Subscription %s of topic %s has %d pending events, the oldest for %.0f minutes", l.Subscription, l.Topic, l.Pending, l.Age.Minutes()),
			Do:   fmt.Sprintf(`Start or fix its subscribers, or remove it if it is no longer used; "pyro-cluster events info %s" shows it`, shellword.Quote(l.Topic)),
		})
	}
}
