// Command registry compares the name server with etcd: the rates of registrations and lookups, and
// the pause of writes when the leader crashes or hangs.  Each system has three nodes on this
// machine, its default settings and its own Go client.
//
//	scripts/bench-peers.sh etcd [-rounds 5] [-duration 2s]
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"syscall"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/etcdnodes"
	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/measure"
)

const size = 3 // nodes of a cluster

// cluster is one of the compared systems.
type cluster interface {
	// start launches the nodes with their data in dir.  The caller calls stop, also after an error.
	start(ctx context.Context, dir string) error
	stop()
	addresses() []string
	// leader returns the index of the leader, or an error while the cluster is still forming.
	leader(ctx context.Context) (int, error)
	signal(node int, s syscall.Signal) error
	connect(addresses ...string) (client, error)
}

// client stores [value] under names.  Its methods are safe for concurrent use.
type client interface {
	put(ctx context.Context, name string) error
	// get fails if the name is missing.  A stale read uses the node's own copy.
	get(ctx context.Context, name string, stale bool) error
	Close() error
}

const value = "PYRO:obj_0123456789abcdef0123456789abcdef@127.0.0.1:7000"

type settings struct {
	measure.Settings
	onlyWrites bool
}

func main() { measure.Main(run) }

func run(ctx context.Context, args []string) error {
	var s settings
	fs := flag.NewFlagSet("registry", flag.ContinueOnError)
	program := fs.String("etcd", "etcd", "`path` of etcd")
	fs.BoolVar(&s.onlyWrites, "only-writes", false, "leave out the lookups and the faults")
	if err := s.Parse(fs, args); err != nil {
		return err
	}
	version, err := etcdnodes.Version(ctx, *program)
	if err != nil {
		return fmt.Errorf("-etcd: %w", err)
	}
	rates := &measure.Table{Title: "Registry, requests per second (" + version + ")", Peer: "etcd", Progress: os.Stderr}
	gaps := &measure.Table{Title: "Failover, longest gap between acknowledged writes in ms (lower is better)", Peer: "etcd", Progress: os.Stderr}
	for range s.Rounds {
		for _, system := range []struct {
			name string
			cluster
		}{
			{"etcd", &etcd{program: *program}},
			{"pyro-cluster", &pyroCluster{program: s.Program}},
		} {
			if err := round(ctx, s, system.name, system.cluster, rates, gaps); err != nil {
				return fmt.Errorf("%s: %w", system.name, err)
			}
		}
	}
	if s.onlyWrites {
		return rates.Print(os.Stdout)
	}
	return errors.Join(rates.Print(os.Stdout), gaps.Print(os.Stdout))
}

// round runs all workloads and then all faults on a new cluster.
func round(ctx context.Context, s settings, name string, c cluster, rates, gaps *measure.Table) error {
	dir, err := spawn.TempDir("registry")
	if err != nil {
		return err
	}
	defer dir.Remove()
	defer c.stop()
	starting, cancel := context.WithTimeout(ctx, measure.Timeout)
	defer cancel()
	if err := c.start(starting, dir.Path); err != nil {
		return err
	}
	for _, w := range workloads {
		if s.onlyWrites && w.kind != registrations {
			continue
		}
		rate, err := w.rate(ctx, c, s.Duration)
		if err != nil {
			return fmt.Errorf("%v: %w", w, err)
		}
		rates.Add(w.String(), name, rate)
	}
	if s.onlyWrites {
		return nil
	}
	for _, f := range faults {
		gap, err := failover(ctx, c, f.signal)
		if err != nil {
			return fmt.Errorf("%s: %w", f.name, err)
		}
		gaps.Add(f.name, name, 1000*gap.Seconds())
	}
	return nil
}

func awaitLeader(ctx context.Context, c cluster) (leader int, err error) {
	err = measure.Await(ctx, func(ctx context.Context) error {
		leader, err = c.leader(ctx)
		return err
	})
	return leader, err
}
