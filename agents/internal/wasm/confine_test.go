package wasm

import (
	"bytes"
	"context"
	"encoding/binary"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/tetratelabs/wazero"
)

// Modules are written by hand here.  Each of their functions returns an i32 and has an i32 as its
// local.

func code(parts ...[]byte) []byte { return slices.Concat(parts...) }
func number(n int) []byte         { return binary.AppendUvarint(nil, uint64(n)) }
func name(s string) []byte        { return append(number(len(s)), s...) }

func constant(n int) []byte {
	c := copier{out: []byte{opI32Const}}
	c.putSigned(uint64(n))
	return c.out
}

func section(id byte, items ...[]byte) []byte {
	return AppendSection(nil, id, code(number(len(items)), code(items...)))
}

// assemble returns a module that imports host.seven as function 0, and exports the first of its own
// as run.  The sections in more replace those of their kind.
func assemble(functions [][]byte, more ...[]byte) []byte {
	var types, bodies [][]byte
	for _, f := range functions {
		types, bodies = append(types, []byte{0}), append(bodies, name(string(code([]byte{1, 1, i32}, f, []byte{opEnd}))))
	}
	byID := make(map[byte][]byte)
	for _, s := range append([][]byte{
		section(typeSection, []byte{0x60, 0, 1, i32}),
		section(importSection, code(name("host"), name("seven"), []byte{functionKind, 0})),
		section(functionSection, types...),
		section(memorySection, []byte{0, 16}),
		section(exportSection, code(name("run"), []byte{functionKind, 1})),
		section(codeSection, bodies...),
	}, more...) {
		byID[s[0]] = s
	}
	module := []byte(preamble)
	for id := range byte(20) {
		module = append(module, byID[id]...)
	}
	return module
}

// creating guards a global variable of wazero, as in the package sandbox.
var creating sync.Mutex

// run confines a module and runs it.  It returns the result, and how often the check was called.
func run(t *testing.T, module []byte) (result uint64, checks int) {
	t.Helper()
	confined, err := Confine(module, "host", "check")
	if err != nil {
		t.Fatal(err)
	}
	creating.Lock()
	r := wazero.NewRuntime(t.Context())
	creating.Unlock()
	defer r.Close(t.Context())
	host := r.NewHostModuleBuilder("host")
	host.NewFunctionBuilder().WithFunc(func() uint32 { return 7 }).Export("seven")
	host.NewFunctionBuilder().WithFunc(func() { checks++ }).Export("check")
	if _, err := host.Instantiate(t.Context()); err != nil {
		t.Fatal(err)
	}
	m, err := r.Instantiate(t.Context(), confined)
	if err != nil {
		t.Fatal(err)
	}
	results, err := m.ExportedFunction("run").Call(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return results[0], checks
}

const opI32Add, opI32LessThan = 0x6a, 0x48

// A module calls the check about once for each tank of work, whatever kind of work that is.
func TestChecks(t *testing.T) {
	t.Parallel()
	const turns = 100_000
	loop := code([]byte{opLoop, noValue, opLocalGet, 0}, constant(1), []byte{opI32Add, opLocalTee, 0},
		constant(turns), []byte{opI32LessThan, opBrIf, 0, opEnd, opLocalGet, 0})
	long := code(bytes.Repeat([]byte{opNop}, fuelPerCheck/4), constant(1))
	fill := code(constant(0), constant(1), constant(fuelPerCheck+1), []byte{opMisc, 11, 0})
	for _, tt := range []struct {
		name        string
		functions   [][]byte
		result      uint64
		least, most int
	}{
		{"nothing", [][]byte{constant(3)}, 3, 1, 1},
		{"a loop", [][]byte{loop}, turns, turns * len(loop) / fuelPerCheck, 2 * turns * len(loop) / fuelPerCheck},
		{"calls", [][]byte{code(constant(0), bytes.Repeat([]byte{opCall, 2, opI32Add}, 40)), long}, 40, 9, 12},
		{"filling memory", [][]byte{code(bytes.Repeat(fill, 10), constant(fuelPerCheck), []byte{0x2d, 0, 0})}, 1, 11, 11}, // i32.load8_u
	} {
		if result, checks := run(t, assemble(tt.functions)); result != tt.result || checks < tt.least || checks > tt.most {
			t.Errorf("%s: got %d after %d checks, want %d after %d to %d", tt.name, result, checks, tt.result, tt.least, tt.most)
		}
	}
}

// What a function does after a call is checked, too, in whatever way it ends.
func TestChecksOnTheWayBack(t *testing.T) {
	t.Parallel()
	for name, end := range map[string][]byte{
		"end":      nil,
		"return":   {opReturn},
		"br":       code([]byte{opBlock, noValue}, constant(1), []byte{opBr, 1, opEnd}),
		"br_if":    code(constant(1), []byte{opBrIf, 0}),
		"br_table": code([]byte{opBlock, i32}, constant(1), constant(1), []byte{opBrTable, 1, 0, 1, opEnd, opDrop}),
	} {
		long := code([]byte{opCall, 0}, bytes.Repeat([]byte{opNop}, fuelPerCheck), end)
		if _, checks := run(t, assemble([][]byte{long})); checks != 2 {
			t.Errorf("%s: got %d checks, want one at the beginning and one at the end", name, checks)
		}
	}
}

// The added import moves the module's own functions, wherever they are named.
func TestFunctionsStayWhatTheyAre(t *testing.T) {
	t.Parallel()
	table := section(tableSection, []byte{funcref, 0, 1})
	indirect := code(constant(0), []byte{opCallIndirect, 0, 0})
	offset, second := code(constant(0), []byte{opEnd}), []byte{opRefFunc, 2, opEnd}
	for _, tt := range []struct {
		name string
		run  []byte
		more [][]byte
		want uint64
	}{
		{"an import", []byte{opCall, 0}, nil, 7},
		{"a call", []byte{opCall, 2}, nil, 2},
		{"a table", indirect, [][]byte{table, section(elementSection, code([]byte{0}, offset, []byte{1, 2}))}, 2},
		{"an import in a table", indirect, [][]byte{table, section(elementSection, code([]byte{2, 0}, offset, []byte{0, 1, 0}))}, 7},
		{"a table of expressions", indirect, [][]byte{table, section(elementSection, code([]byte{4}, offset, []byte{1}, second))}, 2},
		{
			"a global", code(constant(0), []byte{opGlobalGet, 0, opTableSet, 0}, indirect),
			[][]byte{table, section(globalSection, code([]byte{funcref, 0}, second))}, 2,
		},
		{
			"a reference", code(constant(0), []byte{opRefFunc, 2, opTableSet, 0}, indirect),
			[][]byte{table, section(elementSection, []byte{3, 0, 1, 2})}, 2,
		},
	} {
		if got, _ := run(t, assemble([][]byte{tt.run, constant(2), constant(3)}, tt.more...)); got != tt.want {
			t.Errorf("%s: got %d, want %d", tt.name, got, tt.want)
		}
	}
}

func TestRefused(t *testing.T) {
	t.Parallel()
	with := func(more ...[]byte) []byte { return assemble([][]byte{constant(0)}, more...) }
	doing := func(b ...byte) []byte { return assemble([][]byte{b}) }
	for _, tt := range []struct {
		module []byte
		want   string
	}{
		{[]byte("hello"), "no WebAssembly module"},
		{with()[:30], "cut off"},
		{code(with(), bytes.Repeat(section(CustomSection), maxSections)), "too many sections"},
		{code(with(), section(memorySection)), "malformed"},
		{with(section(13)), "section of the kind 13"},
		{with(section(importSection, code(name("host"), name("memory"), []byte{2, 0, 1}))), "no function"},
		{with(section(exportSection, code(name("g"), []byte{globalKind, 0}))), "the global 0"},
		{with(section(globalSection, code([]byte{i32, 0}, constant(1), constant(1), []byte{opI32Add, opEnd}))), "constant expression"},
		{doing(opGlobalGet, 1), "the global 1"},
		{doing(0x12, 1), "instruction 0x12"},
		{doing(opMisc, 18), "instruction 0xfc 18"},
		{doing(opVector, 0x80, 2), "instruction 0xfd 256"},
		{doing(opBlock, 0x69), "block of a type"},
		{doing(opF64Const), "malformed"},
		{with(section(codeSection, name(string(code([]byte{1}, number(maxLocals+1), []byte{i32, opEnd}))))), "50001 locals"},
	} {
		if _, err := Confine(tt.module, "host", "check"); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("got %v, want an error with %q", err, tt.want)
		}
	}
}

// TestSpecification confines the modules of the specification's tests, which come with wazero and
// have every instruction.  What was valid must stay so.
func TestSpecification(t *testing.T) {
	t.Parallel()
	dir, err := exec.CommandContext(t.Context(), "go", "list", "-m", "-f", "{{.Dir}}", "github.com/tetratelabs/wazero").Output()
	if err != nil {
		t.Fatal(err)
	}
	files, err := filepath.Glob(filepath.Join(string(bytes.TrimSpace(dir)), "internal/integration_test/spectest/v2/testdata/*.wasm"))
	if err != nil {
		t.Fatal(err)
	}
	r := wazero.NewRuntimeWithConfig(t.Context(), wazero.NewRuntimeConfigInterpreter())
	defer r.Close(context.WithoutCancel(t.Context()))
	valid := 0
	for _, file := range files {
		module, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		confined, err := Confine(module, "host", "check")
		if _, invalid := r.CompileModule(t.Context(), module); invalid != nil || err != nil && strings.Contains(err.Error(), "no function") {
			continue
		}
		if valid++; err == nil {
			_, err = r.CompileModule(t.Context(), confined)
		}
		if err != nil {
			t.Errorf("%s: %v", filepath.Base(file), err)
		}
	}
	if valid < 1000 {
		t.Errorf("found %d valid modules, want more than 1000", valid)
	}
}

// FuzzConfine: what Confine writes it can read.
func FuzzConfine(f *testing.F) {
	f.Add(assemble([][]byte{code([]byte{opLoop, noValue, opCall, 0, opDrop, opEnd}, constant(300))},
		section(tableSection, []byte{funcref, 0, 1}), section(elementSection, []byte{3, 0, 1, 1}),
		section(globalSection, code([]byte{i32, 1}, constant(1), []byte{opEnd}))))
	f.Fuzz(func(t *testing.T, module []byte) {
		once, err := Confine(module, "host", "check")
		if err != nil {
			return
		}
		if _, err := Confine(once, "host", "check"); err != nil {
			t.Errorf("% x: confined again: %v", once, err)
		}
	})
}
