package transport

import (
	"context"
	"net"

	"github.com/pyro-cluster/pyro-cluster/internal/listener"
)

// Network is the one place at which a node reaches the network.  Functions that are nil use the
// operating system; tests replace them.
type Network struct {
	Listen     func(ctx context.Context, address string) (net.Listener, error)
	Dial       DialFunc
	LookupHost func(ctx context.Context, host string) ([]string, error)
}

func (n Network) withDefaults() Network {
	if n.Listen == nil {
		n.Listen = func(ctx context.Context, address string) (net.Listener, error) { return listener.TCP(ctx, address) }
	}
	if n.Dial == nil {
		n.Dial = new(net.Dialer).DialContext
	}
	if n.LookupHost == nil {
		n.LookupHost = net.DefaultResolver.LookupHost
	}
	return n
}

// Resolve returns all addresses that a name stands for.  The name of a headless service stands for
// all of its nodes.
func (s *Port) Resolve(ctx context.Context, address string) []string {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil
	}
	ips, err := s.c.Network.LookupHost(ctx, host)
	if err != nil || len(ips) < 2 {
		return []string{address} // dialing it tells what is wrong
	}
	all := make([]string, len(ips))
	for i, ip := range ips {
		all[i] = net.JoinHostPort(ip, port)
	}
	return all
}

// DialTCP connects to a node's port without a handshake.
func (s *Port) DialTCP(ctx context.Context, address string) (net.Conn, error) {
	return s.dialer.Connect(ctx, address)
}
