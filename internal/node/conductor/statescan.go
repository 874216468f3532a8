package conductor

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/maphash"
	"math"
	"strconv"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// maxStateDepth is how deep the containers of a state may nest.  Go servers read 200 levels, of
// which a request takes two.  Python's recursion limit stops Pyro at about 490.
const maxStateDepth = 198

// marshalRefFlag marks a value to which later ones may refer by its number.
const marshalRefFlag = 0x80

var hashSeed = maphash.MakeSeed()

// stateScan is what one pass over an encoded state finds.
type stateScan struct {
	hash       uint64 // the same for equal states, within this process
	innerBytes uint64 // number of values of type bytes inside of containers
	flaw       string // the first reason why Pyro would change the state; empty if there is none
}

// scanState walks over a state in marshal's format (CPython, Python/marshal.c) without building its
// values, which would take up to 64 times the memory.  Unlike [python.Marshal] it sees references,
// and so which containers are in two places.
//
// Some changes go undetected.  A bytearray or a memoryview is restored as bytes.  A whole state that is a
// UUID, an array or an object with __getstate__ is restored as a string, a list or a dict.  The order of sets
// may change.
func scanState(state *pipeline.Reply) (stateScan, error) {
	data, serializer := state.Payload()
	if serializer != (python.Marshal{}).ID() {
		return stateScan{}, fmt.Errorf("it is encoded by serializer %d, want marshal", serializer)
	}
	s := scanner{data: data}
	v := s.value()
	if s.err == nil && s.pos < len(data) {
		s.err = errors.New("its encoding has bytes after the value")
	}
	if s.err != nil {
		return stateScan{}, s.err
	}
	scan := stateScan{hash: v.hash, flaw: s.flaw}
	if data[0]&^marshalRefFlag != 's' { // at the top, Pyro lets only real bytes through
		scan.innerBytes = uint64(v.bytes)
	}
	return scan, nil
}

type scanner struct {
	data []byte
	pos  int
	refs []scanned // values with marshalRefFlag, by number
	path []step    // the steps from the root to the current value
	flaw string
	err  error
}

// scanned sums up a value.
type scanned struct {
	hash    uint64
	offset  uint32 // position of the value's type byte
	bytes   uint32 // number of values of type bytes in it; saturates
	mutable bool   // it is or contains a list, dict or set
}

// step leads from a container to one of its values.
type step struct {
	index int
	key   uint32 // offset of the key in a dict; 0 in other containers
}

func (v *scanned) include(part scanned) {
	v.bytes = uint32(min(uint64(v.bytes)+uint64(part.bytes), math.MaxUint32))
	v.mutable = v.mutable || part.mutable
}

func (s *scanner) fail(err error) {
	if s.err == nil {
		s.err = err
	}
	s.pos = len(s.data)
}

var errStateCut = errors.New("its encoding ends too early")

func (s *scanner) take(n uint64) []byte {
	if n > uint64(len(s.data)-s.pos) {
		s.fail(errStateCut)
		return nil
	}
	s.pos += int(n)
	return s.data[s.pos-int(n) : s.pos]
}

// number reads a little-endian number of 1 or 4 bytes.
func (s *scanner) number(size uint64) uint64 {
	var b [4]byte
	copy(b[:], s.take(size))
	return uint64(binary.LittleEndian.Uint32(b[:]))
}

func (s *scanner) value() scanned {
	offset := uint32(s.pos)
	code := byte(s.number(1))
	flagged := code&marshalRefFlag != 0
	code &^= marshalRefFlag
	switch code {
	case 'N', 'T', 'F', '.': // None, True, False and Ellipsis never get a number
		return scanned{hash: mix(uint64(code), 0), offset: offset}
	case 'r':
		return s.reference()
	}
	number := len(s.refs)
	if flagged { // only through a mutable container can a value contain itself
		s.refs = append(s.refs, scanned{offset: offset, mutable: true})
	}
	v := s.object(code)
	v.offset = offset
	if flagged {
		s.refs[number] = v
	}
	return v
}

func (s *scanner) reference() scanned {
	number := s.number(4)
	if number >= uint64(len(s.refs)) {
		s.fail(fmt.Errorf("its encoding refers to value %d of %d", number, len(s.refs)))
		return scanned{}
	}
	if s.refs[number].mutable { // Pyro's recreate_classes copies each container where it meets it
		s.report("is a list, dict or set that is also in another place, and would come back as a separate copy")
	}
	return s.refs[number]
}

func (s *scanner) object(code byte) scanned {
	if text, ok := s.text(code); ok {
		return leaf('u', text)
	}
	switch code {
	case 'i':
		return leaf(code, s.take(4))
	case 'g':
		return leaf(code, s.take(8))
	case 'y':
		return leaf(code, s.take(16))
	case 'l': // the number of digits has the integer's sign
		digits := int64(int32(s.number(4)))
		v := leaf(code, s.take(2*uint64(max(digits, -digits))))
		return scanned{hash: mix(v.hash, uint64(digits))}
	case 's':
		v := leaf(code, s.take(s.number(4)))
		v.bytes = 1
		return v
	case ')':
		return s.container('(', s.number(1))
	case '(', '[', '<', '>':
		return s.container(code, s.number(4))
	case '{':
		return s.container(code, math.MaxUint64)
	}
	s.fail(fmt.Errorf("%s is no plain data (marshal type %q)", s.place(), code))
	return scanned{}
}

// text reads a str, if code is one of its types.
func (s *scanner) text(code byte) ([]byte, bool) {
	switch code {
	case 'z', 'Z':
		return s.take(s.number(1)), true
	case 'a', 'A', 'u', 't':
		return s.take(s.number(4)), true
	}
	return nil, false
}

var classKeyHash = leaf('u', []byte("__class__")).hash

// container reads n values, or the items of a dict up to its end mark.
func (s *scanner) container(code byte, n uint64) scanned {
	depth := len(s.path)
	if depth == maxStateDepth {
		s.fail(fmt.Errorf("it is nested deeper than %d levels", maxStateDepth))
		return scanned{}
	}
	v := scanned{mutable: code == '[' || code == '{' || code == '<'}
	for i := 0; uint64(i) < n && s.err == nil; i++ {
		if code == '{' && s.pos < len(s.data) && s.data[s.pos] == '0' {
			s.pos++
			break
		}
		s.path = append(s.path[:depth], step{index: i})
		part := s.value()
		v.include(part)
		switch code {
		case '{':
			s.path[depth].key = part.offset
			if part.hash == classKeyHash {
				s.report("is a key that makes Pyro take its dict for an object")
			}
			item := s.value()
			v.include(item)
			v.hash += mix(part.hash, item.hash) // a sum does not depend on the order
		case '<', '>':
			v.hash += part.hash
		default:
			v.hash = mix(v.hash, part.hash)
		}
	}
	s.path = s.path[:depth]
	v.hash = mix(uint64(code), v.hash)
	return v
}

func leaf(code byte, data []byte) scanned {
	return scanned{hash: mix(uint64(code), maphash.Bytes(hashSeed, data))}
}

func mix(a, b uint64) uint64 { return maphash.Comparable(hashSeed, [2]uint64{a, b}) }

func (s *scanner) report(flaw string) {
	if s.flaw == "" {
		s.flaw = s.place() + " " + flaw
	}
}

// place names the current value as Python would: state["accounts"][3].
func (s *scanner) place() string {
	var b strings.Builder
	b.WriteString("state")
	for _, st := range s.path {
		b.WriteString("[" + s.label(st) + "]")
	}
	return b.String()
}

func (s *scanner) label(st step) string {
	if st.key == 0 {
		return strconv.Itoa(st.index)
	}
	key := scanner{data: s.data, pos: int(st.key)}
	code := byte(key.number(1)) &^ marshalRefFlag
	if text, ok := key.text(code); ok {
		return fmt.Sprintf("%.40q", text)
	}
	if code == 'i' {
		return strconv.Itoa(int(int32(key.number(4))))
	}
	return "..."
}
