package replica

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// orders is a state with a map of structs.
type orders struct{ ByID map[string]*order }

type order struct {
	Buyer string
	Seats []int
	Paid  bool
}

// BenchmarkAtomicWrite is the work of a write without its commit, with the default JSON and with json.Marshal.
func BenchmarkAtomicWrite(b *testing.B) {
	for _, shape := range []string{"numbers", "structs"} {
		for _, kilobytes := range []int{1, 100, 1000} {
			object := newShelf()
			if shape == "numbers" {
				for i := range kilobytes * 50 {
					object.Items[fmt.Sprintf("account%06d", i)] = i
				}
			}
			type both struct {
				*shelf
				orders
			}
			value := &both{object, orders{map[string]*order{}}}
			if shape == "structs" {
				for i := range kilobytes * 16 {
					value.ByID[fmt.Sprint("order", i)] = &order{"ann", []int{i, i + 1}, true}
				}
			}
			byDefault, err := asObject(value)
			if err != nil {
				b.Fatal(err)
			}
			plain := scripted{snapshot: func() ([]byte, error) { return json.Marshal(value) }}
			name := fmt.Sprintf("%s/%dKB/", shape, kilobytes)
			b.Run(name+"default", func(b *testing.B) { benchmarkAtomic(b, value, byDefault, "tea") })
			b.Run(name+"plain", func(b *testing.B) { benchmarkAtomic(b, value, plain, "tea") })
			b.Run(name+"undone", func(b *testing.B) { benchmarkAtomic(b, value, byDefault, "error") })
		}
	}
}

func benchmarkAtomic(b *testing.B, value any, object Object, item string) {
	servant, err := describe(value, nil, expose.Options{})
	if err != nil {
		b.Fatal(err)
	}
	s := newState(object, mutatingMethods(servant), slog.New(slog.DiscardHandler))
	s.isAtomic = true
	c := call{method: "add", serializer: python.Msgpack{}.ID()}
	c.args, _ = python.Msgpack{}.AppendValue(nil, []any{item})
	if err := s.prepareUndo(); err != nil {
		b.Fatal(err)
	}
	b.ReportAllocs()
	for b.Loop() {
		c.sequence++
		c.floor = c.sequence
		s.run(&c, [32]byte{})
		if _, _, err := s.snapshot(); err != nil {
			b.Fatal(err)
		}
	}
}
