// Package varint encodes and decodes messages made of varints, as in encoding/binary, single bytes,
// and byte strings prefixed with their length.  Messages between nodes, batches of events and the
// logs of replicated objects use it, so the encoding is a wire and storage format and never changes.
package varint

import "encoding/binary"

// AppendUint appends each number as an unsigned varint.
func AppendUint(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

// AppendBytes appends the length of data as an unsigned varint, and then data.
func AppendBytes[T ~[]byte | ~string](b []byte, data T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(data))), data...)
}

// AppendBool appends one byte, 1 for true and 0 for false.
func AppendBool(b []byte, v bool) []byte {
	if v {
		return append(b, 1)
	}
	return append(b, 0)
}

// Reader decodes a message field by field.  Its error is sticky: after the first failure every
// method returns a zero value, so the caller checks once, with [Reader.Err] or [Reader.End].
//
// The slices that it returns alias the message.  Appending to one never overwrites the next field.
type Reader struct {
	b         []byte
	err       error
	malformed error
}

// NewReader returns a Reader of the message b that reports every failure as the error malformed,
// which must not be nil.
func NewReader(b []byte, malformed error) *Reader { return &Reader{b: b, malformed: malformed} }

// Fail marks the message as malformed.  Callers use it when their own validation fails.
func (r *Reader) Fail() { r.b, r.err = nil, r.malformed }

// Err returns the error so far.
func (r *Reader) Err() error { return r.err }

// End is [Reader.Err] after the last field: unread bytes make the message malformed.
func (r *Reader) End() error {
	if r.More() {
		r.Fail()
	}
	return r.err
}

// Len returns the number of unread bytes, which is zero after a failure.
func (r *Reader) Len() int { return len(r.b) }

// More reports whether unread bytes are left.
func (r *Reader) More() bool { return len(r.b) > 0 }

// Byte reads one byte.
func (r *Reader) Byte() byte {
	if len(r.b) == 0 {
		r.Fail()
		return 0
	}
	v := r.b[0]
	r.b = r.b[1:]
	return v
}

// Bool reads one byte, and reports whether it is 1.
func (r *Reader) Bool() bool { return r.Byte() == 1 }

// Uint reads an unsigned varint.
func (r *Reader) Uint() uint64 {
	v, n := binary.Uvarint(r.b)
	if n <= 0 {
		r.Fail()
		return 0
	}
	r.b = r.b[n:]
	return v
}

// Int reads a signed varint, as [binary.AppendVarint] writes it.
func (r *Reader) Int() int64 {
	v, n := binary.Varint(r.b)
	if n <= 0 {
		r.Fail()
		return 0
	}
	r.b = r.b[n:]
	return v
}

// Count reads the number of the items that follow, each of at least one byte.  It fails if fewer
// bytes are left, so the result is safe to allocate by.
func (r *Reader) Count() int {
	n := r.Uint()
	if n > uint64(len(r.b)) {
		r.Fail()
		return 0
	}
	return int(n)
}

// Take reads the next n bytes.
func (r *Reader) Take(n int) []byte {
	if uint(n) > uint(len(r.b)) {
		r.Fail()
		return nil
	}
	b := r.b[:n:n]
	r.b = r.b[n:]
	return b
}

// Bytes reads what [AppendBytes] wrote.
func (r *Reader) Bytes() []byte { return r.Take(r.Count()) }

// BytesMax is [Reader.Bytes] for a field of at most limit bytes.  A longer one is a failure.
func (r *Reader) BytesMax(limit int) []byte {
	n := r.Count()
	if n > limit {
		r.Fail()
		return nil
	}
	return r.Take(n)
}

// Text is [Reader.BytesMax] that returns a copy, as a string.
func (r *Reader) Text(limit int) string { return string(r.BytesMax(limit)) }

// Rest reads all unread bytes.
func (r *Reader) Rest() []byte {
	b := r.b
	r.b = nil
	return b
}
