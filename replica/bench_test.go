package replica

import (
	"fmt"
	"log/slog"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// benchState is a state with a bank that has so many accounts.
func benchState(b *testing.B, accounts int) *state {
	b.Helper()
	object := &bank{Accounts: make(map[string]int, accounts)}
	for i := range accounts {
		object.Accounts[fmt.Sprintf("account%06d", i)] = i
	}
	servant, err := describe(object, nil, bankOptions)
	if err != nil {
		b.Fatal(err)
	}
	return newState(object, mutatingMethods(servant), slog.New(slog.DiscardHandler))
}

// BenchmarkRun is how long a replica takes for a call, which bounds how many an object takes in a
// second.
func BenchmarkRun(b *testing.B) {
	s := benchState(b, 1000)
	args, err := python.Msgpack{}.AppendValue(nil, []any{"account000007", 1})
	if err != nil {
		b.Fatal(err)
	}
	c := call{method: "deposit", serializer: python.Msgpack{}.ID(), args: args}
	b.ReportAllocs()
	for b.Loop() {
		c.sequence++
		c.floor = c.sequence
		s.run(&c, [32]byte{})
	}
}

// BenchmarkSnapshot is how long calls wait for the snapshot of 100,000 accounts as JSON, of 2 MB.
func BenchmarkSnapshot(b *testing.B) {
	s := benchState(b, 100_000)
	for b.Loop() {
		object, _, err := s.snapshot()
		if err != nil {
			b.Fatal(err)
		}
		b.SetBytes(int64(len(object)))
	}
}
