package support

import (
	"github.com/spf13/pflag"

	"github.com/pyro-cluster/pyro-cluster/internal/support"
)

// ObjectID is the object that serves a node's part of a bundle.
//
// Deprecated: Package server runs a whole node, which serves support bundles.
const ObjectID = support.ObjectID

// Node is a node's part of a bundle.
//
// Deprecated: Package server runs a whole node, which serves support bundles.
type Node = support.Node

// Tail keeps the latest lines that are written to it.
//
// Deprecated: Package server runs a whole node, which serves support bundles.
type Tail = support.Tail

// NewNode returns the Node for a node with these flags.
//
// Deprecated: Package server runs a whole node, which serves support bundles.
func NewNode(flags *pflag.FlagSet, origin func(*pflag.Flag) string) *Node {
	return &Node{Log: new(Tail), Settings: Settings(flags, origin)}
}
