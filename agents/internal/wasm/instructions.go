package wasm

import "fmt"

// The instructions that are written, or that have operands in the code (section 5.4).
const (
	opUnreachable  = 0x00
	opNop          = 0x01
	opBlock        = 0x02
	opLoop         = 0x03
	opIf           = 0x04
	opElse         = 0x05
	opEnd          = 0x0b
	opBr           = 0x0c
	opBrIf         = 0x0d
	opBrTable      = 0x0e
	opReturn       = 0x0f
	opCall         = 0x10
	opCallIndirect = 0x11
	opDrop         = 0x1a
	opSelect       = 0x1b
	opSelectTyped  = 0x1c
	opLocalGet     = 0x20
	opLocalSet     = 0x21
	opLocalTee     = 0x22
	opGlobalGet    = 0x23
	opGlobalSet    = 0x24
	opTableGet     = 0x25
	opTableSet     = 0x26
	opFirstAccess  = 0x28 // loads and stores
	opLastAccess   = 0x3e
	opMemorySize   = 0x3f
	opMemoryGrow   = 0x40
	opI32Const     = 0x41
	opI64Const     = 0x42
	opF32Const     = 0x43
	opF64Const     = 0x44
	opFirstNumeric = 0x45
	opI64LessThan  = 0x53
	opI64Sub       = 0x7d
	opI64OfI32     = 0xad // i64.extend_i32_u
	opLastNumeric  = 0xc4
	opRefNull      = 0xd0
	opRefIsNull    = 0xd1
	opRefFunc      = 0xd2
	opMisc         = 0xfc // prefix; a sub-opcode follows
	opVector       = 0xfd // prefix; a sub-opcode follows
)

// instruction copies one instruction.
func (r *rewriter) instruction() {
	op := r.takeByte()
	if op == opMisc {
		r.misc()
		return
	}
	if r.hasCalled && r.mayReturn(op) {
		r.charge()
	}
	r.put(op)
	switch op {
	case opUnreachable, opNop, opElse, opReturn, opDrop, opSelect, opRefIsNull:
	case opBlock, opIf, opLoop:
		r.depth++
		r.blockType()
		if op == opLoop {
			r.charge()
		}
	case opEnd:
		r.depth--
	case opBr, opBrIf, opLocalGet, opLocalSet, opLocalTee, opTableGet, opTableSet, opMemorySize, opMemoryGrow:
		r.number()
	case opBrTable:
		r.vector(0, func() { r.number() })
		r.number()
	case opCall, opRefFunc:
		r.hasCalled = r.hasCalled || op == opCall
		r.function()
	case opCallIndirect:
		r.hasCalled = true
		r.numbers(2)
	case opSelectTyped:
		r.vector(0, r.valueType)
	case opGlobalGet, opGlobalSet:
		r.global()
	case opI32Const, opI64Const:
		r.signed()
	case opF32Const:
		r.bytes(4)
	case opF64Const:
		r.bytes(8)
	case opRefNull:
		r.valueType()
	case opVector:
		r.vectorInstruction()
	default:
		if op >= opFirstAccess && op <= opLastAccess {
			r.numbers(2) // alignment and offset
		} else if op < opFirstNumeric || op > opLastNumeric {
			r.fail(fmt.Errorf("it has the instruction %#x, which is not supported", op))
		}
	}
}

// mayReturn reports whether the instruction whose first byte was taken may leave the function.
func (r *rewriter) mayReturn(op byte) bool {
	labels, count := copier{in: r.in}, uint64(1)
	switch op {
	case opBrTable:
		count += labels.takeNumber()
	case opBr, opBrIf:
	default:
		return op == opReturn || (op == opEnd && r.depth == 0)
	}
	for ; count > 0 && labels.err == nil; count-- {
		if labels.takeNumber() == r.depth {
			return true
		}
	}
	return false
}

// miscs describes the instructions behind opMisc.  The first eight convert numbers.
var miscs = [...]struct {
	indexes int  // number of index operands after the opcode
	counted bool // the last operand is a number of bytes or entries
}{
	8:  {2, true},  // memory.init
	9:  {1, false}, // data.drop
	10: {2, true},  // memory.copy
	11: {1, true},  // memory.fill
	12: {2, true},  // table.init
	13: {1, false}, // elem.drop
	14: {2, true},  // table.copy
	15: {1, true},  // table.grow
	16: {1, false}, // table.size
	17: {1, true},  // table.fill
}

// misc copies an instruction whose opMisc was taken.
func (r *rewriter) misc() {
	op := r.takeNumber()
	if op >= uint64(len(miscs)) {
		r.fail(fmt.Errorf("it has the instruction %#x %d, which is not supported", opMisc, op))
		return
	}
	if miscs[op].counted {
		r.chargeCount()
	}
	r.put(opMisc, byte(op))
	r.numbers(miscs[op].indexes)
}

// vectorInstruction copies what follows opVector (section 5.4.8).
func (r *rewriter) vectorInstruction() {
	switch op := r.number(); {
	case op <= 11 || op == 92 || op == 93: // loads and stores
		r.numbers(2)
	case op <= 13: // v128.const, i8x16.shuffle
		r.bytes(16)
	case op >= 21 && op <= 34: // a lane is extracted or replaced
		r.byte()
	case op >= 84 && op <= 91: // a lane is loaded or stored
		r.numbers(2)
		r.byte()
	case op > 255:
		r.fail(fmt.Errorf("it has the instruction %#x %d, which is not supported", opVector, op))
	}
}

// fuelPerCheck is the fuel that a module gets at each call of the check.  One unit is a byte of
// code that may have run, or a byte or an entry that was copied.
const fuelPerCheck = 1 << 18

// charge emits code that consumes fuel, and calls the check when none is left.
//
// Each charge costs the size of the function.  There is one at the start of each loop iteration, at
// the start of each function, and at each exit of a function that may have called another.  All
// three are needed to guarantee that at most one function's code runs between two charges.
func (r *rewriter) charge() {
	r.putWith(opGlobalGet, r.fuel)
	r.put(opI64Const)
	r.putSigned(r.cost)
	r.pay()
}

// chargeCount is like charge, but the cost is the number on top of the stack, which stays there.
func (r *rewriter) chargeCount() {
	r.putWith(opGlobalSet, r.count)
	r.putWith(opGlobalGet, r.count)
	r.putWith(opGlobalGet, r.fuel)
	r.putWith(opGlobalGet, r.count)
	r.put(opI64OfI32)
	r.pay()
}

// pay emits code that subtracts the cost on the stack from the fuel below it.
func (r *rewriter) pay() {
	r.put(opI64Sub)
	r.putWith(opGlobalSet, r.fuel)
	r.putWith(opGlobalGet, r.fuel)
	r.put(opI64Const, 0, opI64LessThan, opIf, noValue)
	r.putWith(opCall, r.check)
	r.put(opI64Const)
	r.putSigned(fuelPerCheck)
	r.putWith(opGlobalSet, r.fuel)
	r.put(opEnd)
}

// putWith writes an instruction with an index.
func (r *rewriter) putWith(op byte, index uint64) {
	r.put(op)
	r.putNumber(index)
}
