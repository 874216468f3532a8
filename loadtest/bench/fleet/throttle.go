//go:build linux

package main

import (
	"context"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/measure"
)

const (
	throttleTick = 5 * time.Millisecond
	// throttlePeriod is how long a node can save its share for.  It is the default period of a cgroup's CPU limit.
	throttlePeriod = 100 * time.Millisecond
)

// throttle limits a node that has just started to a share of a core, until the node or ctx ends.  It is a
// token bucket that pauses the process, which unlike a cgroup needs no privileges.
func throttle(ctx context.Context, nodes cluster, node int, share float64) {
	defer nodes.Signal(node, spawn.Resume)
	shareOf := func(d time.Duration) time.Duration { return time.Duration(share * float64(d)) }
	var allowed time.Duration
	last, isPaused := time.Now(), false
	for measure.Sleep(ctx, throttleTick) {
		used, err := cpuTime(nodes.PID(node))
		if err != nil {
			return
		}
		now := time.Now()
		allowed = min(allowed+shareOf(now.Sub(last)), used+shareOf(throttlePeriod))
		last = now
		isOver := used > allowed
		switch {
		case isOver && !isPaused:
			nodes.Signal(node, spawn.Pause)
		case !isOver && isPaused:
			nodes.Signal(node, spawn.Resume)
		}
		isPaused = isOver
	}
}
