package broker

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topic"
)

// Guard authorizes operations on topics. Package acl has an implementation, and explains the
// actions. The broker checks current readers again whenever a document of the cluster changes,
// because the ACL may be stored in one.
type Guard interface {
	// Check returns nil if the caller of ctx may perform the action on a topic, and otherwise a
	// [python.PermissionError] for the client. The topic is in lower case, and a star in it stands
	// for any text.
	Check(ctx context.Context, action, topic string) error
	// Allowed returns a filter for the topics on which the caller of ctx may perform the action. An
	// error means that the rules are not known yet, and goes to the client.
	Allowed(ctx context.Context, action string) (func(name string) bool, error)
	// Who returns the identity of the caller of ctx, which the broker stores with a callback. As
	// returns a context with that identity, on any node.
	Who(ctx context.Context) string
	As(ctx context.Context, who string) context.Context
}

// identityOf returns the name in what [Guard].Who has returned, which may end with "@" and a host.
func identityOf(who string) string {
	identity, _, _ := strings.CutLast(who, "@")
	return identity
}

// The actions that a [Guard] is asked about.
const (
	registerAction  = "register"  // create a durable topic, or change its limits
	removeAction    = "remove"    // remove a durable topic, or some of its events
	publishAction   = "publish"   // publish to a topic
	subscribeAction = "subscribe" // get events, and everything else that a subscriber does
	callAction      = "call"      // call a method of an object
)

// openGuard allows everything.
type openGuard struct{}

func (openGuard) Check(context.Context, string, string) error { return nil }
func (openGuard) Allowed(context.Context, string) (func(string) bool, error) {
	return func(string) bool { return true }, nil
}
func (openGuard) Who(context.Context) string { return "" }
func (openGuard) As(ctx context.Context, _ string) context.Context {
	return ctx
}

// authorizer checks permissions with a [Guard].
type authorizer struct {
	Guard
	version atomic.Uint64 // incremented when the rules may have changed
}

func newAuthorizer(g Guard) *authorizer {
	if g == nil {
		g = openGuard{}
	}
	r := &authorizer{Guard: g}
	r.version.Store(1) // a new grant has version 0, so it is checked on first use
	return r
}

// observe invalidates all grants if a log entry may have changed the rules.
func (r *authorizer) observe(changes []fsm.Change) {
	for i := range changes {
		if k := changes[i].Kind; (k == fsm.ChangeDocument && !isSubscriptionDocument(changes[i].Name)) || k == fsm.ChangeRestored {
			r.version.Add(1)
			return
		}
	}
}

// topicFor validates and folds a topic argument, and checks that the caller may perform the action
// on it.
func (r *authorizer) topicFor(ctx context.Context, action string, arg any) (string, error) {
	name, err := topicOf(arg)
	if err != nil {
		return "", err
	}
	return name, r.Check(ctx, action, name)
}

// grant caches a permission to subscribe to some topics, until the rules may have changed.
type grant struct {
	topics  []string // globs
	version atomic.Uint64
}

func newGrant(patterns ...topic.Pattern) *grant {
	g := &grant{}
	for _, p := range patterns {
		g.topics = append(g.topics, p.Glob())
	}
	return g
}

// renew returns an error unless the caller may, or may still, subscribe to the topics of g.
func (r *authorizer) renew(ctx context.Context, g *grant) error {
	// Load the version before the check. Otherwise a change of the ACL in between would be recorded
	// as checked.
	version := r.version.Load()
	if g.version.Load() == version {
		return nil
	}
	for _, topic := range g.topics {
		if err := r.Check(ctx, subscribeAction, topic); err != nil {
			return err
		}
	}
	g.version.Store(version)
	return nil
}

// mayReceive reports whether a callback may still receive a topic. At least one of the identities
// that subscribed it must have the permission.
func (r *authorizer) mayReceive(ctx context.Context, topic string, by ...string) (bool, error) {
	for _, who := range by {
		if who == "" {
			return true, nil
		}
		if allowed, err := r.Allowed(r.As(ctx, who), subscribeAction); err != nil || allowed(topic) {
			return err == nil, err
		}
	}
	return len(by) == 0, nil
}

// mayCallBack reports whether the node may identify itself when it delivers an event to a callback's method.  A
// server that enforces the ACL then applies no rule.  So whoever has asked for the topic must be allowed to serve
// that object or to call that method, or it could have a node call any server.
//
// A subscription does not say who has asked for which topic, so every subscriber that may receive the topic counts.
// A subscriber without the permission can therefore stop the delivery, but it could also unsubscribe the callback.
// A topic stays subscribed when its subscriber loses the permission for it, so that topic must be unsubscribed too.
func (r *authorizer) mayCallBack(ctx context.Context, callback python.URI, method, topic string, by ...string) bool {
	may := func(who, action, name string) bool {
		allowed, err := r.Allowed(r.As(ctx, who), action)
		return err == nil && allowed(name)
	}
	isPermitted := func(who string) bool {
		return may(who, registerAction, callback.Object) || may(who, callAction, callback.Object+"."+method)
	}
	isSuspect := func(who string) bool { return !isPermitted(who) && may(who, subscribeAction, topic) }
	return (len(by) == 0 || slices.ContainsFunc(by, isPermitted)) && !slices.ContainsFunc(by, isSuspect)
}

// denied returns the topics to which the caller may not publish, with the number of their events.
func (r *authorizer) denied(ctx context.Context, events []protocol.Submission) (list []protocol.AppendResult, err error) {
	if allowed, err := r.Allowed(ctx, publishAction); err != nil || allowed("*") {
		return nil, err
	}
	places := map[string]int{} // index in list, by topic; -1 if it is allowed
	place := func(topic string) int {
		p, known := places[topic]
		if !known {
			p = -1
			if err := r.Check(ctx, publishAction, topic); err != nil {
				p = len(list)
				list = append(list, protocol.AppendResult{Topic: topic, Denied: python.ExceptionOf(err).Text()})
			}
			places[topic] = p
		}
		return p
	}
	for i, p := 0, -1; i < len(events); i++ {
		if i == 0 || events[i].Topic != events[i-1].Topic {
			p = place(foldTopic(events[i].Topic))
		}
		if p >= 0 {
			list[p].Count++
		}
	}
	return list, nil
}

// visible returns a filter for the patterns that the caller sees in lists: those that it may
// publish or subscribe to.
func (r *authorizer) visible(ctx context.Context) (func(topic.Pattern) bool, error) {
	maySubscribe, err := r.Allowed(ctx, subscribeAction)
	if err != nil {
		return nil, err
	}
	mayPublish, err := r.Allowed(ctx, publishAction)
	if err != nil {
		return nil, err
	}
	return func(p topic.Pattern) bool { return maySubscribe(p.Glob()) || mayPublish(p.Glob()) }, nil
}
