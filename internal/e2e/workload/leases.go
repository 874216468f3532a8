package workload

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/pyro-cluster/pyro-cluster/naming"
)

const (
	lessees   = 3 // clients with leases; each has one at a time
	roomNames = 2
	// roomTime is how long new leases go to the same room.  Porcupine checks each room by itself,
	// so its work for a room does not grow with the length of the test.
	roomTime = 5 * time.Second
	// longTTL outlasts each test: these leases end only when they are revoked.  Leases that run out
	// are those of [locks].
	longTTL = 24 * time.Hour
)

// leaseAction is what a client does with a lease.
type leaseAction string

const (
	grant        leaseAction = "grant"
	revoke       leaseAction = "revoke"
	registerKept leaseAction = "register" // overwrites; the lease keeps the name
	lookupKept   leaseAction = "lookup"
	tryLock      leaseAction = "try lock"
	unlock       leaseAction = "unlock"
)

// leaseRequest is an operation in a room: a few names and one lock, and the leases that keep them.
// No lease keeps anything in two rooms.
type leaseRequest struct {
	action leaseAction
	room   int
	lease  leaseID
	name   int // an index below roomNames
	port   int // what is registered, never the same twice and never 0
}

// leaseID is the nth lease of a client.  n begins at 1, so the zero value is no lease.
type leaseID struct{ client, n int }

// room is the state of leaseModel.
type room struct {
	leases [lessees]leaseID // the leases that have not ended
	names  [roomNames]keptName
	holder leaseID // the lease that holds the lock
	fence  uint64  // the highest fencing token that a client has received
}

// keptName is what is registered; the zero value is nothing.
type keptName struct {
	port  int
	lease leaseID
}

// leaseModel is what clients are promised of leases and locks.  A lease that ends takes its names
// and its lock with it at one moment, and keeps nothing new.  A lock has one holder, whose fence is
// higher than all before.  Operations of unknown outcome are treated as in [model].
var leaseModel = porcupine.Model{
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		byRoom := map[int][]porcupine.Operation{}
		for _, op := range history {
			room := op.Input.(leaseRequest).room
			byRoom[room] = append(byRoom[room], op)
		}
		return slices.Collect(maps.Values(byRoom))
	},
	Init: func() any { return room{} },
	Step: func(state, input, output any) (bool, any) {
		r, out := state.(room), output.(response)
		ok := r.step(input.(leaseRequest), out)
		return ok || out.unknown, r
	},
	DescribeOperation: model.DescribeOperation,
}

// step applies an operation, and reports whether out is the right answer to it.
func (r *room) step(in leaseRequest, out response) bool {
	lives := r.leases[in.lease.client] == in.lease
	switch in.action {
	case grant:
		if !out.unknown { // else nobody has the id of the lease, and nobody can see it
			r.leases[in.lease.client] = in.lease
		}
	case revoke:
		if lives {
			r.leases[in.lease.client] = leaseID{}
		}
		for i, name := range r.names {
			if name.lease == in.lease {
				r.names[i] = keptName{}
			}
		}
		fallthrough
	case unlock:
		if r.holder == in.lease {
			r.holder = leaseID{}
		}
	case registerKept:
		if !lives {
			return out.ended
		}
		r.names[in.name] = keptName{in.port, in.lease}
	case lookupKept:
		return out.port == r.names[in.name].port
	case tryLock:
		switch {
		case !lives:
			return out.ended
		case r.holder != leaseID{}:
			return out.refused
		}
		grows := out.fence > r.fence
		r.holder, r.fence = in.lease, max(r.fence, out.fence)
		return grows
	}
	return !out.ended
}

// leases is what clients did and saw that keep names and locks by leases.
type leases struct {
	*history
	locked, ended atomic.Int64 // how often a client got a lock, and was told that its lease had ended
}

// StartLeases has clients keep names and locks by leases, and revoke those.
func (c *Clients) StartLeases() {
	l := &leases{history: c.newHistory("leases")}
	c.start("leases", lessees, l.run)
	c.enough["leases"] = l.isEnough
	c.checks = append(c.checks, func() { l.check(c.t, leaseModel) })
}

// isEnough reports whether there are enough locks and revoked leases to check.
func (l *leases) isEnough() bool { return l.locked.Load() >= 5 && l.ended.Load() >= 5 }

// lessee is a client with its latest lease.
type lessee struct {
	*leases
	client *client
	ns     *naming.Client
	calls  int

	room  int
	id    leaseID
	lease *naming.Lease
	lock  *naming.Lock // the latest lock that the lease got
}

// run uses one lease after the other until ctx ends, as one client.
func (l *leases) run(ctx context.Context, t *testing.T, client *client) {
	c := &lessee{leases: l, client: client, ns: client.Naming(t)}
	defer c.ns.Close()
	for n := 1; ctx.Err() == nil; n++ {
		c.room, c.id, c.lock = int(time.Since(l.start)/roomTime), leaseID{client.id, n}, nil
		c.useLease(ctx, t)
	}
}

// useLease gets a lease, works with it, revokes it, and tries whether it has ended.
func (c *lessee) useLease(ctx context.Context, t *testing.T) {
	if c.call(ctx, t, grant).unknown {
		return
	}
	actions := []leaseAction{registerKept, lookupKept, lookupKept, tryLock}
	for range c.client.random.IntN(12) {
		action := actions[c.client.random.IntN(len(actions))]
		if action == tryLock && c.lock != nil && c.client.random.IntN(3) > 0 {
			action = unlock
		}
		if out := c.call(ctx, t, action); action == tryLock && out.fence == 0 {
			actions = actions[:len(actions)-1] // the lease tries no more, see call
		}
		if ctx.Err() != nil {
			return
		}
	}
	for c.call(ctx, t, revoke).unknown { // the model has one lease for each client
		if ctx.Err() != nil {
			return
		}
	}
	if c.call(ctx, t, registerKept).ended {
		c.ended.Add(1)
	}
	c.call(ctx, t, lookupKept)
}

// call runs and records an operation.  The end of ctx does not cut it short.
func (c *lessee) call(ctx context.Context, t *testing.T, action leaseAction) response {
	c.client.pause(ctx, 20*time.Millisecond)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	defer cancel()
	c.calls++
	in := leaseRequest{action, c.room, c.id, c.client.random.IntN(roomNames), c.id.client*100_000_000 + c.calls}
	call := time.Since(c.start)
	out := c.do(ctx, t, in)
	c.client.note(out.err)
	c.record(c.id.client, call, in, out, out.unknown)
	// A Lock that fails also unlocks, and does not tell what became of that.  The lease tries no
	// more then, so this matters only if it may have the lock.
	if action == tryLock && out.unknown {
		in.action = unlock
		c.record(c.id.client, call, in, out, out.unknown)
	}
	return out
}

// do runs one operation.
func (c *lessee) do(ctx context.Context, t *testing.T, in leaseRequest) response {
	name := fmt.Sprintf("chaos.room.%d.%d", in.room, in.name)
	var err error
	switch in.action {
	case grant:
		c.lease, err = c.ns.Grant(ctx, longTTL)
	case revoke:
		err = c.lease.Revoke(ctx)
	case registerKept:
		err = c.ns.Register(ctx, name, URIOf(in.port), naming.RegisterOptions{Lease: c.lease})
	case lookupKept:
		return do(ctx, t, c.ns, request{action: lookup, name: name, port: in.port})
	case tryLock:
		// With a Value, Unlock gives only the answer of the nodes, and does not report a loss.
		opts := naming.LockOptions{Lease: c.lease, Wait: -1, Value: "lessee"}
		var lock *naming.Lock
		if lock, err = c.ns.Lock(ctx, fmt.Sprint("chaos.room.", in.room), opts); err == nil {
			c.lock = lock
			c.locked.Add(1)
			return response{fence: lock.Fence}
		}
	case unlock:
		err = c.lock.Unlock(ctx)
	}
	switch {
	case err == nil:
		return response{}
	case errors.Is(err, naming.ErrLeaseEnded):
		return response{ended: true}
	case errors.Is(err, naming.ErrLocked):
		return response{refused: true}
	}
	return response{unknown: true, err: err}
}
