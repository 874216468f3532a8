//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/measure"
)

const (
	downtime = 3 * time.Second // how long all nodes stay down in a restart
	// expiryTime is the longest time after an outage for which an unrenewed lease survives.
	expiryTime = leaseTTL + 2*time.Second
)

// measureOutages kills the leader, and later the other nodes too, before it starts all of them again.
func (f *fleet) measureOutages(ctx context.Context) error {
	leader, err := f.awaitLeader(ctx)
	if err != nil {
		return err
	}
	if err := f.outage(ctx, "killed leader", 0, func() error { return f.nodes.Kill(leader) }); err != nil {
		return err
	}
	return f.outage(ctx, "restart of all nodes", f.restartCPU, func() error { return f.restart(ctx, leader) })
}

func (f *fleet) restart(ctx context.Context, alreadyDown int) (err error) {
	for node := range nodeCount {
		if node != alreadyDown {
			err = errors.Join(err, f.nodes.Kill(node))
		}
	}
	measure.Sleep(ctx, downtime)
	for node := range nodeCount {
		err = errors.Join(err, f.nodes.Launch(node))
	}
	return err
}

// outage records the recovery from a fault.  It counts the losses even if the fleet does not recover.
func (f *fleet) outage(ctx context.Context, phase string, cpuPercent float64, fault func() error) error {
	var members []string
	var revision uint64
	err := measure.Await(ctx, func(ctx context.Context) (err error) {
		members, revision, err = f.nodes.members(ctx)
		return err
	})
	if err != nil {
		return err
	}
	before, err := f.report(ctx)
	if err != nil {
		return err
	}
	if err := fault(); err != nil {
		return err
	}
	recovery := f.awaitRecovery(ctx, phase, cpuPercent)
	after, err := f.report(ctx)
	if err != nil {
		return err
	}
	f.recordCalls(phase, before, after)
	counting := measure.Await(ctx, func(ctx context.Context) error {
		lost, err := f.nodes.lost(ctx, members, revision)
		if err == nil {
			f.record(phase, "healthy members lost", float64(lost))
		}
		return err
	})
	return errors.Join(recovery, counting)
}

// awaitRecovery waits until the fleet is back, and then until unrenewed leases have expired.  Clients keep
// their lists during an outage, so only a new member shows that they hear from the nodes again.
func (f *fleet) awaitRecovery(ctx context.Context, phase string, cpuPercent float64) error {
	var throttles sync.WaitGroup
	defer throttles.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if cpuPercent > 0 {
		for node := range nodeCount {
			throttles.Go(func() { throttle(ctx, f.nodes, node, cpuPercent/100) })
		}
	}
	took, err := f.join(ctx, f.crowds[server][0])
	if err != nil {
		return fmt.Errorf("%s: not back within %v: %w", phase, measure.Timeout, err)
	}
	f.record(phase, "all are back, s", took.Seconds())
	measure.Sleep(ctx, expiryTime)
	return nil
}
