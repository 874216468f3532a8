package jsonstate

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// A map, or the target of a pointer, is written in full wherever it occurs.  After the JSON, a snapshot lists each
// repetition by its offset and that of the first occurrence, so that the decoder can share them again.  Each offset
// is a line of binary digits, with a space for 0 and a tab for 1.

const whiteSpace = " \t\r\n"

var (
	digitsToSpace = strings.NewReplacer("0", " ", "1", "\t")
	spaceToDigits = strings.NewReplacer(" ", "0", "\t", "1")
)

// sharing tracks the memory that an encoder has visited.
type sharing struct {
	places  map[uintptr]int // indexes in visits, by address
	visits  []visit
	repeats []int  // pairs of offsets: that of a repetition, and that of the first occurrence
	spans   []span // of all slices and targets
}

// visit is the first occurrence of a map or pointer.
type visit struct {
	t      reflect.Type
	offset int
	isOpen bool // it is being written
}

type span struct {
	start, end uintptr
	pointer    reflect.Type // nil for a slice
}

func (s *sharing) reset() {
	clear(s.places)
	s.visits, s.repeats, s.spans = s.visits[:0], s.repeats[:0], s.spans[:0]
}

// enter notes that a map or pointer is written at an offset.  It returns the argument for leave.
func (s *sharing) enter(v reflect.Value, offset int) (place int, err error) {
	address, isPointer := v.Pointer(), v.Kind() == reflect.Pointer
	if isPointer && v.Type().Elem().Size() == 0 { // All such values may have one address.
		return -1, nil
	}
	place, isKnown := s.places[address]
	switch {
	case isKnown && s.visits[place].t != v.Type() && isPointer:
		return 0, errInterior(v.Type())
	case isKnown && s.visits[place].isOpen:
		return 0, fmt.Errorf("a %s is part of a cycle: store a key in place of the pointer, or write Snapshot and Restore", v.Type())
	case isKnown:
		s.repeats = append(s.repeats, offset, s.visits[place].offset)
		s.visits[place].isOpen = true
		return place, nil
	case isPointer:
		s.spans = append(s.spans, span{address, address + v.Type().Elem().Size(), v.Type()})
	}
	if s.places == nil {
		s.places = map[uintptr]int{}
	}
	s.places[address] = len(s.visits)
	s.visits = append(s.visits, visit{v.Type(), offset, true})
	return len(s.visits) - 1, nil
}

func (s *sharing) leave(place int) {
	if place >= 0 {
		s.visits[place].isOpen = false
	}
}

func (s *sharing) addSlice(v reflect.Value) {
	if size := uintptr(v.Len()) * v.Type().Elem().Size(); size > 0 {
		s.spans = append(s.spans, span{start: v.Pointer(), end: v.Pointer() + size})
	}
}

// checkOverlaps fails if a pointer points to a field or an element that is saved too.  They would be restored as two
// values.  inline has the types of all fields and elements.
func (s *sharing) checkOverlaps(inline map[reflect.Type]bool) error {
	mayOverlap := func(s span) bool { return s.pointer != nil && inline[s.pointer.Elem()] }
	if !slices.ContainsFunc(s.spans, mayOverlap) {
		return nil
	}
	slices.SortFunc(s.spans, func(a, b span) int { return cmp.Compare(a.start, b.start) })
	var widest span // the one that ends last, of those so far
	for _, next := range s.spans {
		switch overlaps := next.start < widest.end; {
		case overlaps && next.pointer != nil:
			return errInterior(next.pointer)
		case overlaps && next.start == widest.start && widest.pointer != nil:
			return errInterior(widest.pointer)
		case next.end > widest.end:
			widest = next
		}
	}
	return nil
}

func errInterior(pointer reflect.Type) error {
	return fmt.Errorf("a %s points to a field or an element elsewhere in the state: store a copy, a key or an index", pointer)
}

func (s *sharing) appendRepeats(b []byte) []byte {
	for _, offset := range s.repeats {
		b = append(append(b, '\n'), digitsToSpace.Replace(strconv.FormatInt(int64(offset), 2))...)
	}
	return b
}

// readRepeats returns the offset of the first occurrence, for each occurrence of a shared value.
func readRepeats(snapshot []byte) map[int]int {
	lines := strings.Split(spaceToDigits.Replace(string(snapshot[len(Values(snapshot)):])), "\n")[1:]
	firsts := make(map[int]int, len(lines))
	for ; len(lines) >= 2; lines = lines[2:] {
		offset, _ := strconv.ParseInt(lines[0], 2, 0)
		first, _ := strconv.ParseInt(lines[1], 2, 0)
		firsts[int(offset)], firsts[int(first)] = int(first), int(first)
	}
	return firsts
}

// targets has the shared values that a decoder has read.
type targets struct {
	firsts map[int]int
	loaded map[target]reflect.Value
}

// target identifies a shared value.  A later build may read its occurrences as different types.
type target struct {
	t     reflect.Type
	first int
}

func (t *targets) placeOf(typ reflect.Type, offset int) (place target, isShared bool) {
	first, isShared := t.firsts[offset]
	return target{typ, first}, isShared
}

func (t *targets) remember(place target, v reflect.Value) {
	if t.loaded == nil {
		t.loaded = map[target]reflect.Value{}
	}
	t.loaded[place] = v
}
