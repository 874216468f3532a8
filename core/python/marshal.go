package python

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/big"
	"math/bits"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/limits"
	"github.com/pyro-cluster/pyro-cluster/core/internal/msgpack"
)

// Marshal is Python's marshal (Python/marshal.c) without code objects.  It writes version 2 of the
// format, which has no references and which every Python reads.
//
// Pyro5 writes a class instance only as a whole value or argument.  Marshal also writes instances
// inside lists and dicts, because Pyro5 can read them.
type Marshal struct{ Options }

// Types of values.  All lengths and numbers are little-endian.
const (
	marshalNull          = '0' // ends a dict
	marshalNone          = 'N'
	marshalTrue          = 'T'
	marshalFalse         = 'F'
	marshalEllipsis      = '.'
	marshalInt           = 'i' // 32 bits
	marshalInt64         = 'I'
	marshalLong          = 'l' // int32 count of digits in base 1<<15, with the number's sign
	marshalFloatText     = 'f' // uint8 length, decimal text
	marshalFloat         = 'g'
	marshalComplexText   = 'x'
	marshalComplex       = 'y'
	marshalBytes         = 's'
	marshalInterned      = 't' // UTF-8
	marshalUnicode       = 'u' // UTF-8
	marshalASCII         = 'a'
	marshalASCIIInterned = 'A'
	marshalShort         = 'z' // ASCII, uint8 length
	marshalShortInterned = 'Z'
	marshalTuple         = '('
	marshalSmallTuple    = ')' // uint8 length
	marshalList          = '['
	marshalDict          = '{'
	marshalFrozenDict    = '}' // since Python 3.15
	marshalSet           = '<'
	marshalFrozenSet     = '>'
	marshalRef           = 'r' // uint32 index
	marshalSlice         = ':' // since Python 3.14
	marshalFlagRef       = 0x80
)

const marshalShift = 15 // bits of a digit of marshalLong

// marshalContainers are the types of containers with a length.
var marshalContainers = []byte{aList: marshalList, aTuple: marshalTuple, aSet: marshalSet, aFrozenSet: marshalFrozenSet}

func (Marshal) ID() uint8    { return 2 }
func (Marshal) Name() string { return "marshal" }

func (s Marshal) AppendRequest(dst []byte, r Request) ([]byte, error) {
	return marshalFormat.appendRequest(dst, r, "marshal", s.Options)
}

func (s Marshal) AppendValue(dst []byte, v any) ([]byte, error) {
	return marshalFormat.appendValue(dst, v, "marshal", s.Options)
}

func (s Marshal) ParseRequest(data []byte) (Request, error) {
	v, err := parseMarshal(data, s.Ordered)
	return requestOf("marshal", v, err)
}

func (s Marshal) ParseValue(data []byte) (any, error) { return parseMarshal(data, s.Ordered) }

var marshalFormat = format{
	none: "N", yes: "T", no: "F", ellipsis: ".", lacks: "marshal has no type for", sets: true,
	request: [5]string{"(\x04\x00\x00\x00"},
	parts:   marshalParts{},
}

type marshalParts struct{}

func (marshalParts) time(w *writer, t time.Time) { w.lack(t) }
func (marshalParts) date(w *writer, d Date)      { w.lack(d) }
func (marshalParts) key(w *writer, k any)        { w.value(k) }

func (marshalParts) int(w *writer, n int64) {
	if n == int64(int32(n)) {
		w.buf = appendMarshalHead(w.buf, marshalInt, int(n))
		return
	}
	abs, sign := uint64(n), 1
	if n < 0 {
		abs, sign = -abs, -1
	}
	count := (bits.Len64(abs) + marshalShift - 1) / marshalShift
	w.buf = appendMarshalHead(w.buf, marshalLong, sign*count)
	for ; abs != 0; abs >>= marshalShift {
		w.buf = binary.LittleEndian.AppendUint16(w.buf, uint16(abs&(1<<marshalShift-1)))
	}
}

func (marshalParts) bigInt(w *writer, n *big.Int) {
	// marshal stores the digits of the absolute value, whereas big.Int.Bit would give the two's
	// complement of a negative number.
	abs := new(big.Int).Abs(n)
	count := (abs.BitLen() + marshalShift - 1) / marshalShift
	if count > math.MaxInt32 {
		w.fail(errTooLong)
		return
	}
	w.buf = appendMarshalHead(w.buf, marshalLong, n.Sign()*count)
	for i := range count {
		var digit uint16
		for j := range marshalShift {
			digit |= uint16(abs.Bit(i*marshalShift+j)) << j
		}
		w.buf = binary.LittleEndian.AppendUint16(w.buf, digit)
	}
}

func (marshalParts) float(w *writer, f float64) {
	w.buf = binary.LittleEndian.AppendUint64(append(w.buf, marshalFloat), msgpack.DoubleBits(f))
}

func (marshalParts) complex(w *writer, c complex128) {
	w.buf = appendLittleComplex(append(w.buf, marshalComplex), c)
}

func (marshalParts) text(w *writer, s string) {
	switch {
	case len(s) < 256 && onlyASCII(s):
		w.buf = append(append(w.buf, marshalShort, byte(len(s))), s...)
	case !validText(s):
		w.fail(limits.ErrNotUTF8)
	case len(s) > math.MaxInt32:
		w.fail(errTooLong)
	default:
		w.buf = append(appendMarshalHead(w.buf, marshalUnicode, len(s)), s...)
	}
}

func (marshalParts) bytes(w *writer, b []byte) {
	if len(b) > math.MaxInt32 {
		w.fail(errTooLong)
		return
	}
	w.buf = append(appendMarshalHead(w.buf, marshalBytes, len(b)), b...)
}

func (marshalParts) open(w *writer, c container, n int) {
	if c == aDict {
		w.buf = append(w.buf, marshalDict)
		return
	}
	w.buf = appendMarshalHead(w.buf, marshalContainers[c], n)
}

func (marshalParts) end(w *writer, c container, _, _ int) {
	if c == aDict {
		w.buf = append(w.buf, marshalNull)
	}
}

// appendMarshalHead appends a type byte, and the length or number after it.
func appendMarshalHead(dst []byte, code byte, n int) []byte {
	return binary.LittleEndian.AppendUint32(append(dst, code), uint32(n))
}

// marshalReader is the decoder.  Its allocations are bounded by the input: every member of a
// container takes at least a byte, so all containers together get no more members than the message
// has bytes.
type marshalReader struct {
	data  []byte
	pos   int
	room  int // remaining budget of container members
	refs  []marshalObject
	items dictStack
	// ordered is Options.Ordered.
	ordered bool
	// size is the size of the value so far, with references expanded.  sizeLimit bounds it, because
	// nested references expand exponentially (a billion laughs attack).
	size, sizeLimit int
	deepest         int // greatest nesting depth so far
}

// marshalObject is the target of a reference.
type marshalObject struct {
	value  any
	done   bool // the value has been read completely
	size   int
	height int // nesting depth of the value
}

// marshalSizeLimit bounds the expanded size of a message.  A value counts as one unit, and so does
// each byte of a text or of bytes.
func marshalSizeLimit(length int) int { return 16<<20 + 16*length }

var marshalReaders = sync.Pool{New: func() any { return new(marshalReader) }}

func (r *marshalReader) free() {
	if len(r.data) > limits.PooledBytes {
		return
	}
	clear(r.refs)
	clear(r.items)
	r.data, r.refs, r.items = nil, r.refs[:0], r.items[:0]
	marshalReaders.Put(r)
}

func parseMarshal(data []byte, ordered bool) (any, error) {
	r := marshalReaders.Get().(*marshalReader)
	defer r.free()
	*r = marshalReader{data: data, refs: r.refs, items: r.items, ordered: ordered, room: min(len(data), limits.Values),
		sizeLimit: marshalSizeLimit(len(data))}
	v, err := r.value(0)
	if err == nil && r.pos != len(data) {
		err = limits.ErrTrailing
	}
	if err != nil {
		return nil, fmt.Errorf("core: marshal: offset %d: %w", r.pos, err)
	}
	return v, nil
}

// grow counts a value of n units.
func (r *marshalReader) grow(n int) error {
	r.size += n
	if r.size > r.sizeLimit {
		return fmt.Errorf("references to more than %d values and bytes", r.sizeLimit)
	}
	return nil
}

func (r *marshalReader) next(n int) ([]byte, error) {
	if n > len(r.data)-r.pos {
		return nil, limits.ErrTruncated
	}
	b := r.data[r.pos : r.pos+n]
	r.pos += n
	return b, nil
}

func (r *marshalReader) byte() (byte, error) {
	b, err := r.next(1)
	if err != nil {
		return 0, err
	}
	return b[0], nil
}

func (r *marshalReader) long() (uint32, error) {
	b, err := r.next(4)
	if err != nil {
		return 0, err
	}
	return binary.LittleEndian.Uint32(b), nil
}

// sized reads a uint32 length, and then that many bytes.
func (r *marshalReader) sized() ([]byte, error) {
	n, err := r.long()
	if err != nil {
		return nil, err
	}
	if int64(n) > int64(len(r.data)-r.pos) {
		return nil, limits.ErrTruncated
	}
	return r.next(int(n))
}

// short reads a uint8 length, and then that many bytes.
func (r *marshalReader) short() ([]byte, error) {
	n, err := r.byte()
	if err != nil {
		return nil, err
	}
	return r.next(int(n))
}

// value reads a value inside of depth containers.
func (r *marshalReader) value(depth int) (any, error) {
	code, err := r.byte()
	if err != nil {
		return nil, err
	}
	return r.coded(code, depth)
}

// coded reads what follows a type byte.
func (r *marshalReader) coded(code byte, depth int) (any, error) {
	if err := r.grow(1); err != nil {
		return nil, err
	}
	switch code &^ marshalFlagRef { // these types are never the target of a reference
	case marshalNone:
		return nil, nil
	case marshalTrue:
		return true, nil
	case marshalFalse:
		return false, nil
	case marshalEllipsis:
		return Ellipsis{}, nil
	case marshalRef:
		return r.reference(depth)
	}
	if code&marshalFlagRef == 0 {
		return r.object(code, depth)
	}
	// The reference index is assigned at the type byte, before the object's contents.
	index, size, deepest := len(r.refs), r.size, r.deepest
	r.refs = append(r.refs, marshalObject{})
	r.deepest = depth
	v, err := r.object(code&^marshalFlagRef, depth)
	if err != nil {
		return nil, err
	}
	r.refs[index] = marshalObject{v, true, r.size - size, r.deepest - depth}
	r.deepest = max(r.deepest, deepest)
	return v, nil
}

func (r *marshalReader) reference(depth int) (any, error) {
	i, err := r.long()
	if err != nil {
		return nil, err
	}
	if int64(i) >= int64(len(r.refs)) {
		return nil, fmt.Errorf("reference to object %d of %d", i, len(r.refs))
	}
	o := r.refs[i]
	if !o.done {
		return nil, errors.New("reference to an object that contains it")
	}
	if depth+o.height > limits.Depth {
		return nil, limits.ErrTooDeep
	}
	r.deepest = max(r.deepest, depth+o.height)
	return o.value, r.grow(o.size)
}

func (r *marshalReader) object(code byte, depth int) (any, error) {
	switch code {
	case marshalInt:
		n, err := r.long()
		return int64(int32(n)), err
	case marshalInt64:
		b, err := r.next(8)
		if err != nil {
			return nil, err
		}
		return int64(binary.LittleEndian.Uint64(b)), nil
	case marshalLong:
		return r.bigInt()
	case marshalFloat:
		return r.float()
	case marshalFloatText:
		return r.floatText()
	case marshalComplex:
		re, err := r.float()
		if err != nil {
			return nil, err
		}
		im, err := r.float()
		return complex(re, im), err
	case marshalComplexText:
		re, err := r.floatText()
		if err != nil {
			return nil, err
		}
		im, err := r.floatText()
		return complex(re, im), err
	case marshalBytes:
		b, err := r.sized()
		if err != nil {
			return nil, err
		}
		return append([]byte{}, b...), r.grow(len(b))
	case marshalInterned, marshalUnicode, marshalASCII, marshalASCIIInterned:
		b, err := r.sized()
		return r.text(b, err, code)
	case marshalShort, marshalShortInterned:
		b, err := r.short()
		return r.text(b, err, code)
	}
	return r.container(code, depth)
}

func (r *marshalReader) text(b []byte, err error, code byte) (any, error) {
	if err != nil {
		return nil, err
	}
	s := string(b)
	unicode := code == marshalInterned || code == marshalUnicode
	if (unicode && !validText(s)) || (!unicode && !onlyASCII(s)) {
		return nil, limits.ErrNotUTF8
	}
	return s, r.grow(len(s))
}

func (r *marshalReader) float() (float64, error) {
	b, err := r.next(8)
	if err != nil {
		return 0, err
	}
	return littleDouble(b), nil
}

func (r *marshalReader) floatText() (float64, error) {
	b, err := r.short()
	if err != nil {
		return 0, err
	}
	return parseFloat(b)
}

func (r *marshalReader) bigInt() (any, error) {
	n, err := r.long()
	if err != nil {
		return nil, err
	}
	count := int64(int32(n))
	negative := count < 0
	if negative {
		count = -count
	}
	if 2*count > int64(len(r.data)-r.pos) {
		return nil, limits.ErrTruncated
	}
	digits, err := r.next(2 * int(count))
	if err != nil {
		return nil, err
	}
	v, err := marshalDigits(digits)
	if err != nil {
		return nil, err
	}
	if negative {
		v.Neg(v)
	}
	return intValue(v), r.grow(len(digits))
}

// marshalDigits makes an integer of digits in base 1<<15, the least significant first.
func marshalDigits(digits []byte) (*big.Int, error) {
	if n := len(digits); n > 0 && digits[n-1] == 0 && digits[n-2] == 0 {
		return nil, errors.New("integer with a zero in front")
	}
	b := make([]byte, len(digits)) // big-endian, filled from the end
	end := len(b)
	acc, bits := uint32(0), 0
	for i := 0; i < len(digits); i += 2 {
		d := uint32(binary.LittleEndian.Uint16(digits[i:]))
		if d >= 1<<marshalShift {
			return nil, fmt.Errorf("digit %d of an integer, want less than %d", d, 1<<marshalShift)
		}
		acc |= d << bits
		for bits += marshalShift; bits >= 8; bits -= 8 {
			end--
			b[end] = byte(acc)
			acc >>= 8
		}
	}
	if bits > 0 && acc != 0 {
		end--
		b[end] = byte(acc)
	}
	return new(big.Int).SetBytes(b[end:]), nil
}

func (r *marshalReader) container(code byte, depth int) (any, error) {
	if depth == limits.Depth {
		return nil, limits.ErrTooDeep
	}
	depth++
	r.deepest = max(r.deepest, depth)
	switch code {
	case marshalSmallTuple:
		n, err := r.byte()
		return r.members(aTuple, uint32(n), err, depth)
	case marshalTuple, marshalList, marshalSet, marshalFrozenSet:
		n, err := r.long()
		return r.members(container(bytes.IndexByte(marshalContainers, code)), n, err, depth)
	case marshalDict, marshalFrozenDict:
		return r.dict(depth)
	}
	if code == marshalSlice {
		return nil, errors.New("a slice, which marshal has since Python 3.14 and Go not at all: send its start, stop and step")
	}
	return nil, fmt.Errorf("unknown type %q", code)
}

// members reads the n values of a container, unless reading n itself failed.
func (r *marshalReader) members(c container, n uint32, err error, depth int) (any, error) {
	if err != nil {
		return nil, err
	}
	if int64(n) > int64(len(r.data)-r.pos) {
		return nil, limits.ErrTruncated
	}
	if err := r.reserve(int(n)); err != nil {
		return nil, err
	}
	items := make([]any, n)
	for i := range items {
		if items[i], err = r.value(depth); err != nil {
			return nil, err
		}
	}
	return newContainer(c, items)
}

// reserve takes room for n members.
func (r *marshalReader) reserve(n int) error {
	r.room -= n
	if r.room >= 0 {
		return nil
	}
	if len(r.data) > limits.Values {
		return limits.ErrTooMany
	}
	return limits.ErrTruncated
}

func (r *marshalReader) dict(depth int) (any, error) {
	start := len(r.items)
	for {
		code, err := r.byte()
		if err != nil {
			return nil, err
		}
		if code == marshalNull {
			return r.items.take(start, r.ordered)
		}
		if err := r.reserve(2); err != nil {
			return nil, err
		}
		key, err := r.coded(code, depth)
		if err == nil {
			err = checkHashable(key)
		}
		if err != nil {
			return nil, err
		}
		v, err := r.value(depth)
		if err != nil {
			return nil, err
		}
		r.items.push(key, v)
	}
}
