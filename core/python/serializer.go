package python

import "slices"

// Request is the payload of an INVOKE message.
type Request struct {
	Object string
	Method string
	Args   []any
	Kwargs map[string]any // nil is sent as None
}

// BytesAppender is a value that is sent as the bytes that it appends to dst.  With msgpack they go
// straight into the message, which saves a large temporary []byte.  AppendBytes is called once.
type BytesAppender interface {
	AppendBytes(dst []byte) []byte
}

// MsgpackMarshaler is a large value that writes itself in MessagePack.  Other serializers ask for
// the value that [Marshaler] returns, which has to mean the same.
type MsgpackMarshaler interface {
	Marshaler
	// WriteMsgpack writes one value.
	WriteMsgpack(w *MsgpackWriter)
}

// Serializer encodes and decodes payloads.  Implementations are stateless and safe for concurrent
// use.  Parsing never retains data, never panics, and allocates in proportion to len(data),
// whatever lengths the message claims.  Nesting deeper than 200 levels, the request included, is an
// error in both directions, and so is a cyclic value.
//
// AppendRequest and AppendValue return dst as it was with an error if the format cannot express a
// value.
type Serializer interface {
	ID() uint8    // the serializer's id on the wire
	Name() string // "serpent", "marshal", "json", "msgpack", "xml"
	AppendRequest(dst []byte, r Request) ([]byte, error)
	ParseRequest(data []byte) (Request, error)
	AppendValue(dst []byte, v any) ([]byte, error)
	ParseValue(data []byte) (any, error)
}

// serializers lists the formats that can be looked up by name or id, with Pyro5's four first.
// [Pickle] is missing, because only protocol 48 has it.
var serializers = [...]Serializer{
	Serpent{},
	Marshal{},
	JSON{},
	Msgpack{},
	XML{},
}

// Serializers returns Pyro5's four serializers.
func Serializers() []Serializer { return slices.Clone(serializers[:4]) }

// SerializerByName returns "serpent", "marshal", "json" or "msgpack", which Pyro5 has, or "xml",
// which only programs of this project know.
func SerializerByName(name string) (Serializer, bool) {
	return find(func(s Serializer) bool { return s.Name() == name })
}

// SerializerByID returns the serializer with that id on the wire (protocol 502).
func SerializerByID(id uint8) (Serializer, bool) {
	return find(func(s Serializer) bool { return s.ID() == id })
}

func find(is func(Serializer) bool) (Serializer, bool) {
	if i := slices.IndexFunc(serializers[:], is); i >= 0 {
		return serializers[i], true
	}
	return nil, false
}
