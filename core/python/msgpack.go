package python

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"math/big"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/bufpool"
	"github.com/pyro-cluster/pyro-cluster/core/internal/limits"
	"github.com/pyro-cluster/pyro-cluster/core/internal/msgpack"
)

// Extension types of Pyro5's MsgpackSerializer.
const (
	msgpackComplex = 0x30 // two doubles, little-endian
	msgpackLong    = 0x31 // text of an integer beyond 64 bits, or of another numbers.Number
	msgpackTime    = 0x32 // seconds since 1970 as a double, little-endian
	msgpackDate    = 0x33 // date.toordinal as a C long, little-endian: 8 bytes, or 4 from Windows
)

// msgpackTimestamp is the extension type of MessagePack itself for times, which other programs
// write (its specification, "Timestamp extension type").
const msgpackTimestamp = -1

// Msgpack is https://github.com/msgpack/msgpack/blob/master/spec.md with Pyro's extension types.
type Msgpack struct{ Options }

func (Msgpack) ID() uint8    { return 4 }
func (Msgpack) Name() string { return "msgpack" }

func (s Msgpack) AppendRequest(dst []byte, r Request) ([]byte, error) {
	return msgpackFormat.appendRequest(dst, r, "msgpack", s.Options)
}

func (s Msgpack) AppendValue(dst []byte, v any) ([]byte, error) {
	return msgpackFormat.appendValue(dst, v, "msgpack", s.Options)
}

func (s Msgpack) ParseRequest(data []byte) (Request, error) {
	var req Request
	r, err := newMsgpackReader(data, s.Ordered)
	if err == nil {
		defer r.free()
		req, err = r.request()
	}
	if err != nil {
		return Request{}, fmt.Errorf("core: msgpack: %w", err)
	}
	return req, nil
}

func (s Msgpack) ParseValue(data []byte) (any, error) {
	var v any
	r, err := newMsgpackReader(data, s.Ordered)
	if err == nil {
		defer r.free()
		v, err = r.value()
	}
	if err != nil {
		return nil, fmt.Errorf("core: msgpack: %w", err)
	}
	return v, nil
}

var msgpackFormat = format{
	none: "\xc0", yes: "\xc3", no: "\xc2", lacks: "msgpack has no type for",
	request: [5]string{"\x94"}, // an array of 4
	parts:   msgpackParts{},
	own:     msgpackOwn,
}

type msgpackParts struct{}

func (msgpackParts) int(w *writer, n int64)     { w.buf = msgpack.AppendInt(w.buf, n) }
func (msgpackParts) float(w *writer, f float64) { w.buf = msgpack.AppendFloat(w.buf, f) }

func (msgpackParts) bigInt(w *writer, n *big.Int) {
	if n.IsUint64() {
		w.buf = msgpack.AppendUint(w.buf, n.Uint64())
		return
	}
	digits, err := appendBigInt(nil, n)
	if err != nil {
		w.fail(err)
	}
	w.buf = append(msgpack.AppendExtHeader(w.buf, msgpackLong, len(digits)), digits...)
}

func (msgpackParts) complex(w *writer, c complex128) {
	w.buf = appendLittleComplex(msgpack.AppendExtHeader(w.buf, msgpackComplex, 16), c)
}

func (msgpackParts) text(w *writer, s string) {
	switch {
	case !limits.IsUTF8String(s):
		w.fail(limits.ErrNotUTF8)
	case uint64(len(s)) > math.MaxUint32:
		w.fail(errTooLong)
	default:
		w.buf = msgpack.AppendText(w.buf, s)
	}
}

func (msgpackParts) bytes(w *writer, b []byte) {
	if uint64(len(b)) > math.MaxUint32 {
		w.fail(errTooLong)
		return
	}
	w.buf = append(msgpack.AppendBinHeader(w.buf, len(b)), b...)
}

// msgpackOwn lets large values encode themselves, which avoids an intermediate copy.
func msgpackOwn(w *writer, v any) bool {
	switch v := v.(type) {
	case BytesAppender:
		w.buf = msgpack.AppendBinHeader(w.buf, math.MaxUint32) // reserves 4 bytes for the length
		start := len(w.buf)
		w.buf = v.AppendBytes(w.buf)
		n := len(w.buf) - start
		if uint64(n) > math.MaxUint32 {
			w.fail(errTooLong)
		}
		binary.BigEndian.PutUint32(w.buf[start-4:], uint32(n))
	case MsgpackMarshaler:
		v.WriteMsgpack(&MsgpackWriter{w})
	default:
		return false
	}
	return true
}

// MsgpackWriter is the output of a [MsgpackMarshaler].
type MsgpackWriter struct{ w *writer }

// Grow makes room for n bytes, so that they are not copied later.
func (m *MsgpackWriter) Grow(n int) { m.w.buf = bufpool.Grown(m.w.buf, n) }

// Text writes a str. Text that is not UTF-8 is an error of the call.
func (m *MsgpackWriter) Text(s string) { msgpackParts{}.text(m.w, s) }

// Uint writes an int.
func (m *MsgpackWriter) Uint(v uint64) { m.w.buf = msgpack.AppendUint(m.w.buf, v) }

// Float writes a float.
func (m *MsgpackWriter) Float(v float64) { m.w.buf = msgpack.AppendFloat(m.w.buf, v) }

// List begins a list, tuple or set of n values, which are written next.
func (m *MsgpackWriter) List(n int) { m.w.buf = msgpack.AppendArrayHeader(m.w.buf, n) }

// Dict begins a dict of n items, whose keys and values are written next, in turn.
func (m *MsgpackWriter) Dict(n int) { m.w.buf = msgpack.AppendMapHeader(m.w.buf, n) }

func (msgpackParts) time(w *writer, t time.Time) {
	seconds, err := epochSeconds(t)
	if err != nil {
		w.fail(err)
	}
	w.buf = binary.LittleEndian.AppendUint64(msgpack.AppendExtHeader(w.buf, msgpackTime, 8), math.Float64bits(seconds))
}

func (msgpackParts) date(w *writer, d Date) {
	if err := checkDate(d); err != nil {
		w.fail(err)
	}
	w.buf = binary.LittleEndian.AppendUint64(msgpack.AppendExtHeader(w.buf, msgpackDate, 8), uint64(dateOrdinal(d)))
}

// key writes the key of a dict.  It rejects arrays, which Python would decode as unhashable lists.
func (msgpackParts) key(w *writer, k any) {
	switch k.(type) {
	case Tuple, FrozenSet:
		w.fail(fmt.Errorf("msgpack cannot express %s as the key of a dict", TypeName(k)))
	default:
		w.value(k)
	}
}

func (msgpackParts) open(w *writer, c container, n int) {
	if c == aDict {
		w.buf = msgpack.AppendMapHeader(w.buf, n)
	} else {
		w.buf = msgpack.AppendArrayHeader(w.buf, n)
	}
}

func (msgpackParts) end(*writer, container, int, int) {}

// msgpackReader decodes a message that msgpack.Check has validated, so it can trust all lengths.
type msgpackReader struct {
	data    []byte // the unread input
	items   dictStack
	ordered bool // see Options

	object, method string // interned from the previous request, which the next one often repeats
}

var msgpackReaders = sync.Pool{New: func() any { return new(msgpackReader) }}

func newMsgpackReader(data []byte, ordered bool) (*msgpackReader, error) {
	check := msgpack.Check{Data: data}
	if err := check.Skip(1, 0); err != nil {
		return nil, fmt.Errorf("offset %d: %w", check.Pos, err)
	}
	if check.Pos != len(data) {
		return nil, fmt.Errorf("offset %d: %w", check.Pos, limits.ErrTrailing)
	}
	r := msgpackReaders.Get().(*msgpackReader)
	r.data, r.ordered = data, ordered
	return r, nil
}

func (r *msgpackReader) free() {
	if cap(r.items) > limits.PooledBytes/64 {
		return
	}
	r.data = nil
	clear(r.items)
	r.items = r.items[:0]
	msgpackReaders.Put(r)
}

// head reads the head of the next value, as [msgpack.ReadHead] does.
func (r *msgpackReader) head() (kind msgpack.Kind, n uint64) {
	kind, n, size := msgpack.ReadHead(r.data)
	r.data = r.data[size:]
	return kind, n
}

// bytes returns the next n bytes.
func (r *msgpackReader) bytes(n uint64) []byte {
	b := r.data[:n]
	r.data = r.data[n:]
	return b
}

func (r *msgpackReader) request() (req Request, err error) {
	if kind, n := r.head(); kind != msgpack.IsArray || n != 4 {
		return req, limits.ErrNoRequest
	}
	if req.Object, err = r.text(&r.object, "object id"); err != nil {
		return req, err
	}
	if req.Method, err = r.text(&r.method, "method"); err != nil {
		return req, err
	}
	args, err := r.value()
	if err == nil {
		req.Args, err = requestArgs(args)
	}
	if err != nil {
		return req, err
	}
	kwargs, err := r.value()
	if err == nil {
		req.Kwargs, err = requestKwargs(kwargs)
	}
	return req, err
}

// text reads a str.  If it equals *last, that string is reused to avoid an allocation.
func (r *msgpackReader) text(last *string, what string) (string, error) {
	kind, n := r.head()
	if kind != msgpack.IsText {
		v, err := r.rest(kind, n)
		if err != nil {
			return "", err
		}
		return requestText(v, what)
	}
	if b := r.bytes(n); string(b) != *last {
		*last = string(b)
	}
	return *last, nil
}

func (r *msgpackReader) value() (any, error) { return r.rest(r.head()) }

// rest reads what comes after the head of a value.
func (r *msgpackReader) rest(kind msgpack.Kind, n uint64) (any, error) {
	switch kind {
	case msgpack.IsNil:
		return nil, nil
	case msgpack.IsBool:
		return n != 0, nil
	case msgpack.IsInt, msgpack.IsUint:
		if kind == msgpack.IsUint {
			return uintValue(n), nil
		}
		return int64(n), nil
	case msgpack.IsFloat:
		return math.Float64frombits(n), nil
	case msgpack.IsText:
		return string(r.bytes(n)), nil
	case msgpack.IsBin:
		return append([]byte{}, r.bytes(n)...), nil
	case msgpack.IsArray:
		return r.list(n)
	case msgpack.IsMap:
		return r.dict(n)
	}
	b := r.bytes(n)
	return msgpackExtension(int8(b[0]), b[1:])
}

func (r *msgpackReader) list(n uint64) (any, error) {
	if n == 0 {
		return emptyList, nil
	}
	items := make([]any, n)
	for i := range items {
		var err error
		if items[i], err = r.value(); err != nil {
			return nil, err
		}
	}
	return items, nil
}

func (r *msgpackReader) dict(n uint64) (any, error) {
	start := len(r.items)
	for range n {
		if err := r.item(); err != nil {
			return nil, err
		}
	}
	return r.items.take(start, r.ordered)
}

func (r *msgpackReader) item() error {
	kind, n := r.head()
	if kind == msgpack.IsText {
		name := string(r.bytes(n))
		v, err := r.value()
		r.items.pushNamed(name, v)
		return err
	}
	key, err := r.rest(kind, n)
	if err == nil {
		err = checkHashable(key)
	}
	if err != nil {
		return err
	}
	v, err := r.value()
	r.items.push(key, v)
	return err
}

func msgpackExtension(extension int8, b []byte) (any, error) {
	switch {
	case extension == msgpackComplex && len(b) == 16:
		return complex(littleDouble(b), littleDouble(b[8:])), nil
	case extension == msgpackLong:
		return parseNumber(b)
	case extension == msgpackTimestamp:
		return parseTimestamp(b)
	case extension == msgpackTime && len(b) == 8:
		return epochTime(littleDouble(b))
	case extension == msgpackDate && len(b) == 8:
		return dateOfOrdinal(int64(binary.LittleEndian.Uint64(b)))
	case extension == msgpackDate && len(b) == 4:
		return dateOfOrdinal(int64(int32(binary.LittleEndian.Uint32(b))))
	}
	return nil, fmt.Errorf("extension type %d with %d bytes is unknown", extension, len(b))
}

// parseNumber reads the text in extension msgpackLong.  That is usually an integer, but Pyro5
// writes every numbers.Number that msgpack does not know in this way: numpy.float32(0.5) as "0.5",
// and a Fraction as "1/3".  Pyro5's own reader raises ValueError for those.
func parseNumber(b []byte) (any, error) {
	n, err := parseInt(b)
	if err == nil || len(b) > maxIntDigits {
		return n, err
	}
	if above, below, ok := bytes.Cut(b, []byte("/")); ok {
		n, err1 := parseInt(above)
		d, err2 := parseInt(below)
		return classRead(ClassDict{Class: fractionClass, Attrs: map[string]any{"_numerator": n, "_denominator": d}}), cmp.Or(err1, err2)
	}
	if f, ferr := parseFloat(b); ferr == nil {
		return f, nil
	}
	return nil, err
}

// parseTimestamp reads the three forms of a timestamp: 4 bytes of seconds; 30 bits of nanoseconds
// and 34 of seconds; 4 bytes of nanoseconds and 8 of seconds, which alone may be negative.
func parseTimestamp(b []byte) (any, error) {
	var seconds int64
	var nanos uint32
	switch len(b) {
	case 4:
		seconds = int64(binary.BigEndian.Uint32(b))
	case 8:
		both := binary.BigEndian.Uint64(b)
		seconds, nanos = int64(both&(1<<34-1)), uint32(both>>34)
	case 12:
		seconds, nanos = int64(binary.BigEndian.Uint64(b[4:])), binary.BigEndian.Uint32(b)
	default:
		return nil, fmt.Errorf("timestamp of %d bytes, want 4, 8 or 12", len(b))
	}
	if nanos >= 1e9 || seconds < firstSecond || seconds >= endSecond {
		return nil, fmt.Errorf("timestamp of %d s and %d ns is not in the years 1 to 9999", seconds, nanos)
	}
	return time.Unix(seconds, int64(nanos)), nil
}

func littleDouble(b []byte) float64 { return math.Float64frombits(binary.LittleEndian.Uint64(b)) }

func appendLittleComplex(dst []byte, c complex128) []byte {
	dst = binary.LittleEndian.AppendUint64(dst, msgpack.DoubleBits(real(c)))
	return binary.LittleEndian.AppendUint64(dst, msgpack.DoubleBits(imag(c)))
}
