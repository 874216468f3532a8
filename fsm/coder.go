package fsm

import (
	"bytes"
	"fmt"
	"io"
	"math"

	"github.com/vmihailenco/msgpack/v5"
)

// coder reads or writes fields, so that one list of fields serves both directions.  After the first
// error it does nothing.
type coder interface {
	str(*string)
	strs(*[]string)
	bytes(*[]byte)
	uint(*uint64)
	byte(*uint8)
	int(*int64)
	bool(*bool)
	// fields begins an array of exactly n elements.
	fields(n int)
	// list begins an array of elements of at least minBytes each, and returns its length.  The
	// argument length is the one to write; a decoder ignores it.
	list(length, minBytes int) int
	fail(error)
}

// codeInt writes *n only if it changes.  Encoding a snapshot must not write at all, since readers
// share the values.
func codeInt(c coder, n *int) {
	v := int64(*n)
	c.int(&v)
	if int(v) != *n {
		*n = int(v)
	}
}

// codeList codes a list whose elements take at least minBytes each.
func codeList[T any](c coder, list *[]T, minBytes int, code func(coder, *T)) {
	n := c.list(len(*list), minBytes)
	if n != len(*list) {
		*list = make([]T, n)
	}
	for i := range *list {
		code(c, &(*list)[i])
	}
}

// encoder writes fields as msgpack.
type encoder struct {
	buf bytes.Buffer
	enc *msgpack.Encoder
	err error
}

func newEncoder() *encoder {
	e := &encoder{}
	e.enc = msgpack.NewEncoder(&e.buf)
	return e
}

func (e *encoder) fail(err error) {
	if e.err == nil {
		e.err = err
	}
}

func (e *encoder) check(err error) {
	if err != nil {
		e.fail(err)
	}
}

func (e *encoder) str(s *string) {
	if uint64(len(*s)) > math.MaxUint32 {
		e.fail(fmt.Errorf("string of %d bytes", len(*s)))
		return
	}
	e.check(e.enc.EncodeString(*s))
}

func (e *encoder) bytes(b *[]byte) {
	if uint64(len(*b)) > math.MaxUint32 {
		e.fail(fmt.Errorf("%d bytes", len(*b)))
		return
	}
	e.check(e.enc.EncodeBytesLen(len(*b)))
	e.buf.Write(*b)
}

func (e *encoder) array(n int)         { e.check(e.enc.EncodeArrayLen(n)) }
func (e *encoder) fields(n int)        { e.array(n) }
func (e *encoder) list(n, _ int) int   { e.array(n); return n }
func (e *encoder) uint(n *uint64)      { e.check(e.enc.EncodeUint(*n)) }
func (e *encoder) byte(n *uint8)       { e.check(e.enc.EncodeUint(uint64(*n))) }
func (e *encoder) int(n *int64)        { e.check(e.enc.EncodeInt(*n)) }
func (e *encoder) bool(b *bool)        { e.check(e.enc.EncodeBool(*b)) }
func (e *encoder) strs(list *[]string) { codeList(e, list, 1, coder.str) }

// sizer counts the bytes that an encoder would write.
type sizer struct {
	size int
	err  error
}

func (s *sizer) fail(err error) {
	if s.err == nil {
		s.err = err
	}
}

// head counts the shortest form of a number or a length.  A value below small fits into the type
// byte.  Larger values follow that byte, in 1, 2, 4 or 8 bytes.
func (s *sizer) head(n, small uint64) {
	s.size++
	switch {
	case n < small:
	case n <= math.MaxUint8:
		s.size++
	case n <= math.MaxUint16:
		s.size += 2
	case n <= math.MaxUint32:
		s.size += 4
	default:
		s.size += 8
	}
}

func (s *sizer) int(n *int64) {
	if *n >= 0 {
		s.head(uint64(*n), 128)
	} else {
		s.head(uint64(^*n)<<1, 64) // the sign takes a bit
	}
}

func (s *sizer) fields(n int) {
	if n >= 16 {
		n = max(n, math.MaxUint16) // msgpack has no array header with a one-byte length
	}
	s.head(uint64(n), 16)
}

func (s *sizer) str(v *string)       { s.head(uint64(len(*v)), 32); s.size += len(*v) }
func (s *sizer) bytes(b *[]byte)     { s.head(uint64(len(*b)), 0); s.size += len(*b) }
func (s *sizer) list(n, _ int) int   { s.fields(n); return n }
func (s *sizer) uint(n *uint64)      { s.head(*n, 128) }
func (s *sizer) byte(n *uint8)       { s.head(uint64(*n), 128) }
func (s *sizer) bool(*bool)          { s.size++ }
func (s *sizer) strs(list *[]string) { codeList(s, list, 1, coder.str) }

// decoder reads fields from bytes in memory.  It rejects any length beyond the remaining bytes, and
// nests no deeper than the lists of fields do.  So hostile input can exhaust neither memory nor
// stack.
type decoder struct {
	data []byte
	r    *bytes.Reader // reads data
	dec  *msgpack.Decoder
	err  error
	last string // previous string of a list: most entries have the same tag as their predecessor
}

func newDecoder(data []byte) *decoder {
	d := &decoder{r: bytes.NewReader(nil), dec: msgpack.NewDecoder(nil)}
	d.reset(data)
	return d
}

// reset switches to other data.  An earlier error stays.
func (d *decoder) reset(data []byte) {
	d.data = data
	d.r.Reset(data)
	// The msgpack decoder reads a bytes.Reader without a buffer in between.  str relies on that.
	d.dec.ResetReader(d.r)
}

func (d *decoder) fail(err error) {
	if d.err == nil {
		d.err = err
	}
}

func (d *decoder) corrupt(format string, args ...any) {
	at, what := len(d.data)-d.r.Len(), fmt.Sprintf(format, args...)
	d.fail(fmt.Errorf("at byte %d of %d: %s: %w", at, len(d.data), what, ErrCorrupt))
}

// finish fails if any bytes are left.
func (d *decoder) finish() {
	if d.err == nil && d.r.Len() > 0 {
		d.corrupt("%d bytes left", d.r.Len())
	}
}

// str allocates nothing if *s has that text already.
func (d *decoder) str(s *string) {
	if text := d.raw("string"); string(text) != *s {
		*s = string(text)
	}
}

// bytes does not copy: *b aliases the input.
func (d *decoder) bytes(b *[]byte) { *b = d.raw("bytes") }

// raw returns the next string or bytes.
func (d *decoder) raw(what string) []byte {
	if d.err != nil {
		return nil
	}
	n, err := d.dec.DecodeBytesLen()
	if err != nil {
		d.corrupt("%v", err)
		return nil
	}
	if n < 0 || n > d.r.Len() {
		d.corrupt("%s of %d bytes, %d left", what, n, d.r.Len())
		return nil
	}
	at := len(d.data) - d.r.Len()
	if _, err := d.r.Seek(int64(n), io.SeekCurrent); err != nil {
		d.fail(err)
	}
	return d.data[at : at+n : at+n]
}

func (d *decoder) array(minBytes int) int {
	if d.err != nil {
		return 0
	}
	n, err := d.dec.DecodeArrayLen()
	if err != nil {
		d.corrupt("%v", err)
		return 0
	}
	if n < 0 || n > d.r.Len()/minBytes {
		d.corrupt("list of %d, %d bytes left", n, d.r.Len())
		return 0
	}
	return n
}

// fields treats a wrong number of fields as a newer version, not as corruption, since the checksum
// matched.
func (d *decoder) fields(want int) {
	if n := d.array(1); d.err == nil && n != want {
		d.fail(fmt.Errorf("%d fields, want %d: %w", n, want, ErrUnknownCommand))
	}
}

func (d *decoder) list(_, minBytes int) int { return d.array(minBytes) }

func (d *decoder) strs(list *[]string) {
	if n := d.array(1); n != len(*list) {
		*list = make([]string, n)
	}
	for i := range *list {
		if text := d.raw("string"); string(text) != d.last {
			d.last = string(text)
		}
		(*list)[i] = d.last
	}
}

func (d *decoder) uint(n *uint64) { d.decodeTo(n, d.dec.DecodeUint64) }
func (d *decoder) int(n *int64)   { d.decodeTo(n, d.dec.DecodeInt64) }
func (d *decoder) bool(b *bool)   { d.decodeTo(b, d.dec.DecodeBool) }

func (d *decoder) byte(b *uint8) {
	var n uint64
	d.uint(&n)
	if n > math.MaxUint8 {
		d.fail(fmt.Errorf("number %d, want at most %d: %w", n, math.MaxUint8, ErrUnknownCommand))
		return
	}
	*b = uint8(n)
}

func (d *decoder) decodeTo[T any](to *T, decode func() (T, error)) {
	if d.err != nil {
		return
	}
	v, err := decode()
	if err != nil {
		d.corrupt("%v", err)
		return
	}
	*to = v
}

// codeOptional codes a pointer as a list with one element, or as an empty list if it is nil.
func codeOptional[T any](c coder, p **T, code func(coder, *T)) {
	n := 0
	if *p != nil {
		n = 1
	}
	n = c.list(n, 1)
	if n == 0 {
		return
	}
	if *p == nil {
		*p = new(T)
	}
	code(c, *p)
	if n > 1 {
		c.fail(fmt.Errorf("%d values, want one: %w", n, ErrCorrupt))
	}
}
