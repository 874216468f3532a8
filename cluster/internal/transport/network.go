package transport

import (
	"context"
	"net"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/listener"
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

// DialTCP connects to a node's port without a handshake.
func (s *Port) DialTCP(ctx context.Context, address string) (net.Conn, error) {
	var conn net.Conn
	err := s.dialer.Connect(ctx, address, "", greeter{accept: func(a attempt) error {
		conn = a.conn
		return nil
	}})
	return conn, err
}

// MovedAt returns when the node behind a name was last found to have restarted at another IP address.
// It returns the zero time if that has not happened.
func (s *Port) MovedAt(address string) time.Time { return s.dialer.hints.movedAt(address) }
