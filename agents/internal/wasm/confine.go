package wasm

import (
	"errors"
	"fmt"
)

// A module has tables of references beside its memory.  An entry takes 8 bytes.  A program in Go
// has one table, with an entry for each of its functions.
const (
	maxTables       = 4
	MaxTableEntries = 1 << 18 // limit per table
)

const (
	maxLocals    = 50_000   // limit per function, the same as in browsers
	maxCodeBytes = 64 << 20 // includes the instrumentation, about a tenth for Go programs
)

// Confine instruments a module.  The result behaves like the original, with two differences:
//
//   - Each of its tables has a maximum of at most [MaxTableEntries].
//   - It imports one more function, without parameters and results, and calls it frequently while
//     it computes, usually many times a millisecond. That function can terminate the module.
//
// The calls are paced by fuel metering, as in engines such as Wasmtime (see [rewriter.charge]).
// Custom sections are removed.  The error names the feature that cannot be confined, such as an
// instruction of a later specification.
func Confine(module []byte, checkModule, checkName string) ([]byte, error) {
	sections, err := Sections(module)
	if err != nil {
		return nil, err
	}
	bodies := make(map[byte][]byte)
	for _, s := range sections {
		if s.ID > dataCountSection {
			return nil, fmt.Errorf("it has a section of the kind %d, which is not supported", s.ID)
		}
		if _, twice := bodies[s.ID]; twice && s.ID != CustomSection {
			return nil, errMalformed
		}
		bodies[s.ID] = s.Body
	}
	r := &rewriter{checkModule: checkModule, checkName: checkName}
	confined := append(make([]byte, 0, len(module)), preamble...)
	for _, s := range []struct { // in the order that a module must have
		id      byte
		rewrite func()
		grows   bool // the section gets another item, so it must exist
	}{
		{typeSection, r.types, true}, {importSection, r.imports, true}, {functionSection, r.rest, false},
		{tableSection, r.tables, false}, {memorySection, r.rest, false}, {globalSection, r.globals, true},
		{exportSection, r.exports, false}, {startSection, r.function, false}, {elementSection, r.elements, false},
		{dataCountSection, r.rest, false}, {codeSection, r.code, false}, {dataSection, r.rest, false},
	} {
		body, ok := bodies[s.id]
		if !ok && !s.grows {
			continue
		} else if !ok {
			body = []byte{0} // no items
		}
		r.copier = copier{in: body, out: r.out[:0]}
		s.rewrite()
		if body, err = r.end(); err != nil {
			return nil, err
		}
		confined = AppendSection(confined, s.id, body)
	}
	return confined, nil
}

// rewriter confines a module, section by section.  It appends its additions after the module's own
// items of each kind, so their indexes do not change.  The exception is the functions that the
// module defines, which are numbered after the imported ones.
type rewriter struct {
	copier
	checkModule, checkName string

	// The indexes of what is added, each known after its section.
	checkType uint64
	check     uint64 // the imported function
	fuel      uint64 // a global i64
	count     uint64 // a global i32, see chargeCount

	// State of the function that is being copied.
	cost      uint64 // fuel for each charge: the size of the function's code
	depth     uint64 // blocks around the next instruction
	hasCalled bool   // a call comes before the next instruction
}

func (r *rewriter) rest() { r.bytes(uint64(len(r.in))) }

func (r *rewriter) types() {
	const functionType = 0x60
	r.checkType = r.vector(1, func() {
		if r.byte() != functionType {
			r.fail(errors.New("it has a type that is not supported"))
		}
		r.vector(0, r.valueType)
		r.vector(0, r.valueType)
	})
	r.put(functionType, 0, 0)
}

// The kinds of what is imported or exported.
const functionKind, globalKind = 0, 3

func (r *rewriter) imports() {
	r.check = r.vector(1, func() {
		r.name()
		r.name()
		if r.byte() != functionKind {
			r.fail(errors.New("it imports something that is no function"))
		}
		r.number()
	})
	r.putName(r.checkModule)
	r.putName(r.checkName)
	r.put(functionKind)
	r.putNumber(r.checkType)
}

// function copies the index of a function.
func (r *rewriter) function() {
	index := r.takeNumber()
	if index >= r.check {
		index++
	}
	r.putNumber(index)
}

// global copies the index of a global.  The module must not reach the globals that Confine adds.
func (r *rewriter) global() {
	if index := r.number(); index >= r.fuel {
		r.fail(fmt.Errorf("it uses the global %d, which it does not have", index))
	}
}

// tables gives each table a maximum.  The engine has no limit of its own, but enforces the declared
// one.
func (r *rewriter) tables() {
	const withMaximum = 1
	count := r.vector(0, func() {
		kind, flag, least, most := r.byte(), r.takeByte(), r.takeNumber(), uint64(MaxTableEntries)
		if flag == withMaximum {
			most = min(r.takeNumber(), most)
		}
		if !isReference(kind) || flag > withMaximum {
			r.fail(errors.New("it has a table of a kind that is not supported"))
		}
		if least > MaxTableEntries {
			r.fail(fmt.Errorf("it has a table of %d entries, and may have %d", least, MaxTableEntries))
		}
		r.put(withMaximum)
		r.putNumber(least)
		r.putNumber(most)
	})
	if count > maxTables {
		r.fail(fmt.Errorf("it has %d tables, and may have %d", count, maxTables))
	}
}

func (r *rewriter) globals() {
	const mutable = 1
	r.fuel = r.vector(2, func() {
		r.valueType()
		r.byte()
		r.constant()
	})
	r.count = r.fuel + 1
	r.put(i64, mutable, opI64Const, 0, opEnd)
	r.put(i32, mutable, opI32Const, 0, opEnd)
}

func (r *rewriter) exports() {
	r.vector(0, func() {
		r.name()
		switch r.byte() {
		case functionKind:
			r.function()
		case globalKind:
			r.global()
		default:
			r.number()
		}
	})
}

// elements copies the segments that fill tables (section 5.5.12).
func (r *rewriter) elements() {
	const notActive, namesTable, hasExpressions = 1, 2, 4
	r.vector(0, func() {
		flags := r.number()
		if flags > notActive|namesTable|hasExpressions {
			r.fail(errMalformed)
		}
		if flags&notActive == 0 {
			if flags&namesTable != 0 {
				r.number()
			}
			r.constant() // the offset
		}
		item, kind := r.function, func() { r.byte() }
		if flags&hasExpressions != 0 {
			item, kind = r.constant, r.valueType
		}
		if flags&(notActive|namesTable) != 0 {
			kind()
		}
		r.vector(0, item)
	})
}

// constant copies a constant expression, which is one instruction.
func (r *rewriter) constant() {
	e := *r // a copy, to discard the state that is kept for functions
	e.instruction()
	r.copier = e.copier
	if r.byte() != opEnd {
		r.fail(errors.New("it has a constant expression that is not supported"))
	}
}

func (r *rewriter) code() {
	var room []byte
	r.vector(0, func() {
		body := r.take(r.takeNumber())
		f := *r
		f.copier, f.cost = copier{in: body, out: room[:0]}, uint64(len(body))
		var locals uint64
		f.vector(0, func() { locals += f.number(); f.valueType() })
		if locals > maxLocals {
			f.fail(fmt.Errorf("it has a function with %d locals, and may have %d", locals, maxLocals))
		}
		f.charge()
		for len(f.in) > 0 {
			f.instruction()
			if len(r.out)+len(f.out) > maxCodeBytes {
				f.fail(errors.New("it has too much code"))
			}
		}
		room = f.out
		if f.err != nil {
			r.fail(f.err)
		}
		r.putNumber(uint64(len(room)))
		r.put(room...)
	})
}
