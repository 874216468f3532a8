package namerules

import (
	"errors"
	"strconv"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
)

// NodeIDRequest is the handshake by which a client learns whether an unknown address, such as a load
// balancer's, routes to one of its own nodes, before it has shown its secret there.  A node refuses
// this handshake with its id.  Anybody could give the same reply, so the client still does not send
// its secret to that address, and uses the nodes that it knows.
//
// The string has no colon, which would make it look like a user's secret.
const NodeIDRequest = "which pyro-cluster node is this?"

const beforeID = errcode.ReasonDenied + ": the client does not know this address of node "

// NodeIDReply returns the refusal of the node with that id.
func NodeIDReply(nodeID string) error { return errors.New(beforeID + strconv.Quote(nodeID)) }

// NodeIDOf returns the id in a client's error, or false if that has no [NodeIDReply].
func NodeIDOf(refusal error) (nodeID string, ok bool) {
	_, rest, _ := strings.Cut(refusal.Error(), beforeID)
	quoted, _ := strconv.QuotedPrefix(rest) // It is empty without an answer, which Unquote reports.
	nodeID, err := strconv.Unquote(quoted)
	return nodeID, err == nil
}
