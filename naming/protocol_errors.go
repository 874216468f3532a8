package naming

import "github.com/pyro-cluster/pyro-cluster/core/python"

func errFilters() error { return python.ValueError.New("you can only filter on one thing at a time") }

// The texts by which a client tells naming errors apart; Pyro's own.
const (
	textUnknownName       = "unknown name: "
	textAlreadyRegistered = "name already registered: "
	textUnknownNode       = "unknown node: "
	textForgotten         = "the history does not go back that far: "
)

// The texts about leases and transactions.
const (
	textLeaseEnded   = "the lease has ended: "
	textConflict     = "a condition does not hold: "
	textDisagreement = "cannot join group: the contract differs from that of "
	textOldNodes     = "a node of the cluster runs an earlier version, which does not know this: "
)
