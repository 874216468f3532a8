package workload

import (
	"errors"
	"math"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/pyro-cluster/pyro-cluster/naming"
)

// TestWatchedModel holds the checker of watches to histories that it must tell apart.  The clients'
// part of each is linearizable, so that the verdict depends on the changes.
func TestWatchedModel(t *testing.T) {
	t.Parallel()
	const name = checkedPrefix + "n"
	type ops = []porcupine.Operation
	type changes = []heard
	op := func(call, ret int64, a action, port int, out response) porcupine.Operation {
		return porcupine.Operation{Input: request{action: a, name: name, port: port}, Output: out, Call: call, Return: ret}
	}
	did := func(call, ret int64, a action, port int) porcupine.Operation {
		return op(call, ret, a, port, response{})
	}
	lost := func(call int64, a action, port int) porcupine.Operation {
		return op(call, math.MaxInt64, a, port, response{unknown: true})
	}
	found := func(call, ret int64, port int, revision uint64) porcupine.Operation {
		return op(call, ret, lookup, 0, response{port: port, seen: seen{port, revision}})
	}
	refused := func(call, ret int64, a action, port int) porcupine.Operation {
		return op(call, ret, a, port, response{refused: true})
	}
	change := func(at time.Duration, revision uint64, action, name, uri string) heard {
		return heard{naming.Change{Revision: revision, Action: action, Name: name, URI: uri}, at}
	}
	set := func(at time.Duration, revision uint64, port int) heard {
		return change(at, revision, "registered", name, URIOf(port).String())
	}
	gone := func(at time.Duration, revision uint64) heard { return change(at, revision, "removed", name, "") }

	inTurn := ops{did(0, 1, register, 1), did(2, 3, register, 2), did(4, 5, remove, 0)}
	atOnce := ops{did(0, 5, register, 1), did(1, 6, register, 2)}
	for _, test := range []struct {
		name    string
		ops     ops
		changes changes
		want    bool
	}{
		{"in time", inTurn, changes{set(1, 1, 1), set(3, 2, 2), gone(5, 3)}, true},
		{"late", inTurn, changes{set(90, 1, 1), set(90, 2, 2), gone(90, 3)}, true},
		{"reordered", inTurn, changes{set(9, 1, 2), set(9, 2, 1), gone(9, 3)}, false},
		{"skipped", inTurn, changes{set(9, 2, 2), gone(9, 3)}, false},
		{"last one skipped", inTurn, changes{set(9, 1, 1), set(9, 2, 2)}, false},
		{"all skipped", inTurn, nil, false},
		{"repeated", inTurn, changes{set(9, 1, 1), set(9, 1, 1), set(9, 2, 2), gone(9, 3)}, false},
		{"removal repeated", inTurn, changes{set(9, 1, 1), set(9, 2, 2), gone(9, 3), gone(9, 3)}, false},
		{"invented", inTurn, changes{set(9, 1, 1), set(9, 2, 7), set(9, 3, 2), gone(9, 4)}, false},
		{"invented at the end", inTurn, changes{set(9, 1, 1), set(9, 2, 2), gone(9, 3), set(9, 4, 7)}, false},
		{"removal invented", inTurn, changes{set(9, 1, 1), gone(9, 2), set(9, 3, 2), gone(9, 4)}, false},
		{"invented for a name that nobody used", nil, changes{set(9, 1, 1)}, false},
		{"name that is not checked", nil, changes{change(9, 1, "removed", "other", "")}, true},
		{"wrong action", inTurn[:1], changes{change(9, 1, "tagged", name, URIOf(1).String())}, false},
		{"wrong host", inTurn[:1], changes{change(9, 1, "registered", name, "PYRO:1@elsewhere:1")}, false},
		{"told before the call", inTurn, changes{set(1, 1, 1), set(1, 2, 2), gone(9, 3)}, false},

		{"concurrent writes", atOnce, changes{set(9, 1, 1), set(9, 2, 2)}, true},
		{"concurrent writes the other way", atOnce, changes{set(9, 1, 2), set(9, 2, 1)}, true},
		{"lookup agrees", append(ops{found(7, 8, 1, 2)}, atOnce...), changes{set(9, 1, 2), set(9, 2, 1)}, true},
		{"lookup saw the other order", append(ops{found(7, 8, 1, 1)}, atOnce...), changes{set(9, 1, 1), set(9, 2, 2)}, false},
		{"lookup saw another revision", ops{did(0, 1, register, 1), found(2, 3, 1, 5)}, changes{set(9, 1, 1)}, false},
		{"lookup misses what is told later", ops{did(0, 9, register, 1), refused(3, 4, lookup, 0)}, changes{set(5, 1, 1)}, true},
		{"lookup misses what was told", ops{did(0, 9, register, 1), refused(3, 4, lookup, 0)}, changes{set(2, 1, 1)}, false},
		{"refused exchange", ops{did(0, 1, exchange, 1), refused(2, 3, exchange, 2)}, changes{set(9, 1, 1)}, true},
		{"refused exchange told", ops{did(0, 1, exchange, 1), refused(2, 3, exchange, 2)}, changes{set(9, 1, 1), set(9, 2, 2)}, false},

		{"lost answers, nothing ran", ops{lost(0, register, 1), lost(0, remove, 0), lost(0, lookup, 0), refused(1, 2, lookup, 0)}, nil, true},
		{"lost answer, ran much later", ops{lost(0, register, 1), did(2, 3, register, 2), found(4, 5, 2, 1)}, changes{set(3, 1, 2), set(90, 2, 1)}, true},
		{"lost answer, ran twice", ops{lost(0, register, 1), did(2, 3, register, 2)}, changes{set(9, 1, 1), set(9, 2, 2), set(9, 3, 1)}, false},
		{"lost answer, found and not told", ops{lost(0, register, 1), found(2, 3, 1, 1)}, nil, false},
		{"lost answer, told and not found", ops{lost(0, register, 1), refused(2, 3, lookup, 0)}, changes{set(1, 1, 1)}, false},
		{"lost answer, had to be refused", ops{did(0, 1, register, 1), lost(2, registerSafe, 2)}, changes{set(9, 1, 1), set(9, 2, 2)}, false},
		{"lost remove beside one that ran", ops{lost(0, remove, 0), did(1, 2, register, 1), did(3, 4, remove, 0)}, changes{set(9, 1, 1), gone(9, 2)}, true},
		{"lost removes, recorded out of order", ops{lost(5, remove, 0), lost(0, remove, 0), did(1, 2, register, 1), did(3, 4, register, 2)},
			changes{set(2, 1, 1), gone(3, 2), set(4, 3, 2), gone(9, 4)}, true},
		{"lost remove, ran twice", ops{lost(0, remove, 0), did(1, 2, register, 1), did(3, 4, register, 2)},
			changes{set(2, 1, 1), gone(3, 2), set(4, 3, 2), gone(9, 4)}, false},
	} {
		if !porcupine.CheckOperations(model, test.ops) {
			t.Errorf("%s: not linearizable even without the changes", test.name)
		}
		if got := porcupine.CheckOperations(watchedModel(test.ops, test.changes)); got != test.want {
			t.Errorf("%s: linearizable %t, want %t", test.name, got, test.want)
		}
	}

	// A bad history takes longest, since Porcupine must try everything.  Here it could choose which
	// half of the removes ran, when each of the lookups did, and the order of hearing the changes.
	t.Run("search stays small", func(t *testing.T) {
		var history ops
		var told changes
		for i := range 40 {
			history = append(history, lost(0, remove, 0), lost(0, remove, 0), lost(0, lookup, 0), did(int64(2*i), int64(2*i+1), register, i+1))
			told = append(told, set(900, uint64(2*i+1), i+1), gone(900, uint64(2*i+2)))
		}
		watched, history := watchedModel(append(history, found(901, 902, 1, 1)), told)
		const most = 1_000_000
		steps, step := 0, watched.Step
		watched.Step = func(state, input, output any) (bool, any) {
			if steps++; steps > most {
				return false, state // ends the search
			}
			return step(state, input, output)
		}
		if ok := porcupine.CheckOperations(watched, history); ok || steps > most {
			t.Errorf("linearizable %t after %d steps, want false after %d at most", ok, steps, most)
		}
	})
}

// TestWatchersAgree checks how the watchers' changes become the one list that is checked.
func TestWatchersAgree(t *testing.T) {
	t.Parallel()
	got := func(revision uint64, at time.Duration) heard {
		return heard{naming.Change{Revision: revision}, at}
	}
	first := []heard{got(1, 1), got(2, 9)}
	w := &watches{seen: [watchers][]heard{first, {got(1, 2), got(2, 3)}}}
	if changes, err := w.agreed(); err != nil || len(changes) != 2 || changes[0].at != 1 || changes[1].at != 3 {
		t.Errorf("got %+v, %v, want two changes with the earliest times, 1 and 3", changes, err)
	}
	for name, w := range map[string]*watches{
		"another change": {seen: [watchers][]heard{first, {got(1, 1), got(3, 9)}}},
		"fewer changes":  {seen: [watchers][]heard{first, first[:1]}},
		"more changes":   {seen: [watchers][]heard{first[:1], first}},
		"failed watch":   {seen: [watchers][]heard{first, first}, errs: [watchers]error{1: errors.New("failed")}},
	} {
		if _, err := w.agreed(); err == nil {
			t.Errorf("%s: got no error", name)
		}
	}
}
