package python

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/big"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/pyro-cluster/pyro-cluster/core/internal/limits"
	"github.com/pyro-cluster/pyro-cluster/core/internal/msgpack"
)

// Pickle is Python's native format, which many Pyro4 programs use.  A pickle is a program for a
// small stack machine, and can make Python import and call anything.  Clients of a name server need
// none of that, only plain data, URIs and proxies, and this file reads and writes only those.
// Nothing is ever executed: [pickleGlobals] is the allowlist of names, and each is implemented
// here.
//
// It is for daemons that accept it ([core.DaemonOptions].AcceptPickle), and for protocol 48: Pyro5
// has no pickle.

// Pickle reads pickles of the protocols 2 to 5 and writes protocol 2, which every Python reads.
// Dill and cloudpickle write plain data in the same way.  Times are written as text, and classes that
// Pyro4 lacks cannot be written.
type Pickle struct {
	Options
	id   uint8 // serializer id in protocol 48
	name string
}

// PickleSerializers returns "pickle", "dill" and "cloudpickle", which only Pyro4 has.  They accept
// plain data, URIs and proxies, and never execute anything in a message.
func PickleSerializers() []Serializer {
	return []Serializer{
		Pickle{Options{Pyro4: true}, 4, "pickle"},
		Pickle{Options{Pyro4: true}, 5, "dill"},
		Pickle{Options{Pyro4: true}, 7, "cloudpickle"},
	}
}

// Opcodes (Python's Lib/pickletools.py describes each).  All lengths and integers are
// little-endian.
const (
	pickleProto         = 0x80 // uint8 version
	pickleFrame         = 0x95 // uint64 frame length, which is ignored
	pickleStop          = '.'
	pickleMark          = '('
	pickleNone          = 'N'
	pickleTrue          = 0x88
	pickleFalse         = 0x89
	pickleInt           = 'J'  // int32
	pickleInt1          = 'K'  // uint8
	pickleInt2          = 'M'  // uint16
	pickleLong1         = 0x8a // uint8 length, two's complement
	pickleLong4         = 0x8b // int32 length
	pickleFloat         = 'G'  // a double, big-endian
	pickleText          = 'X'  // uint32 length, UTF-8
	pickleText1         = 0x8c // uint8 length
	pickleText8         = 0x8d // uint64 length
	pickleBytes         = 'B'  // uint32 length
	pickleBytes1        = 'C'  // uint8 length
	pickleBytes8        = 0x8e // uint64 length
	pickleByteArray     = 0x96 // uint64 length
	pickleString        = 'T'  // int32 length: a str of Python 2
	pickleString1       = 'U'  // uint8 length
	pickleEmptyTuple    = ')'
	pickleTuple         = 't' // makes a tuple of the values above the mark
	pickleTuple1        = 0x85
	pickleTuple2        = 0x86
	pickleTuple3        = 0x87
	pickleEmptyList     = ']'
	pickleAppend        = 'a'
	pickleAppends       = 'e'
	pickleEmptyDict     = '}'
	pickleSetItem       = 's'
	pickleSetItems      = 'u'
	pickleEmptySet      = 0x8f
	pickleAddItems      = 0x90
	pickleFrozenSet     = 0x91
	pickleMemoize       = 0x94
	picklePut1          = 'q' // uint8 index
	picklePut4          = 'r' // uint32 index
	pickleGet1          = 'h'
	pickleGet4          = 'j'
	pickleGlobal        = 'c' // two lines: module and name
	pickleStackGlobal   = 0x93
	pickleNewObject     = 0x81 // makes an object from a class and an argument tuple
	pickleReduce        = 'R'  // applies a function to an argument tuple
	pickleBuild         = 'b'  // gives an object its state
	pickleMaxLongBytes  = maxIntBits/8 + 1
	pickleNewestVersion = 5
)

// maxPickledValues limits the values in a pickle.  It is less than limits.Values, because each value
// takes more memory while the pickle is being read.
const maxPickledValues = 1 << 20

// The kinds of objects that a pickle builds, numbered after the containers.
const (
	pickledBytes   = aDict + 1 + iota // made from bytes, or from text in Latin-1
	pickledComplex                    // made from two floats
	pickledURI                        // the only item is the state
	pickledProxy
)

// pickleGlobals is the allowlist of names that a pickle may refer to.  It includes Python 2's names,
// because every Python uses them in protocol 2.
var pickleGlobals = map[string]container{
	"Pyro4.core.URI": pickledURI, "Pyro4.core.Proxy": pickledProxy,
	"builtins.set": aSet, "__builtin__.set": aSet,
	"builtins.frozenset": aFrozenSet, "__builtin__.frozenset": aFrozenSet,
	"builtins.bytearray": pickledBytes, "__builtin__.bytearray": pickledBytes,
	"builtins.bytes": pickledBytes, "__builtin__.bytes": pickledBytes, "_codecs.encode": pickledBytes,
	"builtins.complex": pickledComplex, "__builtin__.complex": pickledComplex,
}

func (s Pickle) ID() uint8    { return s.id | Pyro4Only }
func (s Pickle) Name() string { return s.name }

func (s Pickle) AppendRequest(dst []byte, r Request) ([]byte, error) {
	return pickleFormat.appendRequest(dst, r, s.name, s.Options)
}

func (s Pickle) AppendValue(dst []byte, v any) ([]byte, error) {
	return pickleFormat.appendValue(dst, v, s.name, s.Options)
}

func (s Pickle) ParseRequest(data []byte) (Request, error) {
	v, err := s.ParseValue(data)
	return requestOf(s.name, v, err)
}

func (s Pickle) ParseValue(data []byte) (any, error) {
	r := pickleReader{data: data, sizeLimit: marshalSizeLimit(len(data)), ordered: s.Ordered}
	top, err := r.run()
	var v any
	if err == nil {
		v, err = r.resolve(top, 0)
	}
	if err != nil {
		return nil, fmt.Errorf("core: %s: offset %d: %w", s.name, r.pos, err)
	}
	return v, nil
}

// pickleNode is a container or an object.  The machine may still fill it after others have referred
// to it, so its value is built only when the whole pickle has been read.
type pickleNode struct {
	kind  container
	state pickleState
	// Set once the value is built: its size with references expanded, and its nesting depth.
	height uint8
	size   int
	items  []any // in a dict, keys and values alternate
	value  any
}

type pickleState uint8

const (
	pickleReadable pickleState = iota
	pickleResolving
	pickleResolved
)

// pickleName represents an allowed global on the stack, by the kind of object that it makes.
type pickleName container

// pickleReader is the stack machine that runs a pickle.
type pickleReader struct {
	data  []byte
	pos   int
	stack []any
	marks []int // stack length at each open mark
	memo  []any
	count int // values read so far

	size, sizeLimit int // size with references expanded, and its limit; see marshalReader
	ordered         bool
}

var errPickleStack = errors.New("an operation lacks its operands")

// next returns the next n bytes.
func (r *pickleReader) next(n uint64) ([]byte, error) {
	if n > uint64(len(r.data)-r.pos) {
		return nil, limits.ErrTruncated
	}
	b := r.data[r.pos : r.pos+int(n)]
	r.pos += int(n)
	return b, nil
}

// number reads an integer of n bytes.
func (r *pickleReader) number(n uint64) (uint64, error) {
	b, err := r.next(n)
	var wide [8]byte
	copy(wide[:], b)
	return binary.LittleEndian.Uint64(wide[:]), err
}

// sized reads a length of width bytes, and then that many bytes.
func (r *pickleReader) sized(width uint64) ([]byte, error) {
	n, err := r.number(width)
	if err != nil {
		return nil, err
	}
	return r.next(n)
}

// run executes all operations and returns what is left on the stack.
func (r *pickleReader) run() (any, error) {
	for {
		op, err := r.next(1)
		if err != nil {
			return nil, err
		}
		if op[0] == pickleStop {
			break
		}
		if err := r.do(op[0]); err != nil {
			return nil, err
		}
	}
	switch {
	case r.pos != len(r.data):
		return nil, limits.ErrTrailing
	case len(r.stack) != 1 || len(r.marks) != 0:
		return nil, errPickleStack
	}
	return r.stack[0], nil
}

func (r *pickleReader) do(op byte) error {
	switch op {
	case pickleProto:
		version, err := r.number(1)
		if err == nil && version > pickleNewestVersion {
			err = fmt.Errorf("protocol %d, want at most %d", version, pickleNewestVersion)
		}
		return err
	case pickleFrame:
		_, err := r.next(8)
		return err
	case pickleMark:
		r.marks = append(r.marks, len(r.stack))
		return r.one()
	case pickleMemoize, picklePut1, picklePut4:
		return r.put(op)
	case pickleGet1, pickleGet4:
		return r.get(op)
	case pickleAppend, pickleAppends, pickleSetItem, pickleSetItems, pickleAddItems:
		return r.add(op)
	case pickleGlobal, pickleStackGlobal:
		return r.global(op)
	case pickleNewObject, pickleReduce:
		return r.call()
	case pickleBuild:
		return r.build()
	case pickleEmptyTuple, pickleTuple, pickleTuple1, pickleTuple2, pickleTuple3, pickleEmptyList, pickleEmptyDict, pickleEmptySet, pickleFrozenSet:
		return r.container(op)
	}
	v, err := r.scalar(op)
	if err != nil {
		return err
	}
	return r.push(v)
}

// one counts one more value, and fails beyond maxPickledValues.
func (r *pickleReader) one() error {
	r.count++
	if r.count > maxPickledValues {
		return fmt.Errorf("more than %d values", maxPickledValues)
	}
	return nil
}

func (r *pickleReader) push(v any) error {
	r.stack = append(r.stack, v)
	return r.one()
}

// pop takes the last n values off the stack, above the last mark.  They are valid until the next
// push.
func (r *pickleReader) pop(n int) ([]any, error) {
	bottom := 0
	if len(r.marks) > 0 {
		bottom = r.marks[len(r.marks)-1]
	}
	start := len(r.stack) - n
	if start < bottom {
		return nil, errPickleStack
	}
	values := r.stack[start:]
	r.stack = r.stack[:start]
	return values, nil
}

// popMark pops the last mark, and returns the values above it.
func (r *pickleReader) popMark() ([]any, error) {
	last := len(r.marks) - 1
	if last < 0 {
		return nil, errPickleStack
	}
	start := r.marks[last]
	r.marks = r.marks[:last]
	values := r.stack[start:]
	r.stack = r.stack[:start]
	return values, nil
}

func (r *pickleReader) scalar(op byte) (any, error) {
	switch op {
	case pickleNone:
		return nil, nil
	case pickleTrue, pickleFalse:
		return op == pickleTrue, nil
	case pickleInt:
		n, err := r.number(4)
		return int64(int32(n)), err
	case pickleInt1:
		n, err := r.number(1)
		return int64(n), err
	case pickleInt2:
		n, err := r.number(2)
		return int64(n), err
	case pickleLong1:
		b, err := r.sized(1)
		return pickledLong(b), err
	case pickleLong4:
		b, err := r.sized(4)
		if len(b) > pickleMaxLongBytes {
			return nil, errIntTooLong
		}
		return pickledLong(b), err
	case pickleFloat:
		b, err := r.next(8)
		if err != nil {
			return nil, err
		}
		return math.Float64frombits(binary.BigEndian.Uint64(b)), nil
	case pickleText1:
		return pickledText(r.sized(1))
	case pickleText:
		return pickledText(r.sized(4))
	case pickleText8:
		return pickledText(r.sized(8))
	case pickleBytes1:
		b, err := r.sized(1)
		return slices.Clone(b), err
	case pickleBytes:
		b, err := r.sized(4)
		return slices.Clone(b), err
	case pickleBytes8, pickleByteArray:
		b, err := r.sized(8)
		return slices.Clone(b), err
	case pickleString1:
		return pickledString(r.sized(1))
	case pickleString:
		return pickledString(r.sized(4))
	}
	return nil, fmt.Errorf("operation %q is not accepted", op)
}

func pickledText(b []byte, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	s := string(b)
	if !validText(s) {
		return nil, limits.ErrNotUTF8
	}
	return s, nil
}

// pickledString reads a str of Python 2, which may be text or bytes.
func pickledString(b []byte, err error) (any, error) {
	if err != nil || utf8.Valid(b) {
		return string(b), err
	}
	return slices.Clone(b), nil
}

// pickledLong reads an integer in two's complement.
func pickledLong(b []byte) any {
	b2 := slices.Clone(b)
	slices.Reverse(b2)
	n := new(big.Int).SetBytes(b2)
	if len(b) > 0 && b[len(b)-1]&0x80 != 0 {
		n.Sub(n, new(big.Int).Lsh(big.NewInt(1), uint(8*len(b))))
	}
	return intValue(n)
}

// put memoizes the value on top of the stack.  Python numbers the memo's entries from 0, without
// gaps.
func (r *pickleReader) put(op byte) error {
	index := uint64(len(r.memo))
	var err error
	switch op {
	case picklePut1:
		index, err = r.number(1)
	case picklePut4:
		index, err = r.number(4)
	}
	switch {
	case err != nil:
		return err
	case len(r.stack) == 0:
		return errPickleStack
	case index > uint64(len(r.memo)):
		return fmt.Errorf("place %d of the memo, which has %d", index, len(r.memo))
	}
	top := r.stack[len(r.stack)-1]
	if index < uint64(len(r.memo)) {
		r.memo[index] = top
		return nil
	}
	r.memo = append(r.memo, top)
	return r.one()
}

func (r *pickleReader) get(op byte) error {
	width := uint64(1)
	if op == pickleGet4 {
		width = 4
	}
	index, err := r.number(width)
	if err != nil {
		return err
	}
	if index >= uint64(len(r.memo)) {
		return fmt.Errorf("place %d of the memo, which has %d", index, len(r.memo))
	}
	return r.push(r.memo[index])
}

func (r *pickleReader) container(op byte) error {
	n := &pickleNode{kind: aTuple}
	var items []any
	var err error
	switch op {
	case pickleTuple:
		items, err = r.popMark()
	case pickleTuple1, pickleTuple2, pickleTuple3:
		items, err = r.pop(int(op-pickleTuple1) + 1)
	case pickleEmptyList:
		n.kind = aList
	case pickleEmptyDict:
		n.kind = aDict
	case pickleEmptySet:
		n.kind = aSet
	case pickleFrozenSet:
		n.kind = aFrozenSet
		items, err = r.popMark()
	}
	if err != nil {
		return err
	}
	n.items = slices.Clone(items)
	return r.push(n)
}

// add puts values into the container below them.
func (r *pickleReader) add(op byte) error {
	var items []any
	var err error
	kind := aList
	switch op {
	case pickleAppend:
		items, err = r.pop(1)
	case pickleSetItem:
		kind = aDict
		items, err = r.pop(2)
	case pickleSetItems:
		kind = aDict
		items, err = r.popMark()
	case pickleAddItems:
		kind = aSet
		items, err = r.popMark()
	default:
		items, err = r.popMark()
	}
	if err != nil {
		return err
	}
	if len(r.stack) == 0 || (kind == aDict && len(items)%2 != 0) {
		return errPickleStack
	}
	n, ok := r.stack[len(r.stack)-1].(*pickleNode)
	if !ok || n.kind != kind {
		return errPickleStack
	}
	n.items = append(n.items, items...)
	return nil
}

// global pushes what a name stands for, if it is in the allowlist.
func (r *pickleReader) global(op byte) error {
	var name string
	if op == pickleStackGlobal {
		parts, err := r.pop(2)
		if err != nil {
			return err
		}
		module, ok1 := parts[0].(string)
		class, ok2 := parts[1].(string)
		if !ok1 || !ok2 {
			return errPickleStack
		}
		name = module + "." + class
	} else {
		lines := strings.SplitN(string(r.data[r.pos:min(len(r.data), r.pos+512)]), "\n", 3)
		if len(lines) < 3 {
			return limits.ErrTruncated
		}
		r.pos += len(lines[0]) + len(lines[1]) + 2
		name = lines[0] + "." + lines[1]
	}
	kind, ok := pickleGlobals[name]
	if !ok {
		return fmt.Errorf("%s is refused: a pickle may have plain data, Pyro4's URIs and proxies, nothing else", excerpt([]byte(name)))
	}
	return r.push(pickleName(kind))
}

// call pops a global and its argument tuple, and pushes the object that calling it would make.
func (r *pickleReader) call() error {
	operands, err := r.pop(2)
	if err != nil {
		return err
	}
	name, ok1 := operands[0].(pickleName)
	args, ok2 := operands[1].(*pickleNode)
	if !ok1 || !ok2 || args.kind != aTuple {
		return errPickleStack
	}
	n := &pickleNode{kind: container(name)}
	switch n.kind {
	case aSet, aFrozenSet:
		if len(args.items) > 1 {
			return errPickleStack
		}
		for _, arg := range args.items {
			list, ok := arg.(*pickleNode)
			if !ok || list.kind != aList {
				return errPickleStack
			}
			n.items = slices.Clone(list.items) // a list that is used as an argument is already complete
		}
		r.count += len(n.items)
		if r.count > maxPickledValues {
			return r.one()
		}
	case pickledBytes, pickledComplex:
		n.items = args.items
	default: // the state follows
		if len(args.items) > 0 {
			return errPickleStack
		}
	}
	return r.push(n)
}

// build gives an address or a proxy its state.
func (r *pickleReader) build() error {
	state, err := r.pop(1)
	if err != nil {
		return err
	}
	if len(r.stack) == 0 {
		return errPickleStack
	}
	n, ok := r.stack[len(r.stack)-1].(*pickleNode)
	if !ok || (n.kind != pickledURI && n.kind != pickledProxy) || n.items != nil {
		return errPickleStack
	}
	n.items = slices.Clone(state)
	return nil
}

// grow adds n to the size with references expanded, and fails beyond sizeLimit.
func (r *pickleReader) grow(n int) error {
	r.size += n
	if r.size > r.sizeLimit {
		return fmt.Errorf("references to more than %d values and bytes", r.sizeLimit)
	}
	return nil
}

// resolve converts a stack entry to its final value.  depth is the number of enclosing containers.
func (r *pickleReader) resolve(v any, depth int) (any, error) {
	switch v := v.(type) {
	case *pickleNode:
		return r.node(v, depth)
	case pickleName:
		return nil, errors.New("a class is no value")
	case string:
		return v, r.grow(1 + len(v))
	case []byte:
		return v, r.grow(1 + len(v))
	}
	return v, r.grow(1)
}

func (r *pickleReader) node(n *pickleNode, depth int) (any, error) {
	switch {
	case n.state == pickleResolving:
		return nil, errors.New("a value contains itself")
	case n.state == pickleResolved && depth+int(n.height) > limits.Depth, depth >= limits.Depth:
		return nil, limits.ErrTooDeep
	case n.state == pickleResolved:
		return n.value, r.grow(n.size)
	}
	n.state = pickleResolving
	start := r.size
	if err := r.grow(1); err != nil {
		return nil, err
	}
	items := make([]any, len(n.items))
	for i, item := range n.items {
		var err error
		if items[i], err = r.resolve(item, depth+1); err != nil {
			return nil, err
		}
		if inner, ok := item.(*pickleNode); ok {
			n.height = max(n.height, inner.height)
		}
	}
	value, err := r.value(n.kind, items)
	n.state, n.value, n.items, n.size = pickleResolved, value, nil, r.size-start
	n.height++
	return value, err
}

// value builds a node's value from its resolved items.
func (r *pickleReader) value(kind container, items []any) (any, error) {
	switch kind {
	case aList, aTuple, aSet, aFrozenSet:
		return newContainer(kind, items)
	case aDict:
		return r.dict(items)
	case pickledBytes:
		return bytesOfPickle(items)
	case pickledComplex:
		if len(items) == 2 {
			re, ok1 := items[0].(float64)
			im, ok2 := items[1].(float64)
			if ok1 && ok2 {
				return complex(re, im), nil
			}
		}
		return nil, errPickleStack
	}
	if len(items) != 1 {
		return nil, errPickleStack // the object never got its state
	}
	if kind == pickledURI {
		return uriFromState(items[0])
	}
	state, ok := Sequence(items[0])
	if !ok || len(state) == 0 {
		return nil, errPickleStack
	}
	uri, ok := state[0].(URI)
	if !ok {
		return nil, fmt.Errorf("%s with %s as its address", proxyClass, TypeName(state[0]))
	}
	return proxyFromState(append(Tuple{uri.String()}, state[1:]...))
}

func (r *pickleReader) dict(items []any) (any, error) {
	d := make(Dict, len(items)/2)
	for i := range d {
		d[i] = Pair{items[2*i], items[2*i+1]}
		if err := checkHashable(d[i].Key); err != nil {
			return nil, err
		}
	}
	if !r.ordered {
		if m, ok := TextItems(d); ok {
			return m, nil
		}
	}
	return d, nil
}

// bytesOfPickle emulates Python's bytes, bytearray and codecs.encode for the arguments that occur
// in pickles: none, bytes, or a Latin-1 text, optionally followed by "latin1".
func bytesOfPickle(args []any) (any, error) {
	if len(args) == 0 {
		return []byte{}, nil
	}
	if b, ok := args[0].([]byte); ok && len(args) == 1 {
		return b, nil
	}
	text, ok := args[0].(string)
	if !ok || len(args) != 2 || (args[1] != "latin1" && args[1] != "latin-1") {
		return nil, errors.New("bytes that are made of something else than text in Latin-1")
	}
	b := make([]byte, 0, len(text))
	for _, c := range text {
		if c > 0xff {
			return nil, errors.New("bytes that are made of something else than text in Latin-1")
		}
		b = append(b, byte(c))
	}
	return b, nil
}

// pickleFormat writes no references, so a value that occurs twice is written twice.
var pickleFormat = format{
	header: "\x80\x02", footer: ".",
	none: "N", yes: "\x88", no: "\x89", lacks: "no type for", sets: true,
	request: [5]string{0: "(", 4: "t"}, args: aTuple, batch: aTuple,
	parts:  pickleParts{},
	object: pickleObject,
}

type pickleParts struct{}

func (pickleParts) time(w *writer, t time.Time) { w.iso(isoTime(t)) }
func (pickleParts) date(w *writer, d Date)      { w.iso(isoDate(d)) }
func (pickleParts) key(w *writer, k any)        { w.value(k) }

func (pickleParts) int(w *writer, n int64) {
	switch {
	case n >= 0 && n <= math.MaxUint8:
		w.buf = append(w.buf, pickleInt1, byte(n))
	case n == int64(int32(n)):
		w.buf = binary.LittleEndian.AppendUint32(append(w.buf, pickleInt), uint32(n))
	default:
		w.buf = binary.LittleEndian.AppendUint64(append(w.buf, pickleLong1, 8), uint64(n))
	}
}

func (pickleParts) bigInt(w *writer, n *big.Int) {
	if n.BitLen() > maxIntBits {
		w.fail(errIntTooLong)
		return
	}
	size := n.BitLen()/8 + 1
	if n.Sign() < 0 { // two's complement
		n = new(big.Int).Add(n, new(big.Int).Lsh(big.NewInt(1), uint(8*size)))
	}
	b := n.FillBytes(make([]byte, size))
	slices.Reverse(b)
	w.buf = binary.LittleEndian.AppendUint32(append(w.buf, pickleLong4), uint32(size))
	w.buf = append(w.buf, b...)
}

func (pickleParts) float(w *writer, f float64) {
	w.buf = binary.BigEndian.AppendUint64(append(w.buf, pickleFloat), msgpack.DoubleBits(f))
}

func (p pickleParts) complex(w *writer, c complex128) {
	w.raw("c__builtin__\ncomplex\n")
	p.float(w, real(c))
	p.float(w, imag(c))
	w.buf = append(w.buf, pickleTuple2, pickleReduce)
}

func (pickleParts) text(w *writer, s string) {
	switch {
	case !validText(s):
		w.fail(limits.ErrNotUTF8)
	case uint64(len(s)) > math.MaxUint32:
		w.fail(errTooLong)
	default:
		w.buf = binary.LittleEndian.AppendUint32(append(w.buf, pickleText), uint32(len(s)))
		w.raw(s)
	}
}

// bytes writes bytes as Python does in protocol 2, which has no type for them.
func (p pickleParts) bytes(w *writer, b []byte) {
	text := make([]byte, 0, len(b)+len(b)/2)
	for _, c := range b {
		text = utf8.AppendRune(text, rune(c))
	}
	w.raw("c_codecs\nencode\n")
	p.text(w, string(text))
	p.text(w, "latin1")
	w.buf = append(w.buf, pickleTuple2, pickleReduce)
}

// pickleContainers are the operations around the items of a container.
var pickleContainers = [...]struct{ open, end string }{
	aList:      {"](", "e"},
	aTuple:     {"(", "t"},
	aSet:       {"c__builtin__\nset\n](", "e\x85R"},
	aFrozenSet: {"c__builtin__\nfrozenset\n](", "e\x85R"},
	aDict:      {"}(", "u"},
}

func (pickleParts) open(w *writer, c container, _ int)   { w.raw(pickleContainers[c].open) }
func (pickleParts) end(w *writer, c container, _, _ int) { w.raw(pickleContainers[c].end) }

// pickleObject writes the object that a class dict stands for, if every Pyro4 program has its
// class.  Naming any other class would make the reader import it.
func pickleObject(w *writer, d Dict) {
	class, _ := d[0].Value.(string)
	fields, _ := TextItems(d)
	switch {
	case fields[exceptionKey] == true:
		pickleException(w, class, fields)
	case class == pyro4Class(uriClass):
		writePickledState(w, class, fields["state"])
	case class == pyro4Class(BatchExceptionClass):
		writePickledState(w, class, Dict{{"exception", fields["exception"]}})
	case class == pyro4Class(proxyClass):
		state, _ := fields["state"].(Tuple)
		text, _ := state[0].(string)
		uri, err := ParseURI(text)
		if err != nil {
			w.fail(err)
			return
		}
		state = slices.Clone(state)
		state[0] = uri
		for i := 1; i <= 3; i++ { // these must be sets, because Pyro4 adds to them
			names, _ := Sequence(state[i])
			state[i] = Set(names)
		}
		writePickledState(w, class, state)
	default:
		w.fail(fmt.Errorf("class %s cannot be sent: use serpent, json or msgpack for it", class))
	}
}

// writePickledState writes an object that is made without its constructor.
func writePickledState(w *writer, class string, state any) {
	module, name, _ := strings.CutLast(class, ".")
	pickleGlobalName(w, module, name)
	w.buf = append(w.buf, pickleEmptyTuple, pickleNewObject)
	w.depth++
	w.value(state)
	w.depth--
	w.buf = append(w.buf, pickleBuild)
}

func pickleGlobalName(w *writer, module, name string) { w.raw("c" + module + "\n" + name + "\n") }

// pickleException writes one of Pyro's or Python's own exceptions.  Any other exception becomes a
// PyroError with the original class in its text.
func pickleException(w *writer, class string, fields map[string]any) {
	args, _ := fields["args"].(Tuple)
	name, isBuiltin := strings.CutPrefix(class, "builtins.")
	switch pyro := ExceptionClass(pyro5Class(class)); {
	case isBuiltin && slices.Contains(python2Exceptions, name):
		pickleGlobalName(w, "exceptions", name) // Python 3 maps this module to builtins
	case isBuiltin && slices.Contains(python3Exceptions, name):
		pickleGlobalName(w, "builtins", name)
	case pyro == PyroError || parents[pyro] != "":
		pickleGlobalName(w, "Pyro4.errors", strings.TrimPrefix(class, errors4Prefix))
	default:
		pickleGlobalName(w, "Pyro4.errors", "PyroError")
		args = Tuple{(&Exception{Class: ExceptionClass(class), Args: args}).Error()}
	}
	w.depth++
	w.value(args)
	w.buf = append(w.buf, pickleReduce)
	if attrs, _ := fields["attributes"].(Dict); len(attrs) > 0 {
		w.value(attrs)
		w.buf = append(w.buf, pickleBuild)
	}
	w.depth--
}

// These built-in exceptions have constructors that accept any arguments.  No other built-in may be
// pickled as an exception, whatever class a method raises, because the reader would call it.
var (
	python2Exceptions = []string{"ArithmeticError", "AssertionError", "AttributeError", "BufferError", "EOFError", "Exception", "FloatingPointError", "IOError",
		"ImportError", "IndexError", "KeyError", "LookupError", "MemoryError", "NameError", "NotImplementedError", "OSError", "OverflowError",
		"ReferenceError", "RuntimeError", "StopIteration", "SystemError", "TypeError", "UnboundLocalError", "ValueError", "ZeroDivisionError"}
	python3Exceptions = []string{"BlockingIOError", "BrokenPipeError", "ChildProcessError", "ConnectionAbortedError", "ConnectionError",
		"ConnectionRefusedError", "ConnectionResetError", "FileExistsError", "FileNotFoundError", "InterruptedError", "IsADirectoryError",
		"ModuleNotFoundError", "NotADirectoryError", "PermissionError", "ProcessLookupError", "RecursionError", "StopAsyncIteration", "TimeoutError"}
)
