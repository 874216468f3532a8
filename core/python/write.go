package python

import (
	"fmt"
	"math/big"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/limits"
)

// This file has the traversal that encodes a value, which all formats share.  The [writer] knows
// the types, the nesting depth, the order of dicts, and how objects become dicts.  A [format]
// encodes the single parts.

// format describes a format to the writer.
type format struct {
	header, footer string // of a message

	none, yes, no string
	ellipsis      string // empty if there is none
	lacks         string // the error for a type that there is none for, up to its name

	comma, colon string // between two items, and between the key and the value of a dict
	sets         bool   // there are sets; otherwise they are lists

	request     [5]string // what is before, between and after the four parts of a request
	args, batch container // what the arguments of a request are in, and the calls of a batch

	parts

	// own writes a value that knows the format by itself; false if v is none. It may be nil.
	own func(w *writer, v any) bool
	// object writes the dict that stands for an object. If it is nil, that is written as any other.
	object func(*writer, Dict)
}

// parts write single values, and what is around the items of a container. Errors go to
// [writer.fail].
type parts interface {
	int(w *writer, n int64)
	bigInt(w *writer, n *big.Int) // beyond int64
	float(w *writer, f float64)
	complex(w *writer, c complex128)
	text(w *writer, s string)
	bytes(w *writer, b []byte)
	time(w *writer, t time.Time)
	date(w *writer, d Date)

	// key writes the key of a dict or the member of a set, which Python can have there.
	key(w *writer, k any)

	// open begins a container of n items. end ends it; it began at start in the buffer.
	open(w *writer, c container, n int)
	end(w *writer, c container, n, start int)
}

// container is a type of values that hold others.
type container uint8

const (
	aList container = iota
	aTuple
	aSet
	aFrozenSet
	aDict
)

var containerNames = [...]string{"list", "tuple", "set", "frozenset", "dict"}

// writer walks over a value and appends it to buf.
type writer struct {
	buf    []byte
	err    error // the first one, which ends the walk
	depth  int   // how many containers are around the value
	hashed int   // how many keys and members of sets are around it, for formats that care
	format *format
	parts  parts
	Options
}

// Formats are called through an interface, so a writer cannot be on the stack.
var writers = sync.Pool{New: func() any { return new(writer) }}

func newWriter(dst []byte, f *format, o Options) *writer {
	w := writers.Get().(*writer)
	w.buf, w.format, w.parts, w.Options = append(dst, f.header...), f, f.parts, o
	return w
}

// message returns dst with the message appended, or dst unchanged and the error.  It returns w to
// the pool.
func (w *writer) message(dst []byte, name string) ([]byte, error) {
	err := w.err
	if err == nil {
		dst = append(w.buf, w.format.footer...)
	} else {
		err = fmt.Errorf("core: %s: %w", name, err)
	}
	*w = writer{} // which holds on to nothing
	writers.Put(w)
	return dst, err
}

// appendValue is the method AppendValue of the serializer with that name.
func (f *format) appendValue(dst []byte, v any, name string, o Options) ([]byte, error) {
	w := newWriter(dst, f, o)
	w.value(v)
	return w.message(dst, name)
}

// appendRequest is the method AppendRequest of the serializer with that name.
func (f *format) appendRequest(dst []byte, r Request, name string, o Options) ([]byte, error) {
	w := newWriter(dst, f, o)
	w.request(r)
	return w.message(dst, name)
}

func (w *writer) raw(s string) {
	if len(s) == 1 { // as most marks, for which a copy is dear
		w.buf = append(w.buf, s[0])
	} else if s != "" {
		w.buf = append(w.buf, s...)
	}
}

// fail ends the walk with err, if it has not ended before.
func (w *writer) fail(err error) {
	if w.err == nil {
		w.err = err
	}
}

// lack fails because the format has no type for v.
func (w *writer) lack(v any) { w.fail(fmt.Errorf("%s %s", w.format.lacks, TypeName(v))) }

func (w *writer) request(r Request) {
	f, args := w.format, w.format.args
	if r.Method == "<batch>" {
		args = f.batch
	}
	w.depth = 1
	w.raw(f.request[0])
	w.parts.text(w, r.Object)
	w.raw(f.request[1])
	w.parts.text(w, r.Method)
	w.raw(f.request[2])
	w.items(args, r.Args)
	w.raw(f.request[3])
	w.textDict(r.Kwargs)
	w.raw(f.request[4])
}

// value writes any value, unless the walk has ended.
func (w *writer) value(v any) {
	if w.err != nil {
		return
	}
	f := w.format
	switch v := v.(type) {
	case nil:
		w.raw(f.none)
	case bool:
		if v {
			w.raw(f.yes)
		} else {
			w.raw(f.no)
		}
	case int:
		w.parts.int(w, int64(v))
	case int64:
		w.parts.int(w, v)
	case *big.Int:
		w.bigInt(v)
	case float64:
		w.parts.float(w, v)
	case complex128:
		w.parts.complex(w, v)
	case string:
		w.parts.text(w, v)
	case []byte:
		if v == nil {
			w.raw(f.none)
		} else {
			w.parts.bytes(w, v)
		}
	case time.Time:
		w.parts.time(w, v)
	case Date:
		w.parts.date(w, v)
	case Ellipsis:
		if f.ellipsis == "" {
			w.lack(v)
		}
		w.raw(f.ellipsis)
	case []any:
		w.items(aList, v)
	case Tuple:
		w.items(aTuple, v)
	case Set:
		w.items(aSet, v)
	case FrozenSet:
		w.items(aFrozenSet, v)
	case map[string]any:
		w.textDict(v)
	case Dict:
		w.dict(v)
	default:
		w.other(v)
	}
}

func (w *writer) bigInt(n *big.Int) {
	switch {
	case n == nil:
		w.raw(w.format.none)
	case n.IsInt64():
		w.parts.int(w, n.Int64())
	default:
		w.parts.bigInt(w, n)
	}
}

// other writes a value of any other Go type, after reducing it.
func (w *writer) other(v any) {
	if w.format.own != nil && w.format.own(w, v) {
		return
	}
	v, err := w.reduce(v)
	if err != nil {
		w.fail(err)
		return
	}
	if d, ok := v.(Dict); ok && w.format.object != nil && len(d) > 0 && d[0].Key == any(classKey) {
		w.format.object(w, d)
		return
	}
	w.value(v)
}

// open begins a container of n items, which w.end ends. It returns where that begins.
func (w *writer) open(c container, n int) (start int) {
	start = len(w.buf)
	w.parts.open(w, c, n)
	w.nest(n)
	w.depth++
	return start
}

func (w *writer) end(c container, n, start int) {
	w.depth--
	w.parts.end(w, c, n, start)
}

// nest fails if a container of n items would exceed the limits.  The limit on depth is what ends
// the traversal of a cyclic value.
func (w *writer) nest(n int) {
	if w.depth >= limits.Depth {
		w.fail(limits.ErrTooDeep)
	}
	if n > limits.Values {
		w.fail(limits.ErrTooMany)
	}
}

// comma writes what stands before item i.
func (w *writer) comma(i int) {
	if i > 0 {
		w.raw(w.format.comma)
	}
}

func (w *writer) items(c container, items []any) {
	isSet := c == aSet || c == aFrozenSet
	if isSet && !w.format.sets {
		c, isSet = aList, false
	}
	start := w.open(c, len(items))
	for i, v := range items {
		w.comma(i)
		if isSet {
			w.key(v)
		} else {
			w.value(v)
		}
	}
	w.end(c, len(items), start)
}

// textDict writes a map in the order of its keys.
func (w *writer) textDict(m map[string]any) {
	if m == nil {
		w.raw(w.format.none)
		return
	}
	start := w.open(aDict, len(m))
	if len(m) == 1 {
		for k, v := range m {
			w.named(k, v)
		}
	} else {
		var buf [8]string
		for i, k := range appendSortedKeys(buf[:0], m) {
			w.comma(i)
			w.named(k, m[k])
		}
	}
	w.end(aDict, len(m), start)
}

// named writes an item of a dict whose key is text.
func (w *writer) named(name string, v any) {
	w.parts.text(w, name)
	w.raw(w.format.colon)
	w.value(v)
}

func (w *writer) dict(d Dict) {
	start := w.open(aDict, len(d))
	for i, p := range d {
		w.comma(i)
		w.key(p.Key)
		w.raw(w.format.colon)
		w.value(p.Value)
	}
	w.end(aDict, len(d), start)
}

// key writes a value that has to be hashable.
func (w *writer) key(k any) {
	k, err := reduceKey(k)
	if err != nil {
		w.fail(err)
		return
	}
	w.parts.key(w, k)
}

// decimal writes an integer in decimal, for formats made of text.
func (w *writer) decimal(n *big.Int) {
	var err error
	if w.buf, err = appendBigInt(w.buf, n); err != nil {
		w.fail(err)
	}
}

// iso writes the text of a time or a date, for formats without a type for these.
func (w *writer) iso(text string, err error) {
	if err != nil {
		w.fail(err)
		return
	}
	w.parts.text(w, text)
}
