package workload

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/anishathalye/porcupine"

	"github.com/pyro-cluster/pyro-cluster/naming"
)

// watchedName is the state of a name in [watchedModel].
type watchedName struct {
	last    seen // the registration that holds; zero for none
	changes int  // number of changes so far
	heard   int  // how many of the changes the watchers have got
	removes int  // how many of the changes were made by removes of unknown outcome
	ended   bool // hearAll has happened
}

// watchedModel returns [model] with watches in it, and the history for it: the clients' operations
// and the changes that watchers got.  The changes must be all from before the first operation until
// after the last one has returned.  One linearization must then explain both:
//
//   - A write that changes a name makes the next change that the watchers got of that name.
//   - A change has happened by the time that a watcher has it (hear).  So a lookup that begins
//     later finds nothing older.  A watcher may be late by any time.
//   - A lookup tells the revision that the watchers got.
//   - In the end, every change that the watchers got has happened (hearAll).
//
// The model knows the changes in advance, so that a wrong order of writes fails at once, and not
// only when a late watcher hears of them.
func watchedModel(ops []porcupine.Operation, changes []heard) (porcupine.Model, []porcupine.Operation) {
	ops = slices.Clone(ops)
	slices.SortStableFunc(ops, func(a, b porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })
	names, removes := map[string]bool{}, map[string]int{}
	for i, op := range ops {
		in := op.Input.(request)
		names[in.name] = true
		if in.action == remove && op.Output.(response).unknown {
			removes[in.name]++
			in.nth = removes[in.name]
			ops[i].Input = in
		}
	}
	add := func(at int64, in request) {
		ops = append(ops, porcupine.Operation{Input: in, Output: response{}, Call: at, Return: at})
	}
	told := map[string][]seen{}
	for _, c := range changes {
		if strings.HasPrefix(c.Name, checkedPrefix) {
			change := seen{portOf(c.Change), c.Revision}
			names[c.Name], told[c.Name] = true, append(told[c.Name], change)
			add(int64(c.at), request{action: hear, name: c.Name, seen: change, nth: len(told[c.Name])})
		}
	}
	for name := range names { // hearAll follows all operations whose outcome is known
		add(math.MaxInt64-1, request{action: hearAll, name: name})
	}
	watched := model
	watched.Init = func() any { return watchedName{} }
	watched.Step = func(state, input, output any) (bool, any) {
		in := input.(request)
		return state.(watchedName).step(told[in.name], in, output.(response))
	}
	return watched, ops
}

// step is the Step of [watchedModel]; told is all changes that the watchers got of the name.
//
// Two rules keep Porcupine from trying every subset of the operations of unknown outcome.  Since
// these never return, neither rule rejects a history that has a linearization:
//
//   - One that changes nothing happens after hearAll.  Nobody can tell that from an earlier moment.
//   - Removes happen in the order of their calls.  They are all alike, so that one that was called
//     earlier can always take the place of a later one.
func (s watchedName) step(told []seen, in request, out response) (bool, watchedName) {
	switch {
	case s.ended: // only operations of unknown outcome are left, and they ran too late or never
		return true, s
	// Changes are heard in order, or Porcupine would try all subsets of the changes with the same
	// time.
	case in.action == hear:
		s.heard++
		return in.nth == s.heard && s.heard <= s.changes, s
	case in.action == hearAll:
		s.ended = true
		return s.changes == len(told), s
	}
	ok, after := model.Step(s.last.port, in, out)
	port := after.(int)
	if port == s.last.port {
		return ok && !out.unknown && (in.action != lookup || out.seen == s.last), s
	}
	if !ok || s.changes == len(told) || told[s.changes].port != port {
		return false, s
	}
	s.last = told[s.changes]
	if port == 0 {
		s.last = seen{}
	}
	s.changes++
	if in.action == remove && out.unknown {
		s.removes++
		return in.nth == s.removes, s
	}
	return true, s
}

// portOf returns the port that a change registers, 0 for a removal, and -1 for a change that no
// client of a history makes.
func portOf(c naming.Change) int {
	if c.Action == "removed" {
		return 0
	}
	var port int
	_, err := fmt.Sscanf(c.URI, "PYRO:%d@", &port)
	if err != nil || port == 0 || c.Action != "registered" || c.URI != URIOf(port).String() {
		return -1
	}
	return port
}
