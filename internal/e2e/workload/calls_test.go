package workload

import (
	"math"
	"testing"

	"github.com/anishathalye/porcupine"
)

// TestSharedModel holds the checker to histories that it must tell apart.
func TestSharedModel(t *testing.T) {
	t.Parallel()
	op := func(call, ret int64, in sharedCall, out sharedAnswer) porcupine.Operation {
		return porcupine.Operation{Input: in, Output: out, Call: call, Return: ret}
	}
	add, count := sharedCall{method: "add", number: 2}, sharedCall{method: "count"}
	for _, tt := range []struct {
		name string
		ops  []porcupine.Operation
		want bool
	}{
		{"good", []porcupine.Operation{op(0, 1, add, sharedAnswer{number: 2}), op(2, 3, count, sharedAnswer{number: 2})}, true},
		{"an old answer", []porcupine.Operation{op(0, 1, add, sharedAnswer{number: 2}), op(2, 3, count, sharedAnswer{})}, false},
		{"a call that ran twice", []porcupine.Operation{op(0, 1, add, sharedAnswer{number: 4})}, false},
		{"money from nowhere", []porcupine.Operation{op(0, 1, sharedCall{method: "move", move: [3]int{0, 1, 101}}, sharedAnswer{})}, false},
		{"unknown, and seen", []porcupine.Operation{op(0, math.MaxInt64, add, sharedAnswer{unknown: true}), op(2, 3, count, sharedAnswer{number: 2})}, true},
	} {
		if got := porcupine.CheckOperations(sharedModel, tt.ops); got != tt.want {
			t.Errorf("%s: linearizable %t, want %t", tt.name, got, tt.want)
		}
	}
}
