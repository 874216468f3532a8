package transport

import (
	"context"
	"net"
	"slices"
	"sync"
)

// Resolve returns all addresses that a name stands for: the IPv4 and IPv6 address of one node, or
// all nodes of a headless service.  From then on a certificate for the name is valid at each of them,
// as it would be if a dial by name had led there.
func (s *Port) Resolve(ctx context.Context, address string) []string {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil
	}
	ips, err := s.c.Network.LookupHost(ctx, host)
	if err != nil {
		return []string{address} // the dial will report the error
	}
	all := make([]string, len(ips))
	for i, ip := range ips {
		all[i] = net.JoinHostPort(ip, port)
	}
	if len(all) < 2 {
		all = []string{address}
	}
	s.resolved.put(address, all)
	return all
}

// resolvedNames has the latest result of [Port.Resolve] for each host:port.  The zero value is ready,
// and it is safe for concurrent use.
type resolvedNames struct {
	mu     sync.Mutex
	byName map[string][]string
}

func (r *resolvedNames) put(name string, addresses []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byName == nil {
		r.byName = map[string][]string{}
	}
	r.byName[name] = addresses
}

// hostsAt returns the host names that have resolved to an IP address with its port.
func (r *resolvedNames) hostsAt(address string) (hosts []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, addresses := range r.byName {
		if name != address && slices.Contains(addresses, address) {
			host, _, _ := net.SplitHostPort(name)
			hosts = append(hosts, host)
		}
	}
	slices.Sort(hosts)
	return hosts
}
