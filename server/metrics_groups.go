package server

import (
	"sync"
	"sync/atomic"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// registeredGroups observes calls only to names that exist or have existed.  Clients of the router
// and the gateway choose the names: without this filter their typos would use up the bounded label
// values and count as failed calls.  Calls to a name that has disappeared do count, since that is an
// outage.
type registeredGroups struct {
	next   failover.Observer
	exists func(name string) bool

	mu   sync.Mutex // guards seen
	seen map[string]failover.GroupObserver
}

// maxSeenGroups bounds registeredGroups.seen.  It exceeds the number of groups that get series of
// their own.
const maxSeenGroups = 1000

func newRegisteredGroups(next failover.Observer, exists func(name string) bool) *registeredGroups {
	return &registeredGroups{next: next, exists: exists, seen: make(map[string]failover.GroupObserver)}
}

// isRegistered reports whether this node's replica of the registry has a name.
func (n *Node) isRegistered(name string) bool {
	view := n.raft.Load().LocalView()
	_, isEntry := view.Entry(name)
	_, isGroup := view.Group(name)
	_, isReplicated := view.Topic(naming.ReplicatedPrefix + name)
	return isEntry || isGroup || isReplicated
}

// Group implements failover.Observer.  The check that the name exists is lazy, because a proxy asks
// before it resolves the name, when this node may not have applied the registration yet.
func (r *registeredGroups) Group(name string) failover.GroupObserver {
	return &lazyGroup{groups: r, name: name}
}

// find returns the observer of a name, or nil if the name has never existed.
func (r *registeredGroups) find(name string) failover.GroupObserver {
	r.mu.Lock()
	o := r.seen[name]
	r.mu.Unlock()
	if o != nil || !r.exists(name) {
		return o
	}
	o = r.next.Group(name)
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.seen) < maxSeenGroups {
		r.seen[name] = o
	}
	return o
}

type lazyGroup struct {
	groups *registeredGroups
	name   string
	found  atomic.Pointer[failover.GroupObserver]
}

func (g *lazyGroup) observer() failover.GroupObserver {
	if o := g.found.Load(); o != nil {
		return *o
	}
	o := g.groups.find(g.name)
	if o != nil {
		g.found.Store(&o)
	}
	return o
}

// ObserveCall implements core.CallObserver.
func (g *lazyGroup) ObserveCall(call core.Observation) {
	if o := g.observer(); o != nil {
		o.ObserveCall(call)
	}
}

// ObserveEvent implements failover.GroupObserver.
func (g *lazyGroup) ObserveEvent(e failover.Event) {
	if o := g.observer(); o != nil {
		o.ObserveEvent(e)
	}
}
