// Package fields writes and reads the fields of messages between nodes.  Numbers are varints as in
// encoding/binary, and a string follows its length.
package fields

import (
	"encoding/binary"
	"errors"
)

// MaxString is how many bytes a string may have.
const MaxString = 512

// AppendString appends s, cut to [MaxString] bytes.
func AppendString(b []byte, s string) []byte {
	s = s[:min(len(s), MaxString)]
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// AppendBool appends one byte.
func AppendBool(b []byte, v bool) []byte {
	if v {
		return append(b, 1)
	}
	return append(b, 0)
}

// Reader reads one field after the other.  After the first error all values are zero.
type Reader struct {
	b   []byte
	err error
}

// NewReader returns a reader of the message b.
func NewReader(b []byte) *Reader { return &Reader{b: b} }

var errMalformed = errors.New("malformed message")

// Fail marks the message as malformed.
func (r *Reader) Fail() { r.b, r.err = nil, errMalformed }

// Err returns the error so far.
func (r *Reader) Err() error { return r.err }

// More reports whether bytes are left.
func (r *Reader) More() bool { return len(r.b) > 0 }

// Byte reads one byte.
func (r *Reader) Byte() byte {
	if len(r.b) < 1 {
		r.Fail()
		return 0
	}
	v := r.b[0]
	r.b = r.b[1:]
	return v
}

// Bool reads what [AppendBool] wrote.
func (r *Reader) Bool() bool { return r.Byte() == 1 }

// Uint reads what [binary.AppendUvarint] wrote.
func (r *Reader) Uint() uint64 { return varint(r, binary.Uvarint) }

// Int reads what [binary.AppendVarint] wrote.
func (r *Reader) Int() int64 { return varint(r, binary.Varint) }

func varint[T any](r *Reader, parse func([]byte) (T, int)) (zero T) {
	v, n := parse(r.b)
	if n <= 0 {
		r.Fail()
		return zero
	}
	r.b = r.b[n:]
	return v
}

// Text reads what [AppendString] wrote.
func (r *Reader) Text() string {
	n := r.Uint()
	if n > MaxString || n > uint64(len(r.b)) {
		r.Fail()
		return ""
	}
	s := string(r.b[:n])
	r.b = r.b[n:]
	return s
}

// Rest returns the bytes that are left.  The caller may keep them.
func (r *Reader) Rest() []byte {
	b := r.b
	r.b = nil
	return b
}

// End returns an error if the message was malformed, or bytes are left.
func (r *Reader) End() error {
	if r.More() {
		r.Fail()
	}
	return r.err
}
