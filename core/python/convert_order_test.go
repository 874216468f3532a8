package python_test

import (
	"fmt"
	"net/netip"
	"reflect"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Replicas compare their errors, so none may depend on the order of a map.
func TestErrorsDoNotDependOnMapOrder(t *testing.T) {
	t.Parallel()
	prices := map[string]any{"bread": int64(1), "coffee": 4.5, "milk": "2", "rice": int64(2), "tea": 3.5}
	convert := func(out, value any) func() error { return func() error { return python.Convert(out, value) } }
	for name, fail := range map[string]func() error{
		"values":     convert(new(map[string]int), prices),
		"keys":       convert(new(map[int]any), prices),
		"attributes": convert(new(map[string]int), python.ClassDict{Class: "shop.Prices", Attrs: prices}),
		"nested":     convert(new(map[string]map[string]int), map[string]any{"a": prices, "b": prices, "c": prices}),
		"fields":     convert(new(struct{ Tea, Milk, Coffee int }), prices),
		"no field":   convert(new(struct{ Salt int }), prices),
		"set":        convert(new([]int), python.Set{1.5, "a", 2.5}),
		"None": func() error {
			_, err := python.PrepareArgument(reflect.TypeFor[map[string]int](), map[string]any{"a": nil, "b": nil, "c": nil})
			return err
		},
		"result": func() error {
			_, err := python.Msgpack{}.AppendValue(nil, map[string]any{"a": make(chan int), "b": func() {}, "c": make(chan bool)})
			return err
		},
		"result with other keys": func() error {
			_, err := python.Msgpack{}.AppendValue(nil, map[int]any{1: make(chan int), 2: func() {}, 3: make(chan bool)})
			return err
		},
	} {
		want := fail()
		for range 200 {
			if got := fail(); got == nil || got.Error() != fmt.Sprint(want) {
				t.Errorf("%s: got %v after %v, want the same error", name, got, want)
				break
			}
		}
	}
}

func TestKeysThatBecomeEqualDoNotDependOnMapOrder(t *testing.T) {
	t.Parallel()
	for range 200 {
		var got map[netip.Addr]int
		err := python.Convert(&got, map[string]any{"0::1": int64(1), "00::1": int64(2), "::1": int64(3)})
		if err != nil || got[netip.IPv6Loopback()] != 3 {
			t.Fatalf("got %v, %v, want the value of the greatest key", got, err)
		}
	}
}
