// Command production compares Go calls through the root package, which the README shows, with those of grpc-go.
// One client first calls one server process, with default options.  Then it spreads its calls over three, with mTLS,
// and the servers of pyro-cluster also enforce an ACL, check their health and keep Prometheus metrics.
//
//	scripts/bench-peers.sh grpc [-rounds 5] [-duration 2s]
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/measure"
)

// workloads are the rows of the table.
var workloads = []struct {
	name    string
	callers int
}{
	{"add, 1 caller", 1},
	{"add, 64 callers", 64},
}

func main() { measure.Main(run) }

func run(ctx context.Context, args []string) error {
	if len(args) == 2 && args[0] == serveCommand {
		return runServer(ctx, args[1])
	}
	var s measure.Settings
	if err := s.Parse(flag.NewFlagSet("production", flag.ContinueOnError), args); err != nil {
		return err
	}
	rates := &measure.Table{Title: "Go calls per second, with pc.Serve and pc.Connect", Peer: grpcName, Progress: os.Stderr}
	for range s.Rounds {
		for _, at := range sites {
			for _, name := range []string{grpcName, pyroName} {
				if err := round(ctx, s, at, name, rates); err != nil {
					return fmt.Errorf("%s, %s: %w", name, at.name, err)
				}
			}
		}
	}
	return rates.Print(os.Stdout)
}

// round runs all workloads on a new deployment of a system.
func round(ctx context.Context, s measure.Settings, at site, name string, rates *measure.Table) error {
	d := deployment{site: at}
	defer d.stop()
	if err := d.start(ctx, s.Program, name); err != nil {
		return err
	}
	c, err := systems[name].connect(ctx, &d)
	if err != nil {
		return err
	}
	defer c.Close()
	for _, w := range workloads {
		rate, err := measureRate(ctx, c, at.servers, w.callers, s.Duration)
		if err != nil {
			return fmt.Errorf("%s: %w", w.name, err)
		}
		rates.Add(at.name+": "+w.name, name, rate)
	}
	return nil
}

// measureRate returns the calls per second.  It fails unless each server has answered at least half
// of its share, because a client that kept to one server would have an advantage.
func measureRate(ctx context.Context, c client, servers int64, callers int, d time.Duration) (float64, error) {
	const a, b = 1 << 40, 12345
	answered := make([]atomic.Int64, servers)
	call := func(ctx context.Context) error {
		sum, err := c.add(ctx, a, b)
		if err != nil {
			return err
		}
		server := sum - (a + b)
		if server < 0 || server >= servers {
			return fmt.Errorf("wrong answer %d", sum)
		}
		answered[server].Add(1)
		return nil
	}
	rate, err := measure.Rate(ctx, d, slices.Repeat([]measure.Op{call}, callers))
	if err != nil {
		return 0, err
	}

	var total int64
	for i := range answered {
		total += answered[i].Load()
	}
	for i := range answered {
		if calls := answered[i].Load(); calls < total/servers/2 {
			return 0, fmt.Errorf("server %d has answered only %d of %d calls", i, calls, total)
		}
	}
	return rate, nil
}
