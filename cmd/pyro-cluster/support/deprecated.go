package support

import (
	"github.com/spf13/pflag"

	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/internal/node/support"
)

// ObjectID is the object that serves a node's part of a bundle.
//
// Deprecated: Package server runs a whole node, which serves support bundles.
const ObjectID = support.ObjectID

// Node is a node's part of a bundle.
//
// Deprecated: Package server runs a whole node, which serves support bundles.
type Node struct {
	Log      *Tail // the end of the node's log
	settings []support.Setting
}

// Tail keeps the latest lines that are written to it.
//
// Deprecated: Package server runs a whole node, which serves support bundles.
type Tail = support.Tail

// NewNode returns the Node for a node with these flags.
//
// Deprecated: Package server runs a whole node, which serves support bundles.
func NewNode(flags *pflag.FlagSet, origin func(*pflag.Flag) string) *Node {
	return &Node{Log: new(Tail), settings: Settings(flags, origin)}
}

// Servant returns the object for bundles.  authorize refuses callers without the admin permission.
func (n *Node) Servant(metrics prometheus.Gatherer, authorize func(ctx context.Context) error) *expose.Servant {
	return support.Servant(n.Log.Bytes, n.settings, metrics, authorize)
}

// Long is the help as it was released.
//
// Deprecated: Use [Help].
const Long = `support gathers what somebody needs who is to find out what is wrong with a cluster.`
