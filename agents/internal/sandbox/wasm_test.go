package sandbox

import (
	"encoding/binary"
	"slices"
)

// Modules for tests, written by hand: WebAssembly core specification, chapter 5.

// Types of functions that modules import: how many i32 they take, and whether they return one.
// Only stay has another one.
type imported struct {
	module, name string
	params       int
	returns      bool
}

// Instructions, and what they are made of.
func i32(n int) []byte { return append([]byte{0x41}, signed(n)...) } // i32.const

func call(function int) []byte { return append([]byte{0x10}, unsigned(function)...) }

func drop() []byte { return []byte{0x1a} }

// compute counts at address 1024 until the i32 wraps around to 0.  That takes seconds at least,
// longer than the tests allow.  A module that nobody stops goes on without an error.
func compute() []byte {
	counter := slices.Concat(i32(1024), []byte{0x28, 2, 0}) // i32.load
	return slices.Concat(
		[]byte{0x03, 0x40},                                   // loop
		i32(1024), counter, i32(1), []byte{0x6a, 0x36, 2, 0}, // i32.add, i32.store
		counter, []byte{0x0d, 0, 0x0b}, // br_if 0, end
	)
}

func unsigned(n int) []byte { return binary.AppendUvarint(nil, uint64(n)) }

func signed(n int) (b []byte) {
	for {
		low := byte(n & 0x7f)
		if n >>= 7; n == 0 && low&0x40 == 0 || n == -1 && low&0x40 != 0 {
			return append(b, low)
		}
		b = append(b, low|0x80)
	}
}

// assemble returns a module with one page of memory, which has data from address 0 on.  It runs the
// code.
func assemble(functions []imported, data string, code ...[]byte) []byte {
	types, imports := [][]byte{{0x60, 0, 0}}, [][]byte{}
	for _, f := range functions {
		t := append([]byte{0x60, byte(f.params)}, slices.Repeat([]byte{0x7f}, f.params)...)
		if t = append(t, 0); f.returns {
			t[len(t)-1] = 1
			t = append(t, 0x7f)
		}
		imports = append(imports, slices.Concat(text(f.module), text(f.name), []byte{0}, unsigned(len(types))))
		types = append(types, t)
	}
	body := slices.Concat([]byte{0}, slices.Concat(code...), []byte{0x0b}) // no locals, code, end
	return slices.Concat([]byte("\x00asm\x01\x00\x00\x00"),
		section(1, types...), section(2, imports...),
		section(3, []byte{0}),    // a function of type 0
		section(5, []byte{0, 1}), // a memory
		section(7, slices.Concat(text("memory"), []byte{2, 0}), slices.Concat(text("_start"), []byte{0}, unsigned(len(functions)))),
		section(10, slices.Concat(unsigned(len(body)), body)),
		section(11, slices.Concat([]byte{0}, i32(0), []byte{0x0b}, text(data))),
	)
}

func text(s string) []byte { return append(unsigned(len(s)), s...) }

func section(id byte, items ...[]byte) []byte {
	body := append(unsigned(len(items)), slices.Concat(items...)...)
	return slices.Concat([]byte{id}, unsigned(len(body)), body)
}
