package naming

import (
	"context"
	"slices"
	"time"
)

// Condition is a fault that keeps calls, events or saved state stuck, as a node has found it.
type Condition struct {
	// Kind is the label "condition" of the metric pyro_problems; docs/status.md lists the values.
	Kind string `json:"kind" pyro:"kind"`
	Node string `json:"node" pyro:"node"` // id of the node that has found it
	// Object, Topic and Subscription name what is stuck.  All are empty if that is the node.
	Object       string `json:"object" pyro:"object"`
	Topic        string `json:"topic" pyro:"topic"`
	Subscription string `json:"subscription" pyro:"subscription"`
	// Warning says that nothing is stuck yet, so that the status stays good.
	Warning bool `json:"warning" pyro:"warning"`
	// More is the number of conditions of this kind that this one summarizes, or 0.
	More int    `json:"more" pyro:"more"`
	What string `json:"what" pyro:"what"` // the fault, as a sentence without a full stop
	Do   string `json:"do" pyro:"do"`     // the remedy, likewise
}

// Redacted returns the condition without names, for a caller whom the ACL keeps from them.  To leave
// it out would tell that caller that all is well.
func (c Condition) Redacted() Condition {
	return Condition{
		Kind: c.Kind, Node: c.Node, Warning: c.Warning, What: "An object or topic that the ACL hides from you has the condition " + c.Kind,
		Do: "Ask with the permission to look it up or subscribe to it",
	}
}

func (c Condition) dict() map[string]any {
	return map[string]any{
		"kind": c.Kind, "node": c.Node, "object": c.Object, "topic": c.Topic, "subscription": c.Subscription,
		"warning": c.Warning, "more": c.More, "what": c.What, "do": c.Do,
	}
}

// Diagnoser is implemented by an [Admin] that knows the conditions of the nodes.  The method
// health() of [AdminServant] then reports them, see [NodeView].
type Diagnoser interface {
	// Conditions returns those of all nodes that answer, and the ids of these nodes.  It needs no
	// quorum.
	Conditions(ctx context.Context) (conditions []Condition, checked []string)
}

func conditionsOf(ctx context.Context, a Admin) (conditions []Condition, checked []string) {
	if d, ok := a.(Diagnoser); ok {
		return d.Conditions(ctx)
	}
	return nil, nil
}

// aclTimeout bounds the wait for the ACL, which a node that has had no leader yet does not know.
const aclTimeout = 500 * time.Millisecond

// Conditions redacts those of objects and topics that the caller may not know about.
func (a guardedAdmin) Conditions(ctx context.Context) (visible []Condition, checked []string) {
	all, checked := conditionsOf(ctx, a.Admin)
	ctx, cancel := context.WithTimeout(ctx, aclTimeout)
	defer cancel()
	allows := func(action, name string) bool {
		if name == "" {
			return true
		}
		allowed, err := a.guard.Allowed(ctx, action)
		return err == nil && allowed(name)
	}
	for _, c := range all {
		if !allows(lookupAction, c.Object) || !allows(subscribeAction, c.Topic) {
			c = c.Redacted()
		}
		if !slices.Contains(visible, c) {
			visible = append(visible, c)
		}
	}
	return visible, checked
}
