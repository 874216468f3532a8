package main

import (
	"context"
	"fmt"
	"time"

	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/measure"
)

const (
	registrations = "registrations"        // register new names at the leader
	lookups       = "linearizable lookups" // sent to the leader
	staleLookups  = "stale lookups"        // sent to a follower
)

// workload is a closed loop, with a connection for each client.
type workload struct {
	kind    string
	clients int
}

var workloads = []workload{
	{registrations, 1}, {registrations, 64}, {registrations, 256},
	{lookups, 1}, {lookups, 64},
	{staleLookups, 1}, {staleLookups, 64},
}

func (w workload) String() string { return fmt.Sprintf("%s, clients=%d", w.kind, w.clients) }

func (w workload) rate(ctx context.Context, c cluster, d time.Duration) (float64, error) {
	node, err := awaitLeader(ctx, c)
	if err != nil {
		return 0, err
	}
	if w.kind == staleLookups {
		node = (node + 1) % size
	}
	ops := make([]measure.Op, w.clients)
	for i := range ops {
		client, err := c.connect(c.addresses()[node])
		if err != nil {
			return 0, err
		}
		defer client.Close()
		ops[i] = w.op(client, i)
	}
	return measure.Rate(ctx, d, ops)
}

// op returns the request of the i-th client.  Lookups read the first name that the same client of
// an earlier workload has registered.
func (w workload) op(c client, i int) measure.Op {
	name := func(n int) string { return fmt.Sprintf("bench.%d.%d.%d", w.clients, i, n) }
	if w.kind != registrations {
		first := name(1)
		return func(ctx context.Context) error { return c.get(ctx, first, w.kind == staleLookups) }
	}
	n := 0
	return func(ctx context.Context) error {
		n++
		return c.put(ctx, name(n))
	}
}
