package core

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/core/internal/limits"
	"github.com/pyro-cluster/pyro-cluster/core/internal/relay"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Blob is an opaque argument that a server forwards without deserializing it, as a dispatcher does
// (Pyro5 docs, "Passing on serialized data": SerializedBlob).  It must be the only argument of a
// call.  A method receives one through a parameter of type *Blob.  A Blob is immutable, and safe
// for concurrent use.
type Blob struct {
	info  any
	value any // set by NewBlob

	// A received blob holds the request's payload and its serializer.
	serializer python.Serializer
	payload    []byte
}

// NewBlob returns a blob that holds value. info is visible to servers that forward the blob:
// something small that the serializer "marshal" can encode, such as a name.
func NewBlob(info, value any) *Blob { return &Blob{info: info, value: value} }

// MarshalPython implements [python.Marshaler].  It always fails, because a blob cannot be nested in
// another value.
func (Blob) MarshalPython() (any, error) { return nil, errBlobInside }

// Info returns the info that the blob was made with.
func (b *Blob) Info() any { return b.info }

// Value deserializes the blob.
func (b *Blob) Value() (any, error) { return b.read(b.serializer) }

// read deserializes the blob with s, which is nil for a blob from NewBlob.
func (b *Blob) read(s python.Serializer) (any, error) {
	if s == nil {
		return b.value, nil
	}
	v, err := s.ParseValue(b.payload)
	if err != nil {
		return nil, err
	}
	if parts, ok := python.Sequence(v); ok && len(parts) == 4 {
		return parts[2], nil
	}
	if m, ok := python.TextItems(v); ok { // JSON
		if value, ok := m["params"]; ok {
			return value, nil
		}
	}
	return nil, limits.ErrNoRequest
}

// Decode deserializes the blob into the variable that out points to, as [python.Convert] does.
func (b *Blob) Decode(out any) error {
	v, err := b.read(python.InOrderFor(b.serializer, out))
	if err != nil {
		return err
	}
	return python.Convert(out, v)
}

var (
	errBlobNotAlone = errors.New("core: if a Blob is used, it must be the only argument")
	errBlobInside   = errors.New("a Blob is no part of values: it is the only argument of Call, which generated proxies do not use")
)

// blob returns the call's Blob argument, or nil if it has none.  It fails if there are other
// arguments beside the Blob.
func (v *Invocation) blob() (*Blob, error) {
	for _, a := range v.args {
		b, ok := a.(*Blob)
		if !ok {
			continue
		}
		if b == nil || len(v.args) > 1 || len(v.kwargs) > 0 || v.kind != isMethod {
			return nil, &LocalError{Err: errBlobNotAlone}
		}
		return b, nil
	}
	return nil, nil
}

// blobFormat returns the serializer of a call with a blob, and the annotations that it needs.
func (c *clientConn) blobFormat(v *Invocation, b *Blob, o *callMeta) (python.Serializer, *callMeta, error) {
	target, err := python.Marshal{}.AppendValue(nil, python.Tuple{b.info, c.object, v.method})
	if err != nil {
		return nil, nil, &LocalError{Err: fmt.Errorf("core: %s: info of the blob: %w", v.method, err)}
	}
	o = o.with(wire.AnnotationBlob, target)
	if b.serializer == nil {
		return c.serializer, o, nil
	}
	version := wire.ProtocolVersion
	if c.Pyro4 != nil {
		version = wire.Version48
	}
	s, err := c.proxy.opts.serializerFor(version, b.serializer.Name())
	return s, o, err
}

// appendRequest appends the payload of a call with the blob.
func (b *Blob) appendRequest(dst []byte, s python.Serializer, object, method string) ([]byte, error) {
	switch {
	case b.serializer != nil:
		return append(dst, b.payload...), nil
	case s.ID() == (python.JSON{}).ID():
		return s.AppendValue(dst, python.Dict{{Key: "object", Value: object}, {Key: "method", Value: method}, {Key: "params", Value: b.value}, {Key: "kwargs", Value: noKwargs}})
	}
	return s.AppendValue(dst, python.Tuple{object, method, b.value, noKwargs})
}

// blobRequest reads a request that is a blob.
func blobRequest(m wire.Message, s python.Serializer) (python.Request, error) {
	info, object, method, err := relay.BlobTarget(m)
	if err != nil {
		return python.Request{}, err
	}
	b := &Blob{info: info, serializer: s, payload: bytes.Clone(m.Payload)}
	return python.Request{Object: object, Method: method, Args: []any{b}, Kwargs: noKwargs}, nil
}
