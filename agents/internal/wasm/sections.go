// Package wasm parses the sections of WebAssembly modules, and instruments modules so that an
// engine can enforce limits on them.  It implements the binary format of the WebAssembly core
// specification 2.0, chapter 5.  Validation is left to the engine.
package wasm

import (
	"bytes"
	"encoding/binary"
	"errors"
)

const preamble = "\x00asm\x01\x00\x00\x00" // magic and version

// The ids of sections.
const (
	CustomSection = iota
	typeSection
	importSection
	functionSection
	tableSection
	memorySection
	globalSection
	exportSection
	startSection
	elementSection
	codeSection
	dataSection
	dataCountSection
)

// Section is a part of a module.
type Section struct {
	ID     byte
	Offset int    // position of the section's ID byte in the module
	Body   []byte // a part of the module, not a copy
}

// Sections returns the sections of a module, in order.
func Sections(module []byte) ([]Section, error) {
	if !bytes.HasPrefix(module, []byte(preamble)) {
		return nil, errors.New("this is no WebAssembly module")
	}
	var all []Section
	for at := len(preamble); at < len(module); {
		size, n := binary.Uvarint(module[at+1:])
		start := at + 1 + n
		if n <= 0 || size > uint64(len(module)-start) {
			return nil, errors.New("the module is cut off")
		}
		if len(all) == maxSections {
			return nil, errors.New("the module has too many sections")
		}
		all = append(all, Section{module[at], at, module[start:][:size:size]})
		at = start + int(size)
	}
	return all, nil
}

// maxSections bounds the memory that Sections takes.  Compilers write some twenty.
const maxSections = 1000

// AppendSection appends a section to a module.
func AppendSection(module []byte, id byte, body []byte) []byte {
	return append(binary.AppendUvarint(append(module, id), uint64(len(body))), body...)
}
