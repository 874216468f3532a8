package workload

import (
	"math"
	"testing"

	"github.com/anishathalye/porcupine"
)

// TestModel holds the checker itself to a few histories that it must tell apart.
func TestModel(t *testing.T) {
	t.Parallel()
	op := func(call, ret int64, in request, out response) porcupine.Operation {
		in.name = "n"
		return porcupine.Operation{Input: in, Output: out, Call: call, Return: ret}
	}
	never := int64(math.MaxInt64)
	for _, test := range []struct {
		name string
		ops  []porcupine.Operation
		want bool
	}{
		{"sees what was registered", []porcupine.Operation{
			op(0, 1, request{action: register, port: 1}, response{}), op(2, 3, request{action: lookup}, response{port: 1})}, true},
		{"stale read", []porcupine.Operation{
			op(0, 1, request{action: register, port: 1}, response{}), op(2, 3, request{action: register, port: 2}, response{}),
			op(4, 5, request{action: lookup}, response{port: 1})}, false},
		{"lost registration", []porcupine.Operation{
			op(0, 1, request{action: register, port: 1}, response{}), op(2, 3, request{action: lookup}, response{refused: true})}, false},
		{"two safe registrations", []porcupine.Operation{
			op(0, 5, request{action: registerSafe, port: 1}, response{}), op(1, 6, request{action: registerSafe, port: 2}, response{})}, false},
		{"unknown write seen later", []porcupine.Operation{
			op(0, never, request{action: register, port: 1}, response{unknown: true}), op(2, 3, request{action: lookup}, response{refused: true}),
			op(4, 5, request{action: lookup}, response{port: 1})}, true},
		{"unknown write undone", []porcupine.Operation{
			op(0, never, request{action: register, port: 1}, response{unknown: true}), op(2, 3, request{action: lookup}, response{port: 1}),
			op(4, 5, request{action: lookup}, response{refused: true})}, false},
		{"exchange", []porcupine.Operation{
			op(0, 1, request{action: register, port: 1}, response{}), op(2, 3, request{action: exchange, port: 2, seen: seen{port: 1}}, response{}),
			op(4, 5, request{action: exchange, port: 3, seen: seen{port: 1}}, response{refused: true}), op(6, 7, request{action: lookup}, response{port: 2})}, true},
		{"exchange of what was gone", []porcupine.Operation{
			op(0, 1, request{action: register, port: 1}, response{}), op(2, 3, request{action: exchange, port: 2}, response{})}, false},
		{"safe registration that ran twice", []porcupine.Operation{
			op(0, 9, request{action: registerSafe, port: 1}, response{refused: true}), op(10, 11, request{action: lookup}, response{port: 1})}, false},
	} {
		if got := porcupine.CheckOperations(model, test.ops); got != test.want {
			t.Errorf("%s: linearizable %t, want %t", test.name, got, test.want)
		}
	}
}
