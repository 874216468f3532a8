package nameserver

import (
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// These types are identical to those of the same names in package naming, which documents them.
type (
	// Consistency is the consistency level of a read.
	Consistency = protocol.Consistency
	// Registry resolves and lists names.
	Registry = protocol.Registry
	// NodeInfo describes a node of the cluster.
	NodeInfo = protocol.NodeInfo
	// NodeHealth is the result of one node's health check of a node.
	NodeHealth = protocol.NodeHealth
	// ClientInfo describes a client that is connected to a node.
	ClientInfo = protocol.ClientInfo
	// Condition is a fault that a node has detected.
	Condition = protocol.Condition
)

// A ChangeRecord is an entry of the registry's history, as clients receive it.
type ChangeRecord = protocol.ChangeRecord

// RecordOf describes a change of the state machine.  Its Action is empty if the change is not about a name.
func RecordOf(c *fsm.Change) ChangeRecord { return protocol.RecordOf(c) }
