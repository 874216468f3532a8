//go:build linux

package main

import (
	"context"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/measure"
)

// callers is how many programs call the group from the deployment on.
const callers = 4

// measureDeployment replaces servers one by one.  Each change waits until every client knows of the one
// before, so that no client saves bytes by getting two at once.
func (f *fleet) measureDeployment(ctx context.Context) error {
	const phase = "deployment"
	if err := f.add(ctx, caller, callers); err != nil {
		return err
	}
	measure.Sleep(ctx, settleTime)
	before, err := f.sample(ctx)
	if err != nil {
		return err
	}
	var joins, leaves []float64 // milliseconds
	for i := range f.replace {
		servers := f.crowds[server][i%f.size/crowdSize]
		joined, err := f.join(ctx, servers)
		if err != nil {
			return err
		}
		left, err := f.leave(ctx, servers)
		if err != nil {
			return err
		}
		joins = append(joins, 1000*joined.Seconds())
		leaves = append(leaves, 1000*left.Seconds())
	}
	after, err := f.sample(ctx)
	if err != nil {
		return err
	}

	changes := float64(2 * f.replace)
	deliveries := changes * float64(f.clients)
	f.record(phase, "bytes received per client and change", after.since(before.report, bytesReceived)/deliveries)
	f.record(phase, "bytes sent per client and change", after.since(before.report, bytesSent)/deliveries)
	f.record(phase, "all nodes' CPU per change, ms", 1000*(after.nodesCPU-before.nodesCPU).Seconds()/changes)
	f.record(phase, "all clients know of a start, median ms", measure.Median(joins))
	f.record(phase, "all clients know of a stop, median ms", measure.Median(leaves))
	f.record(phase, "all clients know, longest ms", slices.Max(slices.Concat(joins, leaves)))
	f.recordCalls(phase, before.report, after.report)
	return nil
}
