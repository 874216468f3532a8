package workload

import (
	"context"
	"errors"
	"fmt"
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

// checkedPrefix begins the names that the clients of a history work on, and no others.
const checkedPrefix = "chaos.name."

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
	unknown bool  // an error that leaves open whether the operation ran
	err     error // the error, if unknown is set
	refused bool  // registerSafe: the name exists; lookup and remove: it does not
	port    int   // lookup
	seen    seen  // lookup: what an exchange can ask for

	ended bool   // leaseModel: the lease has ended
	fence uint64 // leaseModel: the fencing token of the lock that the client got
}

// model is the name server as clients are promised it: each name is a register of its own, and
// every operation happens at one moment between its call and its return.  It is written apart from
// the state machine, which it checks.  The state is the port that is registered, 0 for none.  An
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

// StartNames has clients register, look up, remove and compare-and-set a few names, while others
// watch all changes.  Start it before other workloads.
func (c *Clients) StartNames() {
	h := c.newHistory("names")
	w := startWatches(c.t, c.config, h.start)
	c.start("names", 4, func(ctx context.Context, t *testing.T, c *client) { changeNames(ctx, t, c, h) })
	c.checks = append(c.checks, func() { w.check(c.t, c.config, h) })
}

func changeNames(ctx context.Context, t *testing.T, c *client, h *history) {
	ns := c.Naming(t)
	defer ns.Close()
	latest := map[string]seen{}
	for n := 1; c.pause(ctx, 10*time.Millisecond); n++ {
		in := request{action: action(c.random.IntN(int(actions))), name: fmt.Sprint(checkedPrefix, c.random.IntN(6)), port: c.id*100_000_000 + n}
		if in.action == exchange {
			in.seen = latest[in.name]
		}
		call := time.Since(h.start)
		out := do(context.WithoutCancel(ctx), t, ns, in)
		h.record(c.id, call, in, out, out.unknown)
		c.note(out.err)
		if in.action == lookup && !out.unknown {
			latest[in.name] = out.seen
		}
	}
}

// URIOf returns what is registered for a port, which goes into the object id, since ports are
// small.
func URIOf(port int) python.URI {
	return python.URI{Protocol: "PYRO", Object: fmt.Sprint(port), Host: "localhost", Port: 1}
}

// do runs one operation.
func do(ctx context.Context, t *testing.T, ns *naming.Client, in request) response {
	uri := URIOf(in.port)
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
	return response{unknown: true, err: err}
}
