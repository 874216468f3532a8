package server

import (
	"context"
	"errors"
	"net"

	"github.com/pyro-cluster/pyro-cluster/core"
)

var errTrial = errors.New("a trial node calls no listeners, workers or replicas")

// dialUnlessTrial returns the options for the calls that a node makes by itself: to listeners, stock workers and the
// servers of replicated objects.  For a trial node they are all unreachable, since they belong to the live cluster.
func (n *Node) dialUnlessTrial() core.ProxyOptions {
	opts := n.dial
	if n.cfg.Trial {
		opts.Dial = func(context.Context, string, string) (net.Conn, error) { return nil, errTrial }
	}
	return opts
}
