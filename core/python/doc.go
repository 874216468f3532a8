// Package python represents Python's values and exceptions in Go, and implements Pyro's serializers
// for them.
//
// Most values are Go's own: a str is a string, a list is []any, a dict with text keys is
// map[string]any. The others are types of this package, such as [Tuple], [Set] and [Dict]; value.go
// has the whole table. [Convert] stores a value that was read in a variable of any type.
//
// Exceptions are errors. A class is an error too, so that errors.Is asks for one:
//
//	if errors.Is(err, python.KeyError) { ... }
//	return python.ValueError.New("amount is %d, want more than 0", amount)
//
// A program's own types are sent as instances of Python classes if they are registered with
// [RegisterClass] or [RegisterError], or implement [Marshaler] and [Unmarshaler].
//
// Each format is a [Serializer]: [Serpent], [Marshal], [JSON] and [Msgpack] are Pyro5's, [XML] is
// this project's, and [Pickle] is for Pyro4 programs.  Each has its own file, which encodes single
// values.  The traversal of a value, which all share, is in write.go.
//
// The package does no I/O.  Package core sends these values.
package python
