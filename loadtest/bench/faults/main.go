// Command faults counts the calls that fail or are late when one of three servers gets a fault, in
// pyro-cluster and in gRPC.  It prints the first table of docs/reference/performance.md.
// loadtest/bench/README.md has the method.
//
// This program schedules the calls, injects the faults and counts.  The servers and the client are
// child processes: this program again for Go, and python/bench/faults.py for Python.
//
//	scripts/bench-peers.sh faults [-rounds 5] [-duration 10s] [-only python,light]
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"time"

	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/measure"
)

func main() { measure.Main(run) }

func run(ctx context.Context, args []string) error {
	isChild := len(args) == 2 && roles[args[0]] != nil
	if isChild {
		return runChild(ctx, args[0], args[1])
	}

	b := bench{
		Duration:  10 * time.Second,
		halfRates: map[language]float64{},
	}
	flags := flag.NewFlagSet("faults", flag.ContinueOnError)
	flags.StringVar(&b.python, "python", "python3", "`path` of a Python with grpcio and pyro_cluster")
	only := flags.String("only", "", "run the rows that have all these `words`, such as light or go,half,frozen")
	if err := b.Parse(flags, args); err != nil {
		return err
	}
	rows, err := selectScenarios(*only)
	if err != nil {
		return err
	}
	return b.printTable(ctx, rows)
}

// printTable prints each row as soon as it is measured.  An error in one row does not stop the
// others, because a whole run takes too long to repeat.
func (b *bench) printTable(ctx context.Context, rows []scenario) error {
	fmt.Print(tableHead)
	var failures []error
	for _, s := range rows {
		r, err := b.measureRow(ctx, s)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			fmt.Fprintf(os.Stderr, "%s has no result\n", s)
			failures = append(failures, fmt.Errorf("%s: %w", s, err))
			continue
		}
		fmt.Println(r)
	}
	return errors.Join(failures...)
}
