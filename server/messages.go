package server

import (
	"bytes"
	"context"
	"fmt"
)

// messageHandler answers a message that another node sent with [cluster.Node.Send].
type messageHandler = func(ctx context.Context, from string, body []byte) ([]byte, error)

// messageTable assigns messages to services by their first bytes.  The first match wins.
type messageTable []struct {
	prefix string
	handle messageHandler
}

// messageKinds lists all messages between the services of different nodes.  The prefixes are wire
// format, which nodes of the last release send and expect.
func (n *Node) messageKinds() messageTable {
	return messageTable{
		{"console report", n.ui.Message(unknownMessage)},
		{"monitor conditions", n.monitor.Message(unknownMessage)},
		{"pyro-conductor/1", n.conductor.Message(unknownMessage)},
		{drainMessage, n.handleDrain},
		{statsMessage, n.receiveStats},
		{outcomesMessage, n.receiveOutcomes},
		{certificatesMessage, n.receiveCertificates},
		{voucherMessage, n.verifyVoucher},
		{"", n.events.Message}, // the broker's messages do not begin with a letter
	}
}

func (t messageTable) dispatch(ctx context.Context, from string, body []byte) ([]byte, error) {
	for _, kind := range t {
		if bytes.HasPrefix(body, []byte(kind.prefix)) {
			return kind.handle(ctx, from, body)
		}
	}
	return unknownMessage(ctx, from, body)
}

func unknownMessage(_ context.Context, from string, body []byte) ([]byte, error) {
	return nil, fmt.Errorf("unknown message %.32q from node %s", body, from)
}
