package monitor

import (
	"maps"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// The outage of a service goes by several conditions: its members stop answering, their leases expire,
// and a replicated object is left without replicas.  This file closes the gaps between them.

func groupDown(name string) naming.Condition {
	return naming.Condition{Kind: diagnosis.GroupDown, Object: name, What: "No healthy member in " + name, Do: diagnosis.GroupDownAdvice(name)}
}

// conditionsIn returns the conditions of the round, with its outages brought up to date with a later state
// of the registry.  A service that has just lost its group has GroupDown until the next round
// finds the precise one.
func (r *round) conditionsIn(v *fsm.View) []naming.Condition {
	if !r.leads || v.Revision() == r.revision {
		return r.conditions
	}
	isAbandoned := abandonedIn(v)
	all := slices.DeleteFunc(slices.Clone(r.conditions), func(c naming.Condition) bool {
		// A healthy member of a replicated Python object may still have to load the state.
		if !diagnosis.IsDown(c) || c.Kind == diagnosis.ReplicatedDown || c.Object == "" {
			return false
		}
		g, hasGroup := v.Group(c.Object)
		hasShutDown := c.Kind == diagnosis.GroupDown && !hasGroup && !isAbandoned(c.Object)
		return slices.ContainsFunc(g.Members, fsm.Member.IsHealthy) || hasShutDown
	})

	down := downServices(all)
	changes, _ := v.Since(max(r.revision, v.Oldest())) // it fails only if there is no history yet
	for i := 0; i < len(changes) && len(all) < len(r.conditions)+maxPerKind; i++ {
		if c := &changes[i]; c.Kind == fsm.ChangeMemberLeft && !down[c.Name] && isAbandoned(c.Name) {
			down[c.Name] = true
			all = append(all, groupDown(c.Name))
		}
	}
	return all
}

// abandonedIn returns a test for the services that have no group, and were not shut down for good.
func abandonedIn(v *fsm.View) func(name string) bool {
	expired := map[string]bool{}
	for g := range v.ExpiredGroups(time.Now().UnixNano()) {
		expired[g.Name] = true
	}
	return func(name string) bool {
		_, hasGroup := v.Group(name)
		_, isPython := v.Topic(naming.ReplicatedPrefix + name)
		return !hasGroup && (expired[name] || isPython || diagnosis.IsGoObject(v, name))
	}
}

// keepOutages reports the services that have lost their groups, and whose precise conditions are still to come.
// The conductor, for one, may need seconds to give up a frozen member whose lease has expired.
func (c *checker) keepOutages(v *fsm.View) {
	down, isAbandoned := downServices(c.found), abandonedIn(v)
	for _, name := range slices.Sorted(maps.Keys(c.wasDown)) {
		if !down[name] && isAbandoned(name) && hasLostItsGroup(v, name) {
			c.report(groupDown(name))
		}
	}
}

func downServices(conditions []naming.Condition) map[string]bool {
	down := map[string]bool{}
	for _, c := range conditions {
		if diagnosis.IsDown(c) {
			down[c.Object] = true
		}
	}
	return down
}

// reportOutageAfter is reportAfter for an outage of a service.  The grace period is for a service or a
// leader that starts, so it does not apply to a service that is known to be down.
func (c *checker) reportOutageAfter(grace time.Duration, condition naming.Condition) {
	if c.wasDown[condition.Object] || hasLostItsGroup(c.node.LocalView(), condition.Object) {
		grace = 0
	}
	c.reportAfter(grace, 0, condition)
}

// hasLostItsGroup reports whether the last member of a service has left.  The registry tells that to a new leader too.
func hasLostItsGroup(v *fsm.View, name string) bool {
	if _, hasGroup := v.Group(name); hasGroup {
		return false
	}
	changes, _ := v.Since(v.Oldest()) // it fails only if there is no history yet
	return slices.ContainsFunc(changes, func(c fsm.Change) bool { return c.Kind == fsm.ChangeMemberLeft && c.Name == name })
}
