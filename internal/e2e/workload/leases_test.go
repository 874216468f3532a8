package workload

import (
	"math"
	"testing"

	"github.com/anishathalye/porcupine"
)

// TestLeaseModel holds the checker itself to a few histories that it must tell apart.  Each begins
// with the grants of the leases a and b, and has one operation after the other.
func TestLeaseModel(t *testing.T) {
	t.Parallel()
	type step struct {
		action leaseAction
		lease  leaseID
		port   int
		out    response
	}
	a, b := leaseID{0, 1}, leaseID{1, 1}
	unknown, ended, refused := response{unknown: true}, response{ended: true}, response{refused: true}
	registers := func(l leaseID, port int, out response) step { return step{registerKept, l, port, out} }
	finds := func(port int) step { return step{lookupKept, b, 0, response{port: port}} }
	locks := func(l leaseID, fence uint64) step { return step{tryLock, l, 0, response{fence: fence}} }
	does := func(action leaseAction, l leaseID, out response) step { return step{action, l, 0, out} }
	var ok response
	for _, test := range []struct {
		name  string
		steps []step
		want  bool
	}{
		{"a name goes with its lease", []step{registers(a, 1, ok), finds(1), does(revoke, a, ok), finds(0), registers(a, 2, ended)}, true},
		{"a name outlives its lease", []step{registers(a, 1, ok), does(revoke, a, ok), finds(1)}, false},
		{"a name goes with a lease that lost it", []step{registers(a, 1, ok), registers(b, 2, ok), does(revoke, a, ok), finds(0)}, false},
		{"a revoked lease takes a name", []step{does(revoke, a, ok), registers(a, 1, ok)}, false},
		{"a lease is lost", []step{registers(a, 1, ended)}, false},
		{"unknown revocation seen later", []step{registers(a, 1, ok), does(revoke, a, unknown), finds(1), finds(0)}, true},
		{"unknown revocation undone", []step{registers(a, 1, ok), does(revoke, a, unknown), finds(0), registers(a, 2, ok)}, false},
		{"unknown registration after the revocation", []step{registers(a, 1, unknown), does(revoke, a, ok), finds(1)}, false},
		{"unknown grant ends another lease", []step{does(grant, leaseID{0, 2}, unknown), registers(a, 1, ended)}, false},
		{"a lock goes round", []step{locks(a, 5), does(tryLock, a, refused), does(tryLock, b, refused), does(unlock, a, ok), locks(b, 7)}, true},
		{"a lease gets its lock twice", []step{locks(a, 5), locks(a, 5)}, false},
		{"a lock goes with its lease", []step{locks(a, 5), does(revoke, a, ok), locks(b, 7)}, true},
		{"a lock outlives its lease", []step{locks(a, 5), does(revoke, a, ok), does(tryLock, b, refused)}, false},
		{"the lock goes, and the name stays", []step{registers(a, 1, ok), locks(a, 5), does(revoke, a, unknown), locks(b, 7), finds(1)}, false},
		{"two holders", []step{locks(a, 5), locks(b, 7)}, false},
		{"unlocked by another", []step{locks(a, 5), does(unlock, b, ok), locks(b, 7)}, false},
		{"the same fence again", []step{locks(a, 5), does(unlock, a, ok), locks(b, 5)}, false},
		{"a holder gets another fence", []step{locks(a, 5), locks(a, 7)}, false},
		{"a revoked lease gets the lock", []step{does(revoke, a, ok), locks(a, 5)}, false},
		{"unknown claim holds", []step{does(tryLock, a, unknown), does(tryLock, b, refused)}, true},
		{"unknown claim does not hold", []step{does(tryLock, a, unknown), locks(b, 5)}, true},
	} {
		var ops []porcupine.Operation
		for i, s := range append([]step{does(grant, a, ok), does(grant, b, ok)}, test.steps...) {
			op := porcupine.Operation{Input: leaseRequest{action: s.action, lease: s.lease, port: s.port}, Output: s.out, Call: int64(2 * i), Return: int64(2*i + 1)}
			if s.out.unknown {
				op.Return = math.MaxInt64
			}
			ops = append(ops, op)
		}
		if got := porcupine.CheckOperations(leaseModel, ops); got != test.want {
			t.Errorf("%s: linearizable %t, want %t", test.name, got, test.want)
		}
	}
}
