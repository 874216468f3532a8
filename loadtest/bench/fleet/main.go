//go:build linux

// Command fleet compares what a fleet costs the name server and etcd under mTLS: while it is idle, in a
// rolling deployment, and after outages.  Each system has three nodes on this machine, its default
// settings and its own Go client.  All servers are members of one group, which all clients follow.
//
//	scripts/bench-peers.sh fleet [-sizes 10,100,1000] [-duration 30s]
//
// Health checks renew their connections every half minute.  The default duration of 10 s misses those
// handshakes, so figures of idle cost that are to be published need -duration 30s.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/etcdnodes"
	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/measure"
)

type settings struct {
	measure.Settings
	etcd       string
	systems    []string
	sizes      []int
	clients    int
	replace    int
	restartCPU float64
}

func main() { measure.Main(run) }

func run(ctx context.Context, args []string) error {
	if len(args) == 1 && args[0] == crowdCommand {
		return runCrowd(ctx)
	}
	s, err := parse(args)
	if err != nil {
		return err
	}
	conditions := "mTLS"
	if slices.Contains(s.systems, etcdName) {
		version, err := etcdnodes.Version(ctx, s.etcd)
		if err != nil {
			return fmt.Errorf("-etcd: %w", err)
		}
		conditions += ", " + version
	}
	if s.restartCPU > 0 {
		conditions += fmt.Sprintf(", restart with %v %% of a core for each node", s.restartCPU)
	}
	for _, size := range s.sizes {
		err = errors.Join(err, compare(ctx, s, size, conditions))
		if ctx.Err() != nil {
			break
		}
	}
	return err
}

func parse(args []string) (settings, error) {
	s := settings{Rounds: 1, Duration: 10 * time.Second}
	fs := flag.NewFlagSet("fleet", flag.ContinueOnError)
	sizes := fs.String("sizes", "10,100", "`numbers` of servers; 1000 with as many clients need more than two cores")
	names := fs.String("systems", etcdName+","+pyroName, "`names` of the systems")
	fs.StringVar(&s.etcd, "etcd", "etcd", "`path` of etcd")
	fs.IntVar(&s.clients, "clients", 0, "`number` of clients; 0 means as many as servers")
	fs.IntVar(&s.replace, "replace", 5, "`number` of servers that the deployment replaces")
	fs.Float64Var(&s.restartCPU, "restart-cpu", 0, "`percent` of a core that each node gets after the restart of all; 0 means no limit")
	switch err := s.Parse(fs, args); {
	case err != nil:
		return s, err
	case s.clients < 0:
		return s, fmt.Errorf("-clients: got %d, want at least 0", s.clients)
	case s.replace < 1:
		return s, fmt.Errorf("-replace: got %d, want at least 1", s.replace)
	case s.restartCPU < 0:
		return s, fmt.Errorf("-restart-cpu: got %v, want at least 0", s.restartCPU)
	}
	for text := range strings.SplitSeq(*sizes, ",") {
		size, err := strconv.Atoi(text)
		if err != nil || size < 1 {
			return s, fmt.Errorf("-sizes: got %q, want a positive number", text)
		}
		s.sizes = append(s.sizes, size)
	}
	s.systems = strings.Split(*names, ",")
	for _, name := range s.systems {
		if _, ok := systems[name]; !ok {
			return s, fmt.Errorf("-systems: got %q, want %s or %s", name, etcdName, pyroName)
		}
	}
	return s, nil
}

// compare prints the table of one size.  A system that fails keeps the results that it had by then.
func compare(ctx context.Context, s settings, size int, conditions string) error {
	s.clients = cmp.Or(s.clients, size)
	title := fmt.Sprintf("Fleet of %d servers and %d clients (%s)", size, s.clients, conditions)
	table := &measure.Table{Title: title, Peer: etcdName, Progress: os.Stderr}
	var failures error
	for range s.Rounds {
		for _, name := range s.systems {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			f := &fleet{settings: s, name: name, size: size, table: table}
			if err := f.run(ctx); err != nil {
				failures = errors.Join(failures, fmt.Errorf("%s with %d servers: %w", name, size, err))
			}
		}
	}
	return errors.Join(failures, table.Print(os.Stdout))
}
