package protocol

import "cmp"

// NodeInfo describes a node of the cluster.  The types in this file are documented in package
// naming too, with their fields.
type NodeInfo struct {
	ID          string `json:"id" pyro:"id"`
	Name        string `json:"name" pyro:"name"` // chosen by the operator; may be empty
	PyroAddress string `json:"pyro" pyro:"pyro"`
	RaftAddress string `json:"raft" pyro:"raft"`
	HTTPAddress string `json:"http" pyro:"http"`
	Role        string `json:"role" pyro:"role"` // "leader", "voter", "nonvoter"
	Version     string `json:"version" pyro:"version"`
}

// RoleLeader is the [NodeInfo].Role of the leader.
const RoleLeader = "leader"

// ClientInfo describes a client that is connected to a node.
type ClientInfo struct {
	Name        string `json:"name" pyro:"name"` // from its handshake or certificate; may be empty
	Host        string `json:"host" pyro:"host"` // set if Name is empty, except on a Unix socket
	Connections int    `json:"connections" pyro:"connections"`
	Calls       uint64 `json:"calls" pyro:"calls"` // calls since the client last had no connection
}

// String returns the client's name, or else its host.
func (c ClientInfo) String() string { return cmp.Or(c.Name, c.Host, "this machine") }

// NodeHealth is the result of one node's health check of another node, or of itself.
type NodeHealth struct {
	NodeInfo
	Alive    bool   `json:"alive" pyro:"alive"`     // the node answered
	Ready    bool   `json:"ready" pyro:"ready"`     // the result of the node's /readyz
	Reason   string `json:"reason" pyro:"reason"`   // why it is not alive, or not ready
	Leader   string `json:"leader" pyro:"leader"`   // id of the node that it considers the leader; empty if none
	Applied  uint64 `json:"applied" pyro:"applied"` // index of the last log entry in its state
	LogStore string `json:"log_store,omitempty" pyro:"log_store"`
	// ChecksSeconds is for how long the node has run the checks of a leader, and at least 1.  Only a leader
	// sets it, in its own view.
	ChecksSeconds int `json:"-" pyro:"checks_seconds"`
}

// Condition is a fault, detected by a node, that blocks calls, events or the saving of state.
type Condition struct {
	// Kind is the label "condition" of the metric pyro_problems; docs/reference/alerts.md lists the values.
	Kind string `json:"kind" pyro:"kind"`
	Node string `json:"node" pyro:"node"` // id of the node that has found it
	// Object, Topic and Subscription name what is stuck.  All are empty if that is the node.
	Object       string `json:"object" pyro:"object"`
	Topic        string `json:"topic" pyro:"topic"`
	Subscription string `json:"subscription" pyro:"subscription"`
	// Warning says that nothing is stuck yet, so that the status stays good.
	Warning bool `json:"warning" pyro:"warning"`
	// Outage says that calls or writes fail.  It is set only if Kind does not already determine that.
	Outage bool `json:"outage,omitempty" pyro:"outage"`
	// Cause is the kind of another condition of which this one is only a symptom, or empty.
	Cause string `json:"cause,omitempty" pyro:"cause"`
	// More is the number of conditions of this kind that this one summarizes, or 0.
	More int    `json:"more" pyro:"more"`
	What string `json:"what" pyro:"what"` // the fault, as a sentence without a full stop
	Do   string `json:"do" pyro:"do"`     // the remedy, in the same form
}

// Redacted returns the condition without names, for a caller from whom the ACL hides them.  Leaving
// it out would tell that caller that all is well.
func (c Condition) Redacted() Condition {
	return Condition{
		Kind: c.Kind, Node: c.Node, Warning: c.Warning, Outage: c.Outage, Cause: c.Cause,
		What: "An object or topic that the ACL hides from you has the condition " + c.Kind,
		Do:   "Ask with the permission to look it up or subscribe to it",
	}
}
