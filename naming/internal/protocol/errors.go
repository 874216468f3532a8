package protocol

import (
	"errors"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// TooManyFilters returns Pyro's exception for a query with more than one filter.
func TooManyFilters() error {
	return python.ValueError.New("you can only filter on one thing at a time")
}

// The prefixes by which a client tells NamingErrors apart.  The first two are Pyro's own.
const (
	TextUnknownName       = "unknown name: "
	TextAlreadyRegistered = "name already registered: "
	TextUnknownNode       = "unknown node: "
	TextForgotten         = "the history does not go back that far: "
)

// The prefixes of errors about leases, transactions, contracts and versions.
const (
	TextLeaseEnded   = "the lease has ended: "
	TextConflict     = "a condition does not hold: "
	TextDisagreement = "cannot join group: the contract differs from that of "
	TextOldNodes     = "a node of the cluster runs an earlier version, which does not know this: "
)

// ErrUnknownNode is naming.ErrUnknownNode.  The admin object recognizes it in the errors of an Admin.
var ErrUnknownNode = errors.New("naming: unknown node")
