//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/measure"
	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/pki"
)

const (
	crowdSize = 250 // programs in a process, which bounds its open files
	batchSize = 25  // programs that start at once; it divides crowdSize
)

// fleet is one round of one system at one size.
type fleet struct {
	settings
	name  string // the system's name
	size  int    // number of servers
	table *measure.Table

	keys   pki.Dir
	nodes  cluster
	crowds map[role][]*crowd
}

// run takes all measurements on a new cluster, and leaves no process or file behind.
func (f *fleet) run(ctx context.Context) error {
	dir, err := spawn.TempDir("fleet")
	if err != nil {
		return err
	}
	defer dir.Remove()
	f.keys = pki.Dir(filepath.Join(dir.Path, "pki"))
	f.nodes = systems[f.name].newCluster()
	f.crowds = map[role][]*crowd{}
	defer f.stop()
	if err := f.start(ctx, dir.Path); err != nil {
		return err
	}
	for _, phase := range []func(context.Context) error{f.measureIdle, f.measureDeployment, f.measureOutages} {
		if err := phase(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (f *fleet) start(ctx context.Context, dir string) error {
	ctx, cancel := context.WithTimeout(ctx, measure.Timeout)
	defer cancel()
	if err := f.keys.Create(ctx, f.Program); err != nil {
		return err
	}
	if err := f.nodes.start(ctx, f.settings, dir, f.keys); err != nil {
		return err
	}
	_, err := f.awaitLeader(ctx)
	return err
}

func (f *fleet) stop() {
	for _, crowds := range f.crowds {
		for _, c := range crowds {
			c.End(syscall.SIGKILL)
		}
	}
	f.nodes.stop()
}

func (f *fleet) record(phase, what string, value float64) {
	f.table.Add(phase+": "+what, f.name, value)
}

// recordCalls records the calls between two reports, if the system has callers.
func (f *fleet) recordCalls(phase string, before, after report) {
	if len(f.crowds[caller]) == 0 {
		return
	}
	failed := after.since(before, failedCalls)
	f.record(phase, "calls", after.since(before, calls))
	f.record(phase, "failed calls", failed)
	if failed > 0 {
		fmt.Fprintln(os.Stderr, "the last error:", after.LastError)
	}
}

func (f *fleet) awaitLeader(ctx context.Context) (leader int, err error) {
	err = measure.Await(ctx, func(ctx context.Context) error {
		leader, err = f.nodes.leader(ctx)
		return err
	})
	return leader, err
}

// add starts programs if the system has that role, and waits until they are ready.
func (f *fleet) add(ctx context.Context, r role, programs int) error {
	if systems[f.name].programs[r] == nil {
		return nil
	}
	for started := 0; started < programs; started += batchSize {
		if started%crowdSize == 0 {
			c, err := startCrowd(crowdConfig{System: f.name, Role: r, Nodes: f.nodes.Addresses(), Keys: f.keys})
			if err != nil {
				return err
			}
			f.crowds[r] = append(f.crowds[r], c)
		}
		if err := f.crowds[r][started/crowdSize].grow(ctx, min(batchSize, programs-started)); err != nil {
			return err
		}
	}
	return nil
}

// report returns the sum of all crowds' reports.
func (f *fleet) report(ctx context.Context) (report, error) {
	sum := newReport()
	for _, role := range []role{server, client, caller} {
		for _, c := range f.crowds[role] {
			r, err := c.ask(ctx, order{})
			if err != nil {
				return sum, err
			}
			sum.merge(r)
		}
	}
	return sum, context.Cause(ctx)
}

// join starts a server in a crowd, and returns the time until every client lists it and all others as alive.
func (f *fleet) join(ctx context.Context, servers *crowd) (time.Duration, error) {
	f.size++
	return f.change(ctx, servers, order{Start: 1})
}

// leave stops the oldest server of a crowd, and returns the time until no client lists it as alive.
func (f *fleet) leave(ctx context.Context, servers *crowd) (time.Duration, error) {
	f.size--
	return f.change(ctx, servers, order{StopOldest: true})
}

func (f *fleet) change(ctx context.Context, servers *crowd, o order) (time.Duration, error) {
	began := time.Now()
	r, err := servers.ask(ctx, o)
	if err != nil {
		return 0, err
	}
	err = measure.Await(ctx, func(ctx context.Context) error {
		r, err = f.report(ctx)
		if r.Knowing[f.size] < f.clients {
			return errors.Join(fmt.Errorf("only %d of %d clients list %d live members", r.Knowing[f.size], f.clients, f.size), err)
		}
		return err
	})
	return r.Learned.Sub(began), err
}
