package pipeline

import (
	"fmt"
	"net"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/relay"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// NewBatch returns a request that makes several calls of one instance.  Only the Method and Args of
// each call are used.  The result is the list of the calls' results.
func NewBatch(calls ...python.Request) (*Request, error) {
	args := make([]any, len(calls))
	for i, c := range calls {
		args[i] = python.Tuple{c.Method, python.Tuple(c.Args), map[string]any{}}
	}
	s := python.Marshal{}
	payload, err := s.AppendRequest(nil, python.Request{Method: "<batch>", Args: args, Kwargs: map[string]any{}})
	if err != nil {
		return nil, fmt.Errorf("pipeline: batch: %w", err)
	}
	m := wire.Message{Type: wire.MsgInvoke, Serializer: s.ID(), Flags: wire.FlagBatch, Payload: payload}
	r, err := relay.Read(m, s, time.Time{})
	return &Request{relay: r}, err
}

// Message returns the request as a call of that object, in the form that [ParseRequest] takes.
func (r *Request) Message(object string) ([]byte, error) { return r.relay.Append(nil, object) }

// RemoteAddr returns the address of the server.
func (c *Conn) RemoteAddr() net.Addr { return c.wire.Socket.RemoteAddr() }
