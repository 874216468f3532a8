package loadtest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// service is what the nodes know of the servers behind a name.
type service struct {
	members    []failover.Member // a replica counts as alive if it is in sync
	hasPrimary bool              // one member at a time runs the calls
	hasStandby bool              // a replica waits for the end of another build, and counts as alive
}

// findService returns the servers behind a name that has resolved to the given members.  It never returns a
// node.  The name of an object that the nodes replicate resolves to the nodes, and only their replicator
// knows its servers.
func findService(ctx context.Context, names *naming.Client, proxy core.ProxyOptions, name string, members []failover.Member) (service, error) {
	groups, err := names.Groups(ctx, name)
	if err != nil {
		return service{}, err
	}
	if groups == nil { // a stock name server has no nodes
		return service{members: members}, nil
	}
	nodes, err := names.Nodes(ctx)
	if err != nil {
		return service{}, fmt.Errorf("list the nodes: %w", err)
	}
	isNode := func(m failover.Member) bool {
		_, address := m.URI.Address()
		return slices.ContainsFunc(nodes, func(n naming.NodeInfo) bool { return strings.EqualFold(n.PyroAddress, address) })
	}
	if i := slices.IndexFunc(members, isNode); i >= 0 {
		status, err := callReplicator(ctx, names.Addresses(), proxy, "status", members[i].URI.Object)
		if err == nil {
			replicas, err := membersOf(status)
			return service{members: replicas, hasPrimary: status.Mode == conductor.ModePrimary}, err
		}
		if !errors.Is(err, python.NamingError) {
			return service{}, fmt.Errorf("get the replicas of %s: %w", name, err)
		}
	}
	s := service{members: slices.DeleteFunc(slices.Clone(members), isNode), hasPrimary: groups[name].Primary}
	if _, isGroup := groups[name]; isGroup && countAlive(s.members) < len(s.members) {
		err = s.countStandbys(ctx, names, name)
	}
	return s, err
}

// countStandbys marks the replicas as alive that wait for the end of another build.  Clients see them as unready.
func (s *service) countStandbys(ctx context.Context, names *naming.Client, name string) error {
	listed, err := names.Members(ctx, name)
	if errors.Is(err, python.NamingError) { // The last member has just left.
		return nil
	}
	for i := range s.members {
		m := &s.members[i]
		isWaiting := func(h naming.MemberHealth) bool { return h.ID == m.ID && builds.ParseStanding(h.Reason).IsStandby() }
		if slices.ContainsFunc(listed, isWaiting) {
			m.Alive, m.Standby, s.hasStandby = true, true, true
		}
	}
	return err
}

// servers returns the servers of an external target.
func (t *target) servers(ctx context.Context) ([]failover.Member, error) {
	members, err := t.members(ctx)
	c := t.cfg
	if err != nil || c.ref.Protocol == "PYRO" { // the user has given the addresses
		return members, err
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	s, err := findService(ctx, t.names, c.Nodes, c.ref.Object, members)
	return s.members, err
}

// service returns no members for an unknown name.
func (w *testbed) service(ctx context.Context, name string) (service, error) {
	ctx, cancel := context.WithTimeout(ctx, serviceTimeout)
	defer cancel()
	group, err := w.names.Group(ctx, name)
	if errors.Is(err, python.NamingError) {
		return service{}, nil
	}
	if err != nil {
		return service{}, err
	}
	return findService(ctx, w.names, w.proxy, name, group.Members)
}

// serviceTimeout leaves the requests of findService time to get around a paused node.
const serviceTimeout = 10 * time.Second

// membersOf returns the members of a replicated object.  Those that are in sync count as alive.
func membersOf(status *conductor.Status) ([]failover.Member, error) {
	var members []failover.Member
	for _, m := range status.Members {
		uri, err := python.ParseURI(m.URI)
		if err != nil {
			return nil, err
		}
		_, address := uri.Address()
		members = append(members, failover.Member{ID: address, URI: uri, Alive: m.InStep, Standby: status.Mode == conductor.ModePrimary && !m.Primary})
	}
	return members, nil
}

func countAlive(members []failover.Member) int {
	alive := 0
	for _, m := range members {
		if m.Alive {
			alive++
		}
	}
	return alive
}

// primaryOf returns the only live member that is not a standby.
func primaryOf(members []failover.Member) (failover.Member, error) {
	active := slices.DeleteFunc(slices.Clone(members), func(m failover.Member) bool { return !m.Alive || m.Standby })
	switch len(active) {
	case 0:
		return failover.Member{}, errors.New("there is no primary: no server is active")
	case 1:
		return active[0], nil
	}
	return failover.Member{}, fmt.Errorf("there is no primary: %d servers are active", len(active))
}
