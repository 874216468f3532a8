package wasm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
)

// copier reads a part of a module and writes it back.  Methods that begin with take only read,
// those that begin with put only write, and the others do both.  After an error it reads zeros.
type copier struct {
	in, out []byte
	err     error
}

var errMalformed = errors.New("its sections are malformed")

func (c *copier) fail(err error) {
	if c.err == nil {
		c.err, c.in = err, nil
	}
}

// end returns the output.  It fails if any input is left unread.
func (c *copier) end() ([]byte, error) {
	if len(c.in) > 0 {
		c.fail(errMalformed)
	}
	return c.out, c.err
}

func (c *copier) put(b ...byte)      { c.out = append(c.out, b...) }
func (c *copier) putNumber(n uint64) { c.out = binary.AppendUvarint(c.out, n) }

func (c *copier) putName(s string) {
	c.putNumber(uint64(len(s)))
	c.out = append(c.out, s...)
}

// putSigned writes a non-negative number as a signed LEB128.
func (c *copier) putSigned(n uint64) {
	for ; n >= 0x40; n >>= 7 {
		c.put(byte(n) | 0x80)
	}
	c.put(byte(n))
}

func (c *copier) take(n uint64) []byte {
	if n > uint64(len(c.in)) {
		c.fail(errMalformed)
		return nil
	}
	b := c.in[:n]
	c.in = c.in[n:]
	return b
}

func (c *copier) takeByte() byte {
	if b := c.take(1); len(b) > 0 {
		return b[0]
	}
	return 0
}

// takeNumber reads an unsigned number of 32 bits.
func (c *copier) takeNumber() uint64 {
	n, size := binary.Uvarint(c.in)
	if size <= 0 || n > math.MaxUint32 {
		c.fail(errMalformed)
		return 0
	}
	c.in = c.in[size:]
	return n
}

func (c *copier) bytes(n uint64) { c.put(c.take(n)...) }
func (c *copier) name()          { c.bytes(c.number()) }

func (c *copier) byte() byte {
	b := c.takeByte()
	c.put(b)
	return b
}

// number copies an unsigned number of 32 bits, in its shortest form.
func (c *copier) number() uint64 {
	n := c.takeNumber()
	c.putNumber(n)
	return n
}

func (c *copier) numbers(count int) {
	for range count {
		c.number()
	}
}

// signed copies a signed number, and reports whether it is negative.
func (c *copier) signed() (negative bool) {
	for {
		if b := c.byte(); b < 0x80 {
			return b >= 0x40
		}
	}
}

// vector copies a count and calls item for each item.  The count is raised by added, for items that
// the caller puts behind the others.  It returns the count as it was.
func (c *copier) vector(added uint64, item func()) uint64 {
	count := c.takeNumber()
	c.putNumber(count + added)
	for i := uint64(0); i < count && c.err == nil; i++ {
		item()
	}
	return count
}

// Types of values, and of a block without any.
const (
	i32       = 0x7f
	i64       = 0x7e
	v128      = 0x7b
	funcref   = 0x70
	externref = 0x6f
	noValue   = 0x40
)

func isReference(t byte) bool { return t == funcref || t == externref }
func isValueType(t byte) bool { return (t >= v128 && t <= i32) || isReference(t) }

func (c *copier) valueType() {
	if t := c.byte(); !isValueType(t) {
		c.fail(fmt.Errorf("it has values of the type %#x, which is not supported", t))
	}
}

// blockType copies the type of a block: none, that of one value, or the index of a function's type.
func (c *copier) blockType() {
	if len(c.in) > 0 && (c.in[0] == noValue || isValueType(c.in[0])) {
		c.byte()
	} else if c.signed() {
		c.fail(errors.New("it has a block of a type that is not supported"))
	}
}
