// Package msgpack is the project's codec for MessagePack
// (https://github.com/msgpack/msgpack/blob/master/spec.md).  It reads and writes single values
// without boxing them, and validates messages before they are decoded.  Package python maps the
// values to Python's types.
//
// Integers are read only as int64 or uint64, and callers check the range before they narrow one.
// Python has a single integer type, so a sender cannot know that a value is too large for the
// receiver.  A decoder that writes straight into the target may truncate silently:
// vmihailenco/msgpack v5.4.1 reads 300 into an int8 as 44, and -1 into a uint64 as 1<<64-1.
package msgpack

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/bits"

	"github.com/pyro-cluster/pyro-cluster/core/internal/limits"
)

// Values of one byte.
const (
	Nil   = 0xc0
	False = 0xc2
	True  = 0xc3
)

// Kind is the type of a value.
type Kind uint8

const (
	IsUnknown Kind = iota // no value begins with such a byte
	IsNil
	IsBool
	IsInt
	IsUint // an integer beyond int64
	IsFloat
	IsText
	IsBin
	IsArray
	IsMap
	IsExt
)

// widths gives, for each first byte from 0xc0 to 0xdf, the kind of the value and the width of the
// number or length that follows.
var widths = [32]struct {
	kind  Kind
	width uint8
}{
	{IsNil, 0}, {IsUnknown, 0}, {IsBool, 0}, {IsBool, 0},
	{IsBin, 1}, {IsBin, 2}, {IsBin, 4}, {IsExt, 1}, {IsExt, 2}, {IsExt, 4},
	{IsFloat, 4}, {IsFloat, 8},
	{IsInt, 1}, {IsInt, 2}, {IsInt, 4}, {IsInt, 8}, // unsigned integers
	{IsInt, 1}, {IsInt, 2}, {IsInt, 4}, {IsInt, 8},
	{IsExt, 0}, {IsExt, 0}, {IsExt, 0}, {IsExt, 0}, {IsExt, 0}, // extensions of 1, 2, 4, 8 and 16 bytes
	{IsText, 1}, {IsText, 2}, {IsText, 4},
	{IsArray, 2}, {IsArray, 4}, {IsMap, 2}, {IsMap, 4},
}

// ReadHead reads the head of the value at the start of b. The head has size bytes, or 0 if b ends
// before that. n is
//
//   - 1 for true
//   - the value of an integer, in two's complement if it is negative
//   - the bits of a float64 for a float
//   - the number of bytes that follow for text, bytes and an extension, whose type is the first one
//   - the number of values in an array, and of pairs in a map
func ReadHead(b []byte) (kind Kind, n uint64, size int) {
	if len(b) == 0 {
		return IsUnknown, 0, 0
	}
	c := b[0]
	switch {
	case c < 0x80:
		return IsInt, uint64(c), 1
	case c < 0x90:
		return IsMap, uint64(c & 0x0f), 1
	case c < 0xa0:
		return IsArray, uint64(c & 0x0f), 1
	case c < 0xc0:
		return IsText, uint64(c & 0x1f), 1
	case c >= 0xe0:
		return IsInt, uint64(int8(c)), 1
	}
	kind, width := widths[c&0x1f].kind, int(widths[c&0x1f].width)
	if len(b) <= width {
		return kind, 0, 0
	}
	switch width {
	case 1:
		n = uint64(b[1])
	case 2:
		n = uint64(binary.BigEndian.Uint16(b[1:]))
	case 4:
		n = uint64(binary.BigEndian.Uint32(b[1:]))
	case 8:
		n = binary.BigEndian.Uint64(b[1:])
	}
	switch kind {
	case IsBool:
		n = uint64(c & 1)
	case IsInt:
		if c >= 0xd0 {
			unused := 64 - 8*width
			n = uint64(int64(n<<unused) >> unused)
		} else if int64(n) < 0 {
			kind = IsUint
		}
	case IsFloat:
		if width == 4 {
			n = math.Float64bits(float64(math.Float32frombits(uint32(n))))
		}
	case IsExt:
		if width == 0 {
			n = 1 << (c - 0xd4)
		}
		n++ // the extension's type byte
	}
	return kind, n, 1 + width
}

// ScanInt returns the integer at the start of b and how many bytes it has, which is 0 if there is
// none that fits into an int64.
func ScanInt(b []byte) (v int64, size int) {
	kind, n, size := ReadHead(b)
	if kind != IsInt {
		return 0, 0
	}
	return int64(n), size
}

// ScanBool returns the bool at the start of b and how many bytes it has; 0 if there is none.
func ScanBool(b []byte) (v bool, size int) {
	if len(b) == 0 || (b[0] != False && b[0] != True) {
		return false, 0
	}
	return b[0] == True, 1
}

// ScanFloat returns the float at the start of b and how many bytes it has; 0 if there is none.
func ScanFloat(b []byte) (v float64, size int) {
	kind, n, size := ReadHead(b)
	if kind != IsFloat {
		return 0, 0
	}
	return math.Float64frombits(n), size
}

// ScanText returns the text at the start of b, as a subslice of b, and its encoded size; 0 if there
// is none.
func ScanText(b []byte) (text []byte, size int) {
	if start, end := shortText(b); end > 0 {
		return b[start:end], end
	}
	return scanBytes(b, IsText)
}

// shortText is the fast path for texts of less than 256 bytes.  It returns the bounds of the text
// at the start of b; end is 0 if there is no such text.
func shortText(b []byte) (start, end int) {
	switch {
	case len(b) < 2:
	case b[0]&0xe0 == 0xa0:
		start, end = 1, 1+int(b[0]&0x1f)
	case b[0] == 0xd9:
		start, end = 2, 2+int(b[1])
	}
	if end > len(b) {
		return 0, 0
	}
	return start, end
}

// ScanBin is ScanText for bytes.
func ScanBin(b []byte) (part []byte, size int) { return scanBytes(b, IsBin) }

func scanBytes(b []byte, want Kind) (part []byte, size int) {
	kind, n, size := ReadHead(b)
	if kind != want || size == 0 || n > uint64(len(b)-size) {
		return nil, 0
	}
	return b[size : size+int(n)], size + int(n)
}

// ScanArray returns the length of the array at the start of b, and the size of its header; 0 if
// there is none.
func ScanArray(b []byte) (count, size int) {
	if len(b) > 0 && b[0]&0xf0 == 0x90 {
		return int(b[0] & 0x0f), 1
	}
	return scanCount(b, IsArray)
}

// ScanMap is ScanArray for the pairs of a map.
func ScanMap(b []byte) (count, size int) { return scanCount(b, IsMap) }

func scanCount(b []byte, want Kind) (count, size int) {
	kind, n, size := ReadHead(b)
	if kind != want {
		return 0, 0
	}
	return int(min(n, math.MaxInt32)), size
}

// AppendInt appends an integer in its shortest form.
func AppendInt(b []byte, v int64) []byte {
	switch {
	case v >= 0:
		return AppendUint(b, uint64(v))
	case v >= -32:
		return append(b, byte(v))
	case v >= math.MinInt8:
		return append(b, 0xd0, byte(v))
	case v >= math.MinInt16:
		return append(b, 0xd1, byte(v>>8), byte(v))
	case v >= math.MinInt32:
		return binary.BigEndian.AppendUint32(append(b, 0xd2), uint32(v))
	}
	return binary.BigEndian.AppendUint64(append(b, 0xd3), uint64(v))
}

// AppendUint appends an integer in its shortest form.
func AppendUint(b []byte, v uint64) []byte {
	switch {
	case v < 0x80:
		return append(b, byte(v))
	case v <= math.MaxUint8:
		return append(b, 0xcc, byte(v))
	case v <= math.MaxUint16:
		return append(b, 0xcd, byte(v>>8), byte(v))
	case v <= math.MaxUint32:
		return binary.BigEndian.AppendUint32(append(b, 0xce), uint32(v))
	}
	return binary.BigEndian.AppendUint64(append(b, 0xcf), v)
}

// AppendBool appends true or false.
func AppendBool(b []byte, v bool) []byte {
	if v {
		return append(b, True)
	}
	return append(b, False)
}

// AppendFloat appends a float of 64 bits.
func AppendFloat(b []byte, v float64) []byte {
	return binary.BigEndian.AppendUint64(append(b, 0xcb), DoubleBits(v))
}

// AppendText appends a text, which has to be UTF-8 and shorter than 4 GiB.
func AppendText(b []byte, s string) []byte {
	switch n := len(s); {
	case n < 32:
		b = append(b, 0xa0|byte(n))
	case n <= math.MaxUint8:
		b = append(b, 0xd9, byte(n))
	case n <= math.MaxUint16:
		b = append(b, 0xda, byte(n>>8), byte(n))
	default:
		b = binary.BigEndian.AppendUint32(append(b, 0xdb), uint32(n))
	}
	return append(b, s...)
}

// AppendBinHeader appends the header for n bytes.
func AppendBinHeader(b []byte, n int) []byte {
	switch {
	case n <= math.MaxUint8:
		return append(b, 0xc4, byte(n))
	case n <= math.MaxUint16:
		return append(b, 0xc5, byte(n>>8), byte(n))
	}
	return binary.BigEndian.AppendUint32(append(b, 0xc6), uint32(n))
}

// AppendArrayHeader appends the header of an array of n values.
func AppendArrayHeader(b []byte, n int) []byte {
	switch {
	case n < 16:
		return append(b, 0x90|byte(n))
	case n <= math.MaxUint16:
		return append(b, 0xdc, byte(n>>8), byte(n))
	}
	return binary.BigEndian.AppendUint32(append(b, 0xdd), uint32(n))
}

// AppendMapHeader appends the header of a map of n pairs.
func AppendMapHeader(b []byte, n int) []byte {
	switch {
	case n < 16:
		return append(b, 0x80|byte(n))
	case n <= math.MaxUint16:
		return append(b, 0xde, byte(n>>8), byte(n))
	}
	return binary.BigEndian.AppendUint32(append(b, 0xdf), uint32(n))
}

// AppendExtHeader appends the header of an extension of n bytes.
func AppendExtHeader(b []byte, extension int8, n int) []byte {
	switch {
	case n == 1, n == 2, n == 4, n == 8, n == 16:
		b = append(b, 0xd4+byte(bits.TrailingZeros(uint(n))))
	case n <= math.MaxUint8:
		b = append(b, 0xc7, byte(n))
	case n <= math.MaxUint16:
		b = append(b, 0xc8, byte(n>>8), byte(n))
	default:
		b = binary.BigEndian.AppendUint32(append(b, 0xc9), uint32(n))
	}
	return append(b, byte(extension))
}

// DoubleBits is math.Float64bits with Python's NaN, which differs from Go's.
func DoubleBits(f float64) uint64 {
	if math.IsNaN(f) {
		return 0x7ff8 << 48
	}
	return math.Float64bits(f)
}

// Check validates the structure of a message without decoding it.
type Check struct {
	Data []byte
	Pos  int
	// AnyText skips the check that texts are UTF-8.
	AnyText bool

	count int // values seen so far
}

// Skip validates and skips n values that are nested in depth containers.
func (c *Check) Skip(n uint64, depth int) error {
	// A value takes at least a byte, so an impossible count is rejected before the walk.
	if n > uint64(len(c.Data)-c.Pos) {
		return limits.ErrTruncated
	}
	if n > uint64(limits.Values-c.count) {
		return limits.ErrTooMany
	}
	c.count += int(n)
	for range n {
		if _, end := shortText(c.Data[c.Pos:]); end > 0 && c.AnyText {
			c.Pos += end
		} else if err := c.value(depth); err != nil {
			return err
		}
	}
	return nil
}

func (c *Check) value(depth int) error {
	if c.Pos == len(c.Data) {
		return limits.ErrTruncated
	}
	kind, n, size := ReadHead(c.Data[c.Pos:])
	switch {
	case kind == IsUnknown:
		c.Pos++
		return fmt.Errorf("unknown code %#x", c.Data[c.Pos-1])
	case size == 0:
		c.Pos++
		return limits.ErrTruncated
	}
	c.Pos += size
	switch kind {
	case IsText, IsBin, IsExt:
		return c.bytes(n, kind == IsText && !c.AnyText)
	case IsArray:
		return c.container(n, depth)
	case IsMap:
		return c.container(2*n, depth)
	}
	return nil
}

func (c *Check) bytes(n uint64, isUTF8 bool) error {
	if n > uint64(len(c.Data)-c.Pos) {
		return limits.ErrTruncated
	}
	start := c.Pos
	c.Pos += int(n)
	if isUTF8 && !limits.IsUTF8(c.Data[start:c.Pos]) {
		return limits.ErrNotUTF8
	}
	return nil
}

func (c *Check) container(n uint64, depth int) error {
	if depth == limits.Depth {
		return limits.ErrTooDeep
	}
	return c.Skip(n, depth+1)
}
