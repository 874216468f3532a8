package msgpack

// Written is the output of an expose.Encoder.
type Written struct {
	B      []byte // encoded values, possibly after a header
	N      int    // number of encoded values
	Large  []byte // one large value that is not copied; it belongs in B at offset Cut
	Cut    int
	Failed error // the first error
}

// Unread is the remaining input of an expose.Decoder.
type Unread struct {
	B         []byte // encoded values, whose structure was checked
	Decoded   any    // the decoded value, which replaces B if IsDecoded
	IsDecoded bool
	Ordered   bool // decoded values have their dicts in order
	Left, Pos int  // how many values are left, and which one is next, from 0

	// Memory is the buffer that B is part of; nil if it must not be given away.  A reader of a
	// large value may take it in place of a copy, and then sets it to nil.
	Memory []byte

	Name   string                // name of the method whose result this is
	Fault  func(err error) error // wraps an error of decoding into the call's error
	Failed error                 // the first error
}
