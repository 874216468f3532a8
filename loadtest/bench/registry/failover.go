package main

import (
	"context"
	"fmt"
	"sync"
	"syscall"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/measure"
)

// faults are injected in this order.  The crash is last, because the node is not restarted.
var faults = []struct {
	name   string
	signal syscall.Signal
}{
	{"the leader hangs (SIGSTOP)", spawn.Pause},
	{"the leader crashes (SIGKILL)", syscall.SIGKILL},
}

const (
	writeInterval = 5 * time.Millisecond
	writeTimeout  = 500 * time.Millisecond
	steadyWrites  = 200 // acknowledgements before the fault, and again after it
)

// failover signals the leader while a client of all nodes writes, and returns the pause of writes.
func failover(ctx context.Context, c cluster, s syscall.Signal) (time.Duration, error) {
	client, err := c.connect(c.addresses()...)
	if err != nil {
		return 0, err
	}
	defer client.Close()
	var leader int
	gap, err := longestGap(ctx, client.put, func() (err error) {
		if leader, err = awaitLeader(ctx, c); err != nil {
			return err
		}
		return c.signal(leader, s)
	})
	if err == nil && s == spawn.Pause {
		err = c.signal(leader, spawn.Resume)
	}
	return gap, err
}

// longestGap writes in an open loop, injects the fault, and returns the longest time between two
// acknowledgements from then on.  A failed write is not retried: the next one is due anyway.
func longestGap(ctx context.Context, put func(context.Context, string) error, inject func() error) (gap time.Duration, err error) {
	var writing sync.WaitGroup
	defer writing.Wait()
	ctx, cancel := context.WithTimeout(ctx, measure.Timeout)
	defer cancel()
	acks := make(chan time.Time, measure.Timeout/writeInterval+1) // room for every write
	writing.Go(func() {
		for i, began := 0, time.Now(); i < cap(acks) && measure.Sleep(ctx, time.Duration(i)*writeInterval-time.Since(began)); i++ {
			writing.Go(func() {
				ctx, cancel := context.WithTimeout(ctx, writeTimeout)
				defer cancel()
				if put(ctx, fmt.Sprintf("failover.%d.%d", began.UnixNano(), i)) == nil {
					acks <- time.Now()
				}
			})
		}
	})
	var previous, injected time.Time
	for before, after := 0, 0; after < steadyWrites; {
		select {
		case <-ctx.Done():
			return 0, fmt.Errorf("%d writes acknowledged before the fault and %d after it, want %d each: %w", before, after, steadyWrites, ctx.Err())
		case at := <-acks:
			if !injected.IsZero() && at.After(injected) {
				after++
				gap = max(gap, at.Sub(previous))
			} else {
				before++
				if before == steadyWrites {
					if err := inject(); err != nil {
						return 0, err
					}
					injected = time.Now()
				}
			}
			previous = at
		}
	}
	return gap, nil
}
