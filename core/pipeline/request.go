package pipeline

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/relay"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Request is a call as a client has encoded it.  It can be sent any number of times, also to
// several servers at once.
type Request struct {
	relay  *relay.Request
	object string // overrides the connection's object id; usually empty
	// argument is set only by [Reply.PassTo].  It is the reply whose result is the call's only
	// argument.  The payload of relay then has None as a placeholder.
	argument *Reply
}

// argumentBytes returns the argument of [Reply.PassTo] as marshal has encoded it, or nil.
func (r *Request) argumentBytes() []byte {
	if r.argument == nil {
		return nil
	}
	return r.argument.payload
}

// NewRequest returns a call of a method.  It is encoded with marshal, which every server has and
// which preserves the most Python types.
func NewRequest(method string, args ...any) (*Request, error) {
	return NewRequestIn(python.Marshal{}, method, args...)
}

// NewRequestIn returns a call of a method that s encodes.  The server answers in the same format.
func NewRequestIn(s python.Serializer, method string, args ...any) (*Request, error) {
	return encode(s, python.Request{Method: method, Args: args, Kwargs: map[string]any{}})
}

// NewKeywordRequest is like [NewRequest], for a call that has only keyword arguments.
func NewKeywordRequest(method string, kwargs map[string]any) (*Request, error) {
	return encode(python.Marshal{}, python.Request{Method: method, Kwargs: kwargs})
}

func encode(s python.Serializer, call python.Request) (*Request, error) {
	payload, err := s.AppendRequest(nil, call)
	if err != nil {
		return nil, fmt.Errorf("pipeline: arguments of %s: %w", call.Method, err)
	}
	m := wire.Message{Type: wire.MsgInvoke, Serializer: s.ID(), Payload: payload}
	r, err := relay.Read(m, s, time.Time{})
	return &Request{relay: r}, err
}

// ParseRequest returns the request in a message from [core.Forwarded.Message], and takes ownership
// of the message.
//
// The request always asks for a reply.  A stock server would run a oneway call concurrently with
// those that follow it, and so out of order.
func ParseRequest(message []byte) (*Request, error) {
	m, rest, err := wire.ParseMessage(message, len(message))
	if err == nil && (len(rest) > 0 || m.Type != wire.MsgInvoke) {
		err = errors.New("want one request")
	}
	s, ok := python.SerializerByID(m.Serializer)
	if err == nil && !ok {
		err = fmt.Errorf("unknown serializer %d", m.Serializer)
	}
	if err != nil {
		return nil, fmt.Errorf("pipeline: request: %w", err)
	}
	m.Flags &^= wire.FlagOneway
	// These belong to one attempt: the client's deadline, and the call's id on the client's
	// connection.
	m.Annotations = relay.Without(m.Annotations, wire.AnnotationDeadline, wire.AnnotationCallID)
	m.Seq = 0
	r, err := relay.Read(m, s, time.Time{})
	if err != nil {
		return nil, fmt.Errorf("pipeline: request: %w", err)
	}
	return &Request{relay: r}, nil
}

// Method returns the name of the method, or "<batch>" for a batch.
func (r *Request) Method() string { return r.relay.Method() }

// Methods returns the names of all methods that the request calls.  A batch may have several, and an
// attribute read has none.
func (r *Request) Methods() []string { return r.relay.Methods() }

// Bytes returns the approximate size of the request.
func (r *Request) Bytes() int {
	return wire.HeaderBytes + len(r.relay.Annotations) + len(r.relay.Payload) + len(r.argumentBytes())
}

// Annotation returns the data of the request's annotation with that id.
func (r *Request) Annotation(id string) (data []byte, ok bool) { return r.relay.Annotation(id) }

// Annotate returns a copy of message that also has this annotation.  It overrides one with the same
// id.
func Annotate(message []byte, id string, data []byte) ([]byte, error) {
	m, _, err := wire.ParseMessage(message, len(message))
	if err == nil {
		err = wire.CheckAnnotation(id, data)
	}
	if err != nil {
		return nil, fmt.Errorf("pipeline: annotate: %w", err)
	}
	out := make([]byte, wire.HeaderBytes, len(message)+wire.AnnotationHeaderBytes+len(data))
	out = wire.AppendAnnotation(append(out, m.Annotations...), id, data)
	m.AnnotationsLen = uint32(len(out) - wire.HeaderBytes)
	out = append(out, m.Payload...)
	return out, wire.FinishMessage(out, &m.Header)
}

// afterArgument ends a request in marshal: it is the empty dict of keyword arguments.
const afterArgument = "{0"

// appendHead appends the part of the message that precedes r.argumentBytes().  That part defines no
// marshal references, so the reference numbers inside the argument stay valid.
func (r *Request) appendHead(dst []byte, object string) ([]byte, error) {
	start := len(dst)
	dst, _ = wire.BeginMessage(dst, nil) // it fails only for annotations
	dst, err := python.Marshal{}.AppendRequest(dst, python.Request{Object: object, Method: r.Method(), Args: []any{nil}, Kwargs: map[string]any{}})
	if err != nil {
		return nil, err
	}
	dst = dst[:len(dst)-len("N"+afterArgument)]
	header := r.relay.Header
	return dst, wire.FinishMessageParts(dst[start:], len(r.argumentBytes())+len(afterArgument), &header)
}

// Reply is the answer of a server.
type Reply struct {
	Message []byte // the encoded message, for [core.Forwarded.Answer]
	// ServiceTime is how long the server has worked on the request, if it has held the reply back, so
	// that the time of its arrival does not show that.  It is 0 for any other reply.
	ServiceTime time.Duration

	flags      uint16
	serializer uint8
	payload    []byte // a part of Message
}

// ParseReply returns the reply in a message, and takes ownership of the message.
func ParseReply(message []byte) (*Reply, error) {
	m, _, err := wire.ParseMessage(message, len(message))
	if err != nil {
		return nil, fmt.Errorf("pipeline: reply: %w", err)
	}
	return &Reply{Message: message, flags: m.Flags, serializer: m.Serializer, payload: m.Payload}, nil
}

// NewReply returns the reply of a method whose result is a value that marshal has encoded.
func NewReply(value []byte) (*Reply, error) {
	message, err := wire.AppendMessage(nil, wire.Header{Type: wire.MsgResult, Serializer: python.Marshal{}.ID()}, nil, value)
	if err != nil {
		return nil, fmt.Errorf("pipeline: reply: %w", err)
	}
	return ParseReply(message)
}

// Serializer returns the serializer in which the client has encoded the request.
func (r *Request) Serializer() python.Serializer { return r.relay.Format }

// RaisedReply returns a reply to r that raises err, encoded in the request's format.
func (r *Request) RaisedReply(err error) (*Reply, error) {
	payload, failed := r.relay.Format.AppendValue(nil, python.ExceptionOf(err))
	if failed != nil {
		return nil, fmt.Errorf("pipeline: exception: %w", failed)
	}
	message, failed := wire.AppendMessage(nil, wire.Header{Type: wire.MsgResult, Serializer: r.relay.Serializer, Flags: wire.FlagException}, nil, payload)
	if failed != nil {
		return nil, failed
	}
	return ParseReply(message)
}

// IsStream reports whether the method has returned an iterator, whose items stay at the server.
func (r *Reply) IsStream() bool { return r.flags&wire.FlagItemStream != 0 }

// CloseStream returns the request that makes the server forget the iterator of [Reply.IsStream].
func (r *Reply) CloseStream() (*Request, error) {
	m, _, err := wire.ParseMessage(r.Message, len(r.Message))
	if err != nil {
		return nil, err
	}
	id, _ := m.Annotation(wire.AnnotationStream)
	request, err := NewRequest("close_stream", string(id))
	if err != nil {
		return nil, err
	}
	request.object = daemonObject
	return request, nil
}

// daemonObject is the object that every daemon has, with its streams.
const daemonObject = "Pyro.Daemon"

// Value returns what the method has returned.  The error is a *python.Exception if it has raised
// one.
func (r *Reply) Value() (any, error) {
	s, ok := python.SerializerByID(r.serializer)
	if !ok {
		return nil, fmt.Errorf("pipeline: reply: unknown serializer %d", r.serializer)
	}
	v, err := python.InOrder(s).ParseValue(r.payload)
	if err != nil {
		return nil, fmt.Errorf("pipeline: reply: %w", err)
	}
	if r.flags&wire.FlagException == 0 {
		return v, nil
	}
	if e, ok := v.(*python.Exception); ok {
		return nil, e
	}
	return nil, fmt.Errorf("pipeline: reply: exception is %s", python.TypeName(v))
}

// Err returns the error of [Reply.Value] if the method has raised an exception, and else nil.  It
// does not decode a result.
func (r *Reply) Err() error {
	if r.flags&wire.FlagException == 0 {
		return nil
	}
	_, err := r.Value()
	return err
}

// Payload returns the encoded result or exception, which is a part of Message, and the id of its
// serializer.
func (r *Reply) Payload() (data []byte, serializer uint8) { return r.payload, r.serializer }

// PassTo returns a call of method with r's result as its only argument.  r must be the reply to a
// request from [NewRequest].  The result is neither decoded nor copied, so the receiver reads
// exactly what the sender wrote, and a large result takes no extra memory.
func (r *Reply) PassTo(method string) (*Request, error) {
	if err := r.Err(); err != nil {
		return nil, err
	}
	if r.serializer != (python.Marshal{}).ID() || len(r.payload) == 0 {
		return nil, fmt.Errorf("pipeline: argument of %s: %d bytes of serializer %d, want marshal", method, len(r.payload), r.serializer)
	}
	request, err := NewRequest(method, nil)
	if err != nil {
		return nil, err
	}
	request.argument = r
	return request, nil
}

// Same reports whether two replies have the same bytes, annotations aside.
func (r *Reply) Same(other *Reply) bool {
	return r.flags == other.flags && r.serializer == other.serializer && bytes.Equal(r.payload, other.payload)
}
