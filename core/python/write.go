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
	header, footer string // text before and after each message

	none, yes, no string
	ellipsis      string // empty if the format has no Ellipsis
	lacks         string // error text for an unsupported type; the type's name is appended

	comma, colon string // separators between items, and between a key and its value
	sets         bool   // the format has sets; otherwise they are written as lists

	request     [5]string // text before, between and after the four parts of a request
	args, batch container // container types for a request's arguments and a batch's calls

	parts

	// own, if not nil, writes a value that encodes itself in this format.  It returns false for
	// other values.
	own func(w *writer, v any) bool
	// object writes the dict that represents an object.  If it is nil, that is written as an
	// ordinary dict.
	object func(*writer, Dict)
}

// parts encodes scalars and the delimiters of containers.  Errors go to [writer.fail].
type parts interface {
	int(w *writer, n int64)
	bigInt(w *writer, n *big.Int) // n does not fit into an int64
	float(w *writer, f float64)
	complex(w *writer, c complex128)
	text(w *writer, s string)
	bytes(w *writer, b []byte)
	time(w *writer, t time.Time)
	date(w *writer, d Date)

	// key writes a dict key or a set member, which is known to be hashable.
	key(w *writer, k any)

	// open begins a container of n items, and end closes it.  start is its offset in the buffer.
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
	err    error // the first error, which ends the traversal
	depth  int   // number of enclosing containers
	hashed int   // number of enclosing dict keys and set members; only serpent counts them
	format *format
	parts  parts
	Options
}

// writers pools the writers, which escape to the heap because formats are called through an
// interface.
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
	*w = writer{} // drops all references before w is pooled
	writers.Put(w)
	return dst, err
}

// appendValue implements Serializer.AppendValue.  name appears in errors.
func (f *format) appendValue(dst []byte, v any, name string, o Options) ([]byte, error) {
	w := newWriter(dst, f, o)
	w.value(v)
	return w.message(dst, name)
}

// appendRequest implements Serializer.AppendRequest.  name appears in errors.
func (f *format) appendRequest(dst []byte, r Request, name string, o Options) ([]byte, error) {
	w := newWriter(dst, f, o)
	w.request(r)
	return w.message(dst, name)
}

func (w *writer) raw(s string) {
	if len(s) == 1 { // most delimiters are one byte, which is cheaper to append than a string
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

// open begins a container of n items, and returns its offset, which the caller passes to w.end.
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

// comma writes the separator before item i, unless that is the first.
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
