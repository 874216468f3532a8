package python

import "time"

// Values that cross the wire.  Every serializer reads into, and writes from, these Go types; what a
// format cannot express is listed in the table of docs/reference/values.md (Pyro5 docs, "Serialization").
//
//	Python            Go when read                Go when written
//	None              nil                         nil, nil pointers, nil maps and slices of bytes
//	bool              bool                        bool kinds
//	int               int64, *big.Int beyond it   int and uint kinds, big.Int, *big.Int
//	float             float64                     float kinds
//	complex           complex128                  complex kinds
//	str               string                      string kinds
//	bytes, bytearray  []byte                      slices and arrays of bytes
//	list              []any                       other slices and arrays
//	tuple             Tuple                       Tuple
//	set               Set                         Set
//	frozenset         FrozenSet                   FrozenSet
//	dict              map[string]any if all keys  maps in the order of their keys, structs (exported
//	                  are str, else Dict;         fields under snake_case names or their `pyro` tag), Dict in its order
//	                  a Dict on request
//	...               Ellipsis                    Ellipsis
//	date              Date (msgpack only)         Date
//	datetime          time.Time (msgpack only)    time.Time
//	Pyro5 URI         URI                         URI
//	Pyro5 Proxy       ProxyState                  *Proxy, ProxyState
//	exception         *Exception                  error ([RegisterError])
//	registered class  its Go type                 its Go type ([RegisterClass])
//	other class       ClassDict                   ClassDict
//
// An encoding.TextMarshaler is written as text, and a time.Duration as seconds.  Functions, channels
// and structs without exported fields are errors.
//
// Go decodes objects at any depth.  Stock Pyro5 decodes an object inside another object only with
// msgpack, and with marshal it cannot write an object inside a list or a dict.
//
// Sets and tuples become lists in json and msgpack; serpent turns bytes into a dict of base64 text,
// which [Convert] undoes when a []byte is asked for.
//
// An error is written the same way whether a method returns it as its error or as a value.  If it is
// or wraps an *[Exception], that is sent.  Otherwise its text is sent as the [ExceptionClass] that
// it wraps, as a builtins.TimeoutError for context.DeadlineExceeded, or else as a
// builtins.RuntimeError.

// Marshaler is implemented by types that supply another value to be sent in their place.
type Marshaler interface {
	// MarshalPython returns the value to send: one that serializers take.
	MarshalPython() (any, error)
}

// Unmarshaler is a pointer type that decodes itself.  [Convert] allocates the value and calls its
// method.
type Unmarshaler interface {
	// UnmarshalPython sets the receiver, which is new, from a value that came from the wire and is
	// not None.
	UnmarshalPython(value any) error
}

// Tuple is a Python tuple.
type Tuple []any

// Set is a Python set.  Its members are in the order of the message, duplicates included.
type Set []any

// FrozenSet is a Python frozenset.  As in a [Set], its members are in the order of the message.
type FrozenSet []any

// Pair is one item of a [Dict].
type Pair struct {
	Key, Value any
}

// Dict is a Python dict whose keys are not all strings, or whose order matters: a parameter, a
// result or a field of this type has the items in their order, and so have the dicts inside of it.
// [Ordered] does the same for any value.  A later item wins over an earlier one with the same key.
type Dict []Pair

// ClassDict is an instance of a class that core does not know: Pyro sends it as a dict with the key
// "__class__".  Attrs holds the other keys.  It is written again as it was read.
type ClassDict struct {
	Class string
	Attrs map[string]any
}

// Date is a Python date: a day without a time.
type Date struct {
	Year  int
	Month time.Month
	Day   int
}

// ProxyState is a proxy that came as a value: the URI and what the sender's proxy knew.  Use
// [core.NewProxy] with its URI to call it.
type ProxyState struct {
	URI        URI
	Oneway     []string
	Methods    []string
	Attrs      []string
	Handshake  any
	Serializer string // empty: the sender's default
}

// Ellipsis is Python's "...", which serpent and marshal can express.
type Ellipsis struct{}

// Kwargs are keyword arguments: given as the last argument of [core.Proxy.Call], they are sent as
// such, and a method whose last parameter has this type takes them.
type Kwargs map[string]any
