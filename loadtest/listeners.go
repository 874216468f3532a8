package loadtest

import (
	"context"
	"net"
	"net/netip"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// listeners are the addresses at which spawned processes accept connections, by the name of the process.
type listeners map[string][]netip.AddrPort

// listenersOf returns the listeners of some copies, and of the test servers if the run has those.
func (w *testbed) listenersOf(copies []*programCopy) listeners {
	found := listeners{}
	for _, s := range w.servers {
		found[s.name] = []netip.AddrPort{netip.MustParseAddrPort(s.address())}
	}
	for _, c := range copies {
		found[c.name] = c.latest.Load().Listeners()
	}
	return found
}

// ownersOf returns the sorted names of the processes that listen at the address of a server.  A server in
// a container, or on another machine, has no owner.
func (l listeners) ownersOf(ctx context.Context, server python.URI) []string {
	ips, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", server.Host) // an unknown host can still match a wildcard
	accepts := func(listener netip.AddrPort) bool {
		isBoundTo := func(ip netip.Addr) bool { return ip.Unmap().WithZone("") == listener.Addr().Unmap() }
		return int(listener.Port()) == server.Port && (listener.Addr().IsUnspecified() || slices.ContainsFunc(ips, isBoundTo))
	}
	var owners []string
	for name, addresses := range l {
		if slices.ContainsFunc(addresses, accepts) {
			owners = append(owners, name)
		}
	}
	slices.Sort(owners)
	return owners
}

// unmatched returns the copies that own none of the servers, and the servers that none of the copies owns.
func (w *testbed) unmatched(ctx context.Context, copies []*programCopy, servers []python.URI) (idle []*programCopy, unowned []python.URI) {
	listeners := w.listenersOf(copies)
	idle = slices.Clone(copies)
	for _, server := range servers {
		owners := listeners.ownersOf(ctx, server)
		idle = slices.DeleteFunc(idle, func(c *programCopy) bool { return slices.Contains(owners, c.name) })
		if len(owners) == 0 {
			unowned = append(unowned, server)
		}
	}
	return idle, unowned
}
