package chaos

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// What clients do to a name.
type action int

const (
	register     action = iota // overwrites
	registerSafe               // is refused if the name exists
	lookup
	remove
	exchange // registers if the client's last lookup of the name still holds: compare-and-set
	actions  // how many of them clients choose from

	hear    // watchedModel: a watcher has got a change
	hearAll // watchedModel: the watchers have got all changes
)

// judgedPrefix begins the names that the clients of a history work on, and no others.
const judgedPrefix = "chaos.name."

// request is an operation on one name; port is what is registered, never the same twice and never
// 0.
type request struct {
	action action
	name   string
	port   int
	seen   seen // exchange: what the last lookup found; hear: the change
	nth    int  // watchedModel: counts a name's changes, or its removes of unknown outcome, from 1
}

// seen is what a lookup has found: a port, and the revision at which it was registered; 0 if there
// was no such name.
type seen struct {
	port     int
	revision uint64
}

// response is what the client was told.
type response struct {
	unknown bool // an error that leaves open whether the operation ran
	refused bool // registerSafe: the name exists; lookup and remove: it does not
	port    int  // lookup
	seen    seen // lookup: what an exchange can ask for

	ended bool   // leaseModel: the lease has ended
	fence uint64 // leaseModel: of the lock that the client got
}

// model is the name server as clients are promised it: each name is a register of its own, and
// every operation happens at one moment between its call and its return.  It is written apart from
// the state machine, which it judges.  The state is the port that is registered, 0 for none.  An
// operation of unknown outcome never returns, so that it may happen at any later moment, or last,
// where nobody sees it.
var model = porcupine.Model{
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		byName := map[string][]porcupine.Operation{}
		for _, op := range history {
			name := op.Input.(request).name
			byName[name] = append(byName[name], op)
		}
		var parts [][]porcupine.Operation
		for _, part := range byName {
			parts = append(parts, part)
		}
		return parts
	},
	Init: func() any { return 0 },
	Step: func(state, input, output any) (bool, any) {
		now, in, out := state.(int), input.(request), output.(response)
		exists := now != 0
		switch in.action {
		case register:
			return true, in.port
		case registerSafe:
			if exists {
				return out.unknown || out.refused, now
			}
			return out.unknown || !out.refused, in.port
		case lookup:
			return out.unknown || out.refused == !exists && out.port == now, now
		case remove:
			return out.unknown || out.refused == !exists, 0
		case exchange:
			if now != in.seen.port {
				return out.unknown || out.refused, now
			}
			return out.unknown || !out.refused, in.port
		}
		panic("no such action")
	},
	DescribeOperation: func(input, output any) string { return fmt.Sprintf("%+v -> %+v", input, output) },
}

// history is what all clients did and saw.
type history struct {
	name  string // for messages and files
	start time.Time
	mu    sync.Mutex // guards ops
	ops   []porcupine.Operation
}

// run works on a few names until ctx ends, as one client.
func (h *history) run(ctx context.Context, t *testing.T, client int, addresses []string, random *rand.Rand) {
	ns := connect(t, addresses)
	defer ns.Close()
	pace := time.NewTicker(10 * time.Millisecond) // what the checker can judge in a second
	defer pace.Stop()
	latest := map[string]seen{}
	for n := 1; ; n++ {
		select {
		case <-ctx.Done():
			return
		case <-pace.C:
		}
		in := request{action: action(random.IntN(int(actions))), name: fmt.Sprint(judgedPrefix, random.IntN(6)), port: client*100_000_000 + n}
		if in.action == exchange {
			in.seen = latest[in.name]
		}
		call := time.Since(h.start)
		out := do(context.WithoutCancel(ctx), t, ns, in)
		h.record(client, call, in, out)
		if in.action == lookup && !out.unknown {
			latest[in.name] = out.seen
		}
	}
}

// record notes an operation that has just returned.  call is when it began, counted from h.start.
func (h *history) record(client int, call time.Duration, in any, out response) {
	ret := int64(time.Since(h.start))
	if out.unknown {
		ret = math.MaxInt64
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ops = append(h.ops, porcupine.Operation{ClientId: client, Input: in, Call: int64(call), Output: out, Return: ret})
}

// uriOf returns what is registered for a port, which goes into the object id, since ports are
// small.
func uriOf(port int) python.URI {
	return python.URI{Protocol: "PYRO", Object: fmt.Sprint(port), Host: "localhost", Port: 1}
}

// do runs one operation.
func do(ctx context.Context, t *testing.T, ns *naming.Client, in request) response {
	uri := uriOf(in.port)
	var err error
	switch in.action {
	case register:
		err = ns.Register(ctx, in.name, uri, naming.RegisterOptions{})
	case registerSafe:
		err = ns.Register(ctx, in.name, uri, naming.RegisterOptions{Safe: true})
	case lookup:
		if in.port%2 == 0 { // the promise is the same
			ctx = naming.WithConsistency(ctx, naming.LeaderLease)
		}
		var e naming.Entry
		if e, err = ns.Lookup(ctx, in.name); err == nil {
			var port int
			if _, err := fmt.Sscan(e.URI.Object, &port); err != nil {
				t.Errorf("lookup of %s: %v", in.name, e.URI)
			}
			return response{port: port, seen: seen{port, e.Revision}}
		}
	case exchange:
		var t naming.Transaction
		t.If(in.name, in.seen.revision)
		t.Register(in.name, uri)
		_, err = ns.Transact(ctx, &t)
	case remove:
		var there bool
		if there, err = ns.Remove(ctx, in.name); err == nil {
			return response{refused: !there}
		}
	}
	switch {
	case err == nil:
		return response{}
	case errors.Is(err, python.NamingError):
		return response{refused: true}
	}
	return response{unknown: true}
}

// judge checks that the history is linearizable.
func (h *history) judge(t *testing.T, model porcupine.Model) {
	t.Helper()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mustSufficeLocked(t)
	mustBeLinearizable(t, model, h.ops)
}

// judgeWatched checks that the history and the changes that watchers got fit one linearization.  It
// adds the changes to the history, so that keep writes them too.
func (h *history) judgeWatched(t *testing.T, changes []heard) {
	t.Helper()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mustSufficeLocked(t)
	var watched porcupine.Model
	watched, h.ops = watchedModel(h.ops, changes)
	mustBeLinearizable(t, watched, h.ops)
}

// mustSufficeLocked checks that enough operations have a known outcome.
func (h *history) mustSufficeLocked(t *testing.T) {
	t.Helper()
	unknown := 0
	for _, op := range h.ops {
		if op.Output.(response).unknown {
			unknown++
		}
	}
	t.Logf("%s: %d operations, %d of unknown outcome", h.name, len(h.ops), unknown)
	if len(h.ops) == 0 || unknown > len(h.ops)/10 {
		t.Errorf("%s: %d operations, %d of them unknown: that judges nothing", h.name, len(h.ops), unknown)
	}
}

// mustBeLinearizable checks a history; one that is not linearizable is kept as a picture.
func mustBeLinearizable(t *testing.T, model porcupine.Model, ops []porcupine.Operation) {
	t.Helper()
	start := time.Now()
	result, info := porcupine.CheckOperationsVerbose(model, ops, time.Minute)
	t.Logf("Porcupine took %v for %d operations", time.Since(start).Round(time.Millisecond), len(ops))
	if result == porcupine.Ok {
		return
	}
	var path string
	picture, err := os.CreateTemp(t.ArtifactDir(), "history-*.html") // a test may have several
	if err == nil {
		path = picture.Name()
		err = errors.Join(porcupine.Visualize(model, info, picture), picture.Close())
	}
	t.Errorf("the history is not linearizable (%s): see %s (%v); go test -artifacts keeps it", result, path, err)
}

// keep writes what all clients did and saw into a file, a line for each operation.
func (h *history) keep(t *testing.T) {
	h.mu.Lock()
	defer h.mu.Unlock()
	path := filepath.Join(t.ArtifactDir(), h.name+".txt")
	f, err := os.Create(path)
	if err != nil {
		t.Error(err)
		return
	}
	w := bufio.NewWriter(f)
	for _, op := range h.ops {
		fmt.Fprintf(w, "client %d from %v to %v: %+v -> %+v\n", op.ClientId, time.Duration(op.Call), time.Duration(op.Return), op.Input, op.Output)
	}
	t.Logf("%s: see %s (%v); go test -artifacts keeps it", h.name, path, errors.Join(w.Flush(), f.Close()))
}

// TestModel holds the judge itself to a few histories that it must tell apart.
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
