package sandbox

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/agents/internal/wasm"
)

const tableSection, funcref = 4, 0x70

// withTables adds tables to a module of assemble.
func withTables(module []byte, tables ...[]byte) []byte {
	memory := section(5, []byte{0, 1})
	return bytes.Replace(module, memory, concat(section(tableSection, tables...), memory), 1)
}

func table(least int) []byte { return concat([]byte{funcref, 0}, unsigned(least)) }

func TestTables(t *testing.T) {
	t.Parallel()
	// grows returns a module that traps if its table does not grow by n entries.
	grows := func(n int) []byte {
		return assemble(nil, "", []byte{0xd0, funcref}, i32(n), []byte{0xfc, 15, 0}, // ref.null, table.grow
			i32(-1), []byte{0x46, 0x04, 0x40, 0x00, 0x0b}) // eq, if, unreachable, end
	}
	const refused, trapped = "this is no module that can run here: ", "wasm error: unreachable"
	r := runners(t)["this process"]
	for _, tt := range []struct {
		name   string
		module []byte
		reason string
	}{
		{"grows to the limit", withTables(grows(wasm.MaxTableEntries-1), table(1)), ""},
		{"grows beyond it", withTables(grows(wasm.MaxTableEntries), table(1)), trapped},
		{"declares more", withTables(grows(wasm.MaxTableEntries), concat([]byte{funcref, 1, 1}, unsigned(2*wasm.MaxTableEntries))), trapped},
		{"declares less", withTables(grows(2), []byte{funcref, 1, 1, 2}), trapped},
		{"begins beyond it", withTables(grows(0), table(wasm.MaxTableEntries+1)), refused + "it has a table of 262145 entries"},
		{"many", withTables(grows(0), slices.Repeat([][]byte{table(1)}, 5)...), refused + "it has 5 tables"},
		{"of an unknown kind", withTables(grows(0), []byte{0x7f, 0, 1}), refused + "it has a table of a kind"},
	} {
		_, err := r.Run(t.Context(), visitOf(tt.module), &fakeWorld{module: tt.module})
		stop, _ := errors.AsType[*Stop](err)
		if tt.reason == "" && err != nil || tt.reason != "" && (stop == nil || !strings.HasPrefix(stop.Reason, tt.reason)) {
			t.Errorf("%s: got %v, want %q", tt.name, err, tt.reason)
		}
	}
}
