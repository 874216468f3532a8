//go:build linux

package main

import (
	"context"
	"errors"
	"runtime"
	"time"

	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/measure"
)

// settleTime lets new programs open the connections that they keep.
const settleTime = 3 * time.Second

// load is what the fleet has used while it was idle.  CPU is in cores.
type load struct {
	leader, nodes float64
	checks        float64 // health checks per server and second
	clientBytes   float64 // bytes per client and second, in both directions
}

// measureIdle starts the servers and then the clients, and measures after each.
func (f *fleet) measureIdle(ctx context.Context) error {
	const alone, together = "idle servers", "idle with clients"
	if err := f.add(ctx, server, f.size); err != nil {
		return err
	}
	servers, err := f.idle(ctx, alone)
	if err != nil {
		return err
	}
	f.record(alone, "servers per core of the leader", float64(f.size)/servers.leader)
	if servers.checks > 0 {
		f.record(alone, "interval of health checks, s", 1/servers.checks)
	}

	if err := f.add(ctx, client, f.clients); err != nil {
		return err
	}
	all, err := f.idle(ctx, together)
	if err != nil {
		return err
	}
	// In a small fleet, noise can exceed the cost of the clients.
	ofClients := max(all.nodes-servers.nodes, 0)
	f.record(together, "all nodes' CPU per client, µs/s", 1e6*ofClients/float64(f.clients))
	f.record(together, "bytes per client and second", all.clientBytes)
	return nil
}

// idle records the usage of the nodes and of the whole fleet while nothing changes.
func (f *fleet) idle(ctx context.Context, phase string) (load, error) {
	measure.Sleep(ctx, settleTime)
	leader, err := f.awaitLeader(ctx)
	if err != nil {
		return load{}, err
	}
	before, err := f.sample(ctx)
	if err != nil {
		return load{}, err
	}
	measure.Sleep(ctx, f.Duration)
	after, err := f.sample(ctx)
	if err != nil {
		return load{}, err
	}
	lastLeader, err := f.awaitLeader(ctx)
	if err != nil {
		return load{}, err
	}
	if lastLeader != leader {
		return load{}, errors.New("the leader has changed while the fleet was idle: the machine is overloaded")
	}

	seconds := after.time.Sub(before.time).Seconds()
	cores := func(node int) float64 { return (after.nodes[node].cpu - before.nodes[node].cpu).Seconds() / seconds }
	recordNode := func(whose string, node int) {
		f.record(phase, whose+" CPU, % of a core", 100*cores(node))
		f.record(phase, whose+" RSS, MiB", after.nodes[node].residentMiB)
		f.record(phase, whose+" sockets", float64(after.nodes[node].sockets))
	}
	recordNode("leader's", leader)
	recordNode("a follower's", (leader+1)%nodeCount)
	nodes := (after.nodesCPU - before.nodesCPU).Seconds() / seconds
	programs := (after.programsCPU - before.programsCPU).Seconds() / seconds
	f.record(phase, "nodes and programs, % of the machine", 100*(nodes+programs)/float64(runtime.NumCPU()))
	bytes := after.since(before.report, bytesSent) + after.since(before.report, bytesReceived)
	return load{
		leader:      cores(leader),
		nodes:       nodes,
		checks:      after.since(before.report, checks) / float64(len(f.crowds[server])) / seconds,
		clientBytes: bytes / float64(f.clients) / seconds,
	}, nil
}
