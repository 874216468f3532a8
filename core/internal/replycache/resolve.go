package replycache

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Outcome asks an object that records its calls whether one ran, and with which result.  A call
// that did not run never will.
type Outcome func(ctx context.Context, call string) (result any, ran bool, err error)

// Resolve is like Ask, but takes the text of a call id.  If the store does not know the outcome,
// Resolve asks noted, which is nil unless the object records its calls.
func (s *Store) Resolve(ctx context.Context, name string, noted Outcome) (Answer, error) {
	id, err := ParseID(name)
	if err != nil {
		return Answer{}, python.ValueError.New("%v", err)
	}
	a := s.Ask(id)
	switch {
	case a.State == NeverRuns || a.State == Running:
		return a, nil
	case !id.Noted || noted == nil:
		if a.State == Suspended {
			a.State = Running
		}
		return a, nil
	case a.State == Answered && !isException(a.Data): // an exception may come from a call that was refused
		return a, nil
	}
	result, ran, err := noted(ctx, name)
	if err != nil || !ran {
		return Answer{State: NeverRuns}, err
	}
	value, err := python.Msgpack{}.AppendValue(nil, result)
	if err != nil {
		return Answer{}, python.SerializeError.New("result of the call cannot be sent: %v", err)
	}
	head := wire.ResultHeader(len(value))
	return Answer{Answered, append(head[:], value...)}, nil
}

// isException checks the flags of a reply, which protocols 502 and 48 have at the same offset.
func isException(reply []byte) bool { return len(reply) > 9 && reply[9]&wire.FlagException != 0 }

// Read parses a cached reply.  A reply in protocol 48 must be signed with key, unless that is nil.
func Read(answer []byte, limit int, key []byte) (wire.Message, error) {
	w := wire.Conn{In: wire.NewBuffer(bytes.NewReader(answer)), Limit: limit}
	if len(answer) >= wire.PrefixBytes && wire.IsVersion48(answer) {
		w.Pyro4 = &wire.Pyro4{Key: key}
	}
	m, err := w.ReadMessage()
	if err == nil && m.Flags&wire.FlagItemStream != 0 {
		err = errors.New("it is a stream, which has ended with its connection")
	}
	return m, err
}

// Parse returns the still encoded result in a cached reply, or its exception. more are the custom
// serializers.
func Parse(m wire.Message, pyro4 bool, more []python.Serializer) (s python.Serializer, value []byte, raised *python.Exception, err error) {
	s, ok := python.SerializerByID(m.Serializer)
	if pyro4 {
		more = python.Pyro4Serializers()
	}
	if i := slices.IndexFunc(more, func(s python.Serializer) bool { return s.ID() == m.Serializer }); i >= 0 {
		s, ok = more[i], true
	}
	switch {
	case !ok:
		return nil, nil, nil, wire.Errorf("invalid serializer in response: %d", m.Serializer)
	case m.Flags&wire.FlagException == 0:
		return s, m.Payload, nil, nil
	}
	v, err := s.ParseValue(m.Payload)
	if err != nil {
		return nil, nil, nil, err
	}
	if raised, ok = v.(*python.Exception); !ok {
		return nil, nil, nil, wire.Errorf("exception is %s", python.TypeName(v))
	}
	_, raised.NotExecuted = m.Annotation(wire.AnnotationNotExecuted)
	return s, nil, raised, nil
}

// Method is the method of Pyro.Daemon through which clients call [Store.Resolve].
const Method = "resolve_call"

// Result returns a as the result of Method.
func (a Answer) Result() []any { return []any{string(a.State), a.Data} }

// ParseResult reads the result of Method.
func ParseResult(result any) (a Answer, err error) {
	parts, _ := python.Sequence(result)
	if len(parts) != 2 {
		return a, wire.Errorf("answer of %s() has %d parts, want 2", Method, len(parts))
	}
	text, _ := parts[0].(string)
	a.State = State(text)
	err = python.Convert(&a.Data, parts[1])
	return a, err
}

// IsElsewhere reports whether the result of Method, in a serializer, says that the server knows
// nothing of the call.
func IsElsewhere(s python.Serializer, result []byte) bool {
	v, _ := s.ParseValue(result) // an unreadable result yields false
	a, _ := ParseResult(v)
	return a.State == Elsewhere
}
