package protocol

import "cmp"

// NodeInfo is what Admin tells of a node.
type NodeInfo struct {
	ID          string `json:"id" pyro:"id"`
	Name        string `json:"name" pyro:"name"` // that people gave it; may be empty
	PyroAddress string `json:"pyro" pyro:"pyro"`
	RaftAddress string `json:"raft" pyro:"raft"`
	HTTPAddress string `json:"http" pyro:"http"`
	Role        string `json:"role" pyro:"role"` // "leader", "voter", "nonvoter"
	Version     string `json:"version" pyro:"version"`
}

// RoleLeader is the [NodeInfo].Role of the node that leads.
const RoleLeader = "leader"

// ClientInfo is a client that a node has.
type ClientInfo struct {
	Name        string `json:"name" pyro:"name"` // that its handshake or certificate told; empty if none did
	Host        string `json:"host" pyro:"host"` // of a client without a name; empty for programs that come by a Unix socket
	Connections int    `json:"connections" pyro:"connections"`
	Calls       uint64 `json:"calls" pyro:"calls"` // while it had connections without a pause
}

// String returns what the client is called.
func (c ClientInfo) String() string { return cmp.Or(c.Name, c.Host, "this machine") }

// NodeHealth is what one node found out about another, or about itself.
type NodeHealth struct {
	NodeInfo
	Alive    bool   `json:"alive" pyro:"alive"`     // it answered
	Ready    bool   `json:"ready" pyro:"ready"`     // as its /readyz says
	Reason   string `json:"reason" pyro:"reason"`   // why it is not alive, or not ready
	Leader   string `json:"leader" pyro:"leader"`   // id of the node that it takes for the leader; empty if it knows none
	Applied  uint64 `json:"applied" pyro:"applied"` // index of the last log entry in its state
	LogStore string `json:"log_store,omitempty" pyro:"log_store"`
}

// Condition is a fault that keeps calls, events or saved state stuck, as a node has found it.
type Condition struct {
	// Kind is the label "condition" of the metric pyro_problems; docs/status.md lists the values.
	Kind string `json:"kind" pyro:"kind"`
	Node string `json:"node" pyro:"node"` // id of the node that has found it
	// Object, Topic and Subscription name what is stuck.  All are empty if that is the node.
	Object       string `json:"object" pyro:"object"`
	Topic        string `json:"topic" pyro:"topic"`
	Subscription string `json:"subscription" pyro:"subscription"`
	// Warning says that nothing is stuck yet, so that the status stays good.
	Warning bool `json:"warning" pyro:"warning"`
	// More is the number of conditions of this kind that this one summarizes, or 0.
	More int    `json:"more" pyro:"more"`
	What string `json:"what" pyro:"what"` // the fault, as a sentence without a full stop
	Do   string `json:"do" pyro:"do"`     // the remedy, likewise
}

// Redacted returns the condition without names, for a caller whom the ACL keeps from them.  To leave
// it out would tell that caller that all is well.
func (c Condition) Redacted() Condition {
	return Condition{
		Kind: c.Kind, Node: c.Node, Warning: c.Warning, What: "An object or topic that the ACL hides from you has the condition " + c.Kind,
		Do: "Ask with the permission to look it up or subscribe to it",
	}
}
