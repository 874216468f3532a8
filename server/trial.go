package server

import (
	"context"
	"errors"
	"net"

	"github.com/pyro-cluster/pyro-cluster/core"
)

var errTrial = errors.New("a trial node calls no listeners")

// listenerDial returns the options for connections to listeners and stock workers.  For a trial node they are all
// unreachable, so their jobs stay pending.
func (n *Node) listenerDial() core.ProxyOptions {
	opts := n.dial
	if n.cfg.Trial {
		opts.Dial = func(context.Context, string, string) (net.Conn, error) { return nil, errTrial }
	}
	return opts
}
