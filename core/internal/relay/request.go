// Package relay copies requests and replies between two connections, for servers that forward
// calls.  It decodes neither arguments nor results.
package relay

import (
	"encoding/binary"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Request is a received INVOKE whose arguments are still encoded.
type Request struct {
	wire.Message
	Format   python.Serializer // serializer of the payload
	Deadline time.Time         // the client's deadline; zero if it has none
	target   target
	info     any // the blob's info, if the request is a blob
}

// Read parses the target of the request in m.  The result shares memory with m.
func Read(m wire.Message, s python.Serializer, deadline time.Time) (*Request, error) {
	r := &Request{Message: m, Format: s, Deadline: deadline}
	var err error
	if r.isBlob() {
		r.info, r.target.object, r.target.method, err = BlobTarget(m)
	} else {
		r.target, err = findTarget(s, m.Payload)
	}
	return r, err
}

func (r *Request) isBlob() bool { return r.Flags&wire.FlagKeepSerialized != 0 }

// Object returns the id of the object that is called.
func (r *Request) Object() string { return r.target.object }

// Method returns the name of the method, or "<batch>" for a batch.
func (r *Request) Method() string { return r.target.method }

// Methods returns the names of all methods that the request calls.  A batch may have several, and an
// attribute read has none.
func (r *Request) Methods() []string {
	if r.Flags&wire.FlagBatch == 0 { // only the flag marks a batch, whatever its method name
		if r.Method() == "__getattr__" {
			return nil
		}
		return []string{r.Method()}
	}
	request, _ := r.Format.ParseRequest(r.Payload)
	methods := make([]string, max(len(request.Args), 1)) // an unreadable batch yields one empty name
	for i, call := range request.Args {
		if parts, ok := python.Sequence(call); ok && len(parts) > 0 {
			methods[i], _ = parts[0].(string)
		}
	}
	return methods
}

// Rewrite normalizes the request, so that every server reads it as this program did.  Parsers
// disagree about ambiguous requests, such as JSON that names two methods.  A request that looks as
// Pyro writes it stays unchanged, unless it is a batch, whose method names can be anywhere.
func (r *Request) Rewrite() error {
	if r.isBlob() || (!r.target.odd && r.Flags&wire.FlagBatch == 0) {
		return nil
	}
	request, err := python.InOrder(r.Format).ParseRequest(r.Payload)
	if err != nil {
		return err
	}
	if r.Payload, err = r.Format.AppendRequest(nil, request); err != nil {
		return err
	}
	r.target, err = findTarget(r.Format, r.Payload)
	return err
}

// Append appends the request as a message for a server that knows its object by that id.
func (r *Request) Append(dst []byte, object string) ([]byte, error) {
	start := len(dst)
	var room [wire.HeaderBytes]byte
	dst = append(append(dst, room[:]...), r.Annotations...)
	r.renewDeadline(dst[start+wire.HeaderBytes:])
	var err error
	// A blob's target is in an annotation.  Appending a new one overrides it, because the last
	// annotation with an id wins.
	if r.isBlob() {
		dst, err = appendBlobTarget(dst, r.info, object, r.Method())
	}
	h := r.Header
	h.AnnotationsLen = uint32(len(dst) - start - wire.HeaderBytes)
	switch {
	case err != nil:
	case r.isBlob() || object == r.Object():
		dst = append(dst, r.Payload...)
	default:
		dst, err = r.target.appendFor(dst, r.Format, r.Payload, object)
	}
	if err != nil {
		return dst[:start], err
	}
	return dst, wire.FinishMessage(dst[start:], &h)
}

// renewDeadline overwrites the deadline annotation with the client's remaining time.
func (r *Request) renewDeadline(annotations []byte) {
	if r.Deadline.IsZero() {
		return
	}
	for len(annotations) > 0 {
		id, data, rest, err := wire.NextAnnotation(annotations)
		if err != nil {
			return
		}
		if string(id) == wire.AnnotationDeadline && len(data) == 4 {
			binary.BigEndian.PutUint32(data, uint32(max(time.Until(r.Deadline).Milliseconds(), 1)))
		}
		annotations = rest
	}
}

// AppendReply appends the reply m of a server as a message for the client.  A client that is not
// native does not get the annotations that only programs of this project know.
func (r *Request) AppendReply(dst []byte, m wire.Message, native bool) ([]byte, error) {
	start := len(dst)
	var room [wire.HeaderBytes]byte
	dst = append(dst, room[:]...)
	if native {
		dst = append(dst, m.Annotations...)
	} else {
		dst = appendForeign(dst, m.Annotations)
	}
	h := m.Header
	h.Seq, h.AnnotationsLen = r.Seq, uint32(len(dst)-start-wire.HeaderBytes)
	dst = append(dst, m.Payload...)
	return dst, wire.FinishMessage(dst[start:], &h)
}

// Transcode converts a reply's payload to the client's format.  A reply that was rebuilt from an
// object's own records is in msgpack.
func (r *Request) Transcode(m *wire.Message) error {
	if m.Serializer == r.Format.ID() {
		return nil
	}
	value, err := python.InOrder(python.Msgpack{}).ParseValue(m.Payload)
	if err != nil {
		return err
	}
	m.Serializer = r.Format.ID()
	m.Payload, err = r.Format.AppendValue(nil, value)
	return err
}

func appendForeign(dst, annotations []byte) []byte {
	for len(annotations) > 0 {
		id, _, rest, err := wire.NextAnnotation(annotations)
		if err != nil {
			break
		}
		if id := string(id); id != wire.AnnotationNotExecuted && id != wire.AnnotationDeadline {
			dst = append(dst, annotations[:len(annotations)-len(rest)]...)
		}
		annotations = rest
	}
	return dst
}
