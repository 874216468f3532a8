package naming

import (
	"context"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/memberstats"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// MemberStats are the statistics of one member of a group:
//
//	struct {
//		Group, URI string
//		Total      struct{ ... } // the member's latest report, with counters such as Calls and Errors
//
//		Calls, Errors, Refused float64 // per second, over about half a minute
//		Mean                   float64 // milliseconds per call, likewise
//
//		Problem  string // "failing", "hung", "slow", or empty
//		Evidence string // describes the problem
//	}
type MemberStats = memberstats.Member

// MemberStats returns the statistics that the members of a group have reported.  An empty name
// selects all groups that the caller may look up.  Only servers of [Serve] and of the Python package
// report.
func (o *Operator) MemberStats(ctx context.Context, group string) (members []MemberStats, err error) {
	err = o.client.call(ctx, o.client.admin, "member_stats", &members, group)
	return members, oldNodesIfNoMethod(err)
}

// meters is the observer of a daemon whose objects are members.  It wraps the program's own observer,
// if any.
type meters struct {
	next    core.Observer
	objects map[string]*memberstats.Meter
}

func newMeters(objects map[string]any, next core.Observer) *meters {
	m := &meters{next, map[string]*memberstats.Meter{}}
	for name := range objects {
		m.objects[name] = memberstats.NewMeter()
	}
	return m
}

func (m *meters) ObserveConn(e core.ConnEvent) {
	if m.next != nil {
		m.next.ObserveConn(e)
	}
}

func (m *meters) Method(object, method string) core.CallObserver {
	o := &meteredMethod{meter: m.objects[object]}
	if m.next != nil {
		o.next = m.next.Method(object, method)
	}
	return o
}

type meteredMethod struct {
	next  core.CallObserver
	meter *memberstats.Meter
}

// Meter returns the meter in which the daemon records the method's calls.
func (m *meteredMethod) Meter() *memberstats.Meter { return m.meter }

func (m *meteredMethod) ObserveCall(o core.Observation) {
	if m.next != nil {
		m.next.ObserveCall(o)
	}
}

// start sends the statistics to the nodes until stop is called.
func (m *meters) start(ctx context.Context, ns *Client, uris map[string]python.URI) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var loop sync.WaitGroup
	loop.Go(func() {
		schedules := map[string]*memberstats.Schedule{}
		for group := range uris {
			schedules[group] = new(memberstats.Schedule)
		}
		for deadline.Sleep(ctx, memberstats.Interval) {
			for group, uri := range uris {
				stats := m.objects[group].TakeMessage()
				stats.Report = memberstats.AddSerial(ctx, stats.Report)
				stats.Replica = memberstats.ReplicaFrom(ctx)
				if !schedules[group].IsDue(stats) {
					continue
				}
				// The next report makes up for a lost one.
				var isMember bool
				if ns.nodes.Ask(ctx, "report_stats", &isMember, group, uri.String(), stats) == nil && isMember {
					schedules[group].Accepted(stats.Report)
				}
			}
		}
	})
	return func() {
		cancel()
		loop.Wait()
	}
}
