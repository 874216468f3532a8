package monitor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const (
	// A service is in a crash loop when replacement servers have died too, on minRelapses occasions.
	// Deaths within sameOccasion count as one occasion, as when a machine fails.
	minRelapses  = 3
	sameOccasion = 3 * time.Second

	// A crash loop is over after quietFactor times its mean pause between deaths, within these bounds.
	// A series of deaths that is not a loop yet is forgotten after a pause of maxQuiet.
	quietFactor = 3
	minQuiet    = 30 * time.Second
	maxQuiet    = 2 * time.Minute
)

// episode is a series of server deaths in one service.  Only the deaths of replacements count toward
// a crash loop.  Otherwise a deployment that kills each server once, without letting it leave its
// group, would look like a loop.
type episode struct {
	replacements map[string]bool // the servers that have started during the episode, and still live
	deaths       int
	relapses     int // the occasions on which replacements have died

	began, lastDeath, lastRelapse time.Time
	lastMember                    string // the URI of the member that died last
}

func (e *episode) isLoop() bool { return e.relapses >= minRelapses }

func (e *episode) isOver(now time.Time) bool {
	quiet := maxQuiet
	if e.isLoop() {
		meanPause := e.lastRelapse.Sub(e.began) / time.Duration(e.relapses)
		quiet = min(max(quietFactor*meanPause, minQuiet), maxQuiet)
	}
	return now.Sub(e.lastDeath) > quiet
}

// crashes finds the services whose servers keep dying.  A process that dies sends no statistics, so
// the evidence is what the nodes see of it.  They miss the crash of a stock server that is back on its
// port before the next health check.
type crashes struct {
	episodes map[string]*episode         // keyed by service
	revision uint64                      // the registry's history has been read up to this revision
	listed   map[string]conductor.Status // each object's status in the previous round
}

func (c *crashes) died(service, server, uri string, at time.Time) {
	e := c.episodes[service]
	if e == nil || e.isOver(at) {
		e = &episode{began: at, replacements: map[string]bool{}}
		if c.episodes == nil {
			c.episodes = map[string]*episode{}
		}
		c.episodes[service] = e
	}
	if e.replacements[server] && at.Sub(e.lastRelapse) >= sameOccasion {
		e.relapses++
		e.lastRelapse = at
	}
	delete(e.replacements, server)
	e.deaths++
	e.lastDeath, e.lastMember = at, uri
}

func (c *crashes) started(service, server string) {
	if e := c.episodes[service]; e != nil {
		e.replacements[server] = true
	}
}

// serverOf identifies the process behind a member, as far as the registry can.
func serverOf(m *fsm.Member) string { return cmp.Or(m.Lease, m.URI) }

// followGroups reads the registry's history.  It runs on every node, so that a new leader knows the
// episodes.
func (c *crashes) followGroups(v *fsm.View) {
	changes, _ := v.Since(max(c.revision, v.Oldest())) // it fails only if there is no history yet
	for i := range changes {
		c.follow(&changes[i])
	}
	c.revision = v.Revision()
	maps.DeleteFunc(c.episodes, func(_ string, e *episode) bool { return e.isOver(time.Now()) })
}

func (c *crashes) follow(change *fsm.Change) {
	service, old, m := change.Name, change.OldMember, change.Member
	switch change.Kind {
	case fsm.ChangeMemberJoined, fsm.ChangeMemberHealth:
		// A server on a fixed port can be back before any probe has missed it.
		isReplaced := old != nil && serverOf(old) != serverOf(m)
		if old != nil && !old.IsDead() && (m.IsDead() || isReplaced) {
			c.died(service, serverOf(old), old.URI, time.Unix(0, change.Time))
		}
		// A server that answers again with the same lease had only paused.
		isBack := old != nil && old.IsDead() && !m.IsDead() && m.Lease == ""
		if old == nil || isReplaced || isBack {
			c.started(service, serverOf(m))
		}
	case fsm.ChangeMemberLeft:
		if e := c.episodes[service]; e != nil {
			delete(e.replacements, serverOf(old))
		}
	case fsm.ChangeNameRemoved: // an operator has retired the service
		delete(c.episodes, service)
	}
}

// followListed tracks the replicated objects that have a fixed list of members instead of a group.
func (c *crashes) followListed(objects []conductor.Status) {
	previous := c.listed
	c.listed = map[string]conductor.Status{}
	for _, o := range objects {
		// In these states members are out of sync although they live.
		if o.Group != "" || o.Starting || o.Suspended || o.Trouble != "" || o.Blocked != nil {
			continue
		}
		c.listed[o.Object] = o
		before := previous[o.Object]
		if before.Repaired != o.Repaired { // a member had diverged
			continue
		}
		for _, m := range o.Members {
			i := slices.IndexFunc(before.Members, func(x conductor.MemberStatus) bool { return x.URI == m.URI })
			if i >= 0 {
				c.compare(o.Object, before.Members[i], m)
			}
		}
	}
}

// compare infers what has happened to a listed member between two rounds.
func (c *crashes) compare(object string, before, now conductor.MemberStatus) {
	// A hung member's Since is recomputed in each round, so small changes are ignored.
	hasChanged := before.InStep != now.InStep || now.Since.Sub(before.Since) > period/4
	if !hasChanged {
		return
	}
	if !before.InStep {
		c.started(object, now.URI)
	}
	if before.InStep || !now.InStep {
		c.died(object, now.URI, now.URI, time.Now())
	}
	if now.InStep {
		c.started(object, now.URI)
	}
}

// hasSurvivor reports whether a member in service has outlasted the whole episode.
func (c *crashes) hasSurvivor(v *fsm.View, service string) bool {
	e := c.episodes[service]
	g, _ := v.Group(service)
	inGroup := slices.ContainsFunc(g.Members, func(m fsm.Member) bool {
		return m.Health == fsm.Alive && time.Unix(0, m.Since).Before(e.began)
	})
	return inGroup || slices.ContainsFunc(c.listed[service].Members, func(m conductor.MemberStatus) bool {
		return m.InStep && !e.replacements[m.URI]
	})
}

// crashSymptoms are the conditions of a service all of whose servers keep dying.
var crashSymptoms = []string{
	diagnosis.GroupDown, diagnosis.GroupExpired, diagnosis.ReplicasDown, diagnosis.ReplicatedDown,
	diagnosis.ReplicatedStalled, diagnosis.ReplicatedError, diagnosis.ServiceHung, diagnosis.ServiceOverloaded,
	diagnosis.MemberUnready, diagnosis.MemberFailing, diagnosis.MemberHung, diagnosis.MemberSlow,
}

// checkCrashes reports the crash loops.  It runs after the checks that find their symptoms.
func (c *checker) checkCrashes(v *fsm.View) {
	for _, service := range slices.Sorted(maps.Keys(c.crashes.episodes)) {
		e := c.crashes.episodes[service]
		if !e.isLoop() {
			continue
		}
		isOutage := !c.crashes.hasSurvivor(v, service)
		if isOutage {
			c.blame(service, crashSymptoms, diagnosis.ServiceCrashing)
		}
		c.report(naming.Condition{
			Kind: diagnosis.ServiceCrashing, Object: service, Outage: isOutage,
			What: fmt.Sprintf("The servers of %s keep dying: %d times in %.0f s, the last at %.200s", service, e.deaths, time.Since(e.began).Seconds(), e.lastMember),
			Do:   "Read their logs, and look for a call that kills them or a lack of memory.  After a deployment, roll it back",
		})
	}
}
