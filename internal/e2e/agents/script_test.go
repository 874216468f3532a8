package agents

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/agents"
)

// script is an agent whose state is "", "1" or "22".  It has the WebAssembly instructions for each
// of these states, in that order.  The texts of the states are in its memory from address 0 on.
type script [][]byte

// save saves the state of that length.
func save(state byte) []byte {
	return []byte{0x41, state - 1, 0x41, state, 0x10, 1, 0x1a} // i32.const, i32.const, call, drop
}

// stay waits with the state of that length, for -64 to 63 milliseconds.
func stay(state byte, wake int8) []byte {
	return []byte{0x41, state - 1, 0x41, state, 0x42, byte(wake) & 0x7f, 0x10, 2, 0x1a} // 0x42 is i64.const
}

func computeForever() []byte { return []byte{0x03, 0x40, 0x0c, 0, 0x0b} } // loop, br 0, end

// signedBy assembles the module.  The agent ends in a state for which it has no instructions.
func (s script) signedBy(t *testing.T, key agents.Key) []byte {
	t.Helper()
	sized := func(b []byte) []byte { return append(binary.AppendUvarint(nil, uint64(len(b))), b...) }
	section := func(id byte, items ...string) []byte {
		body := []byte{byte(len(items))}
		for _, item := range items {
			body = append(body, item...)
		}
		return append([]byte{id}, sized(body)...)
	}
	code := []byte{0} // no locals
	for length, instructions := range s {
		ifStateHasLength := []byte{0x10, 0, 0x41, byte(length), 0x46, 0x04, 0x40}
		code = slices.Concat(code, ifStateHasLength, instructions, []byte{0x0b})
	}
	const host = "\x0cpyro_cluster"
	module, err := agents.Sign(slices.Concat([]byte("\x00asm\x01\x00\x00\x00"),
		section(1, "\x60\x00\x01\x7f", "\x60\x02\x7f\x7f\x01\x7f", "\x60\x03\x7f\x7f\x7e\x01\x7f", "\x60\x00\x00"), // types
		section(2, host+"\x05state\x00\x00", host+"\x04save\x00\x01", host+"\x04stay\x00\x02"),                     // imports
		section(3, "\x03"),     // a function of the last type
		section(5, "\x00\x01"), // a memory
		section(7, "\x06_start\x00\x03", "\x06memory\x02\x00"), // exports
		section(10, string(sized(append(code, 0x0b)))),
		section(11, "\x00\x41\x00\x0b\x03"+"122"), // data
	), key)
	if err != nil {
		t.Fatal(err)
	}
	return module
}
