// Package whichnode lets a client learn whether an unknown address, such as that of a load balancer,
// leads to one of its own nodes, before it has shown its secret there.
//
// The client sends [Question] as its handshake, and a node refuses that with its id.  Anybody could
// give the same answer.  So the client still sends no secret to that address, and asks the nodes
// that it knows.
package whichnode

import (
	"errors"
	"strconv"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/protocol/errcode"
)

// Question is the handshake.  It has no colon, which would make it look like a user's secret.
const Question = "which pyro-cluster node is this?"

const beforeID = errcode.ReasonDenied + ": the client does not know this address of node "

// Answer returns the refusal of the node with that id.
func Answer(nodeID string) error { return errors.New(beforeID + strconv.Quote(nodeID)) }

// AnsweredBy returns the id in a client's error, or false if that has no [Answer].
func AnsweredBy(refusal error) (nodeID string, ok bool) {
	_, rest, _ := strings.Cut(refusal.Error(), beforeID)
	quoted, _ := strconv.QuotedPrefix(rest) // It is empty without an answer, which Unquote reports.
	nodeID, err := strconv.Unquote(quoted)
	return nodeID, err == nil
}
