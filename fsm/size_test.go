package fsm

import (
	"math"
	"strings"
	"testing"
)

// EntrySize is exact on both sides of each length or number at which msgpack takes a longer form.
func TestEntrySize(t *testing.T) {
	t.Parallel()
	var commands []Command
	for bits := range 63 {
		for _, n := range []int64{1<<bits - 1, 1 << bits, 1<<bits + 1} {
			commands = append(commands, Command{Kind: KindNoop, Time: n, Sequence: uint64(n)}, Command{Kind: KindNoop, Time: -n})
			if bits <= 16 {
				commands = append(commands,
					Command{Kind: KindRegister, Name: strings.Repeat("x", int(n)), Tags: make([]string, n)},
					Command{Kind: KindAppend, Events: []NewEvent{{Data: make([]byte, n)}}})
			}
		}
	}
	commands = append(commands, Command{Kind: KindNoop, Time: math.MinInt64, Sequence: math.MaxUint64})
	for i := range commands {
		entry, err := EncodeEntry(commands[i : i+1])
		if err != nil {
			t.Fatal(err)
		}
		if got, err := EntrySize(commands[i : i+1]); got != len(entry) || err != nil {
			t.Errorf("command %d: got %d, %v, want %d", i, got, err, len(entry))
		}
	}
}
