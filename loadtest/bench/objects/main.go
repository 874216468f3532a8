// Command objects compares a replicated Python counter with the same counter as a virtual object of
// Restate, and a table of accounts with as many virtual objects.  Both systems have three nodes on this machine, and store a call on two of them before
// they answer it.  The callers are goroutines with a connection each to the first node.
//
//	scripts/bench-peers.sh restate [-rounds 5] [-duration 2s]
//
// It runs only in a network namespace with nothing but loopback, which that script creates.
package main

import (
	"context"
	"embed"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"sync/atomic"
	"syscall"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/measure"
)

//go:embed *.py
var scripts embed.FS

// accountsInMiB is the number of accounts whose dict has a pickle of about 1 MiB.
const accountsInMiB = 24_000

// system is one of the compared systems.
type system interface {
	// start launches the nodes and the counter.  The caller calls stop, also after an error.
	start(ctx context.Context, dir string) error
	stop()
	connect() counter
}

// counter is one caller's connection.
type counter interface {
	// add returns the new value.
	add(ctx context.Context, n int64) (int64, error)
	Close() error
}

type settings struct {
	measure.Settings
	python, restate, restatectl string
}

func main() { measure.Main(run) }

func run(ctx context.Context, args []string) error {
	var s settings
	fs := flag.NewFlagSet("objects", flag.ContinueOnError)
	fs.StringVar(&s.python, "python", "python3", "`path` of a Python with pyro_cluster, restate-sdk and hypercorn")
	fs.StringVar(&s.restate, "restate", "restate-server", "`path` of restate-server")
	fs.StringVar(&s.restatectl, "restatectl", "restatectl", "`path` of restatectl")
	if err := s.Parse(fs, args); err != nil {
		return err
	}
	version, err := restateVersion(ctx, s.restate)
	if err != nil {
		return err
	}
	type named struct {
		name string
		system
	}
	counters := &measure.Table{Title: "Replicated Python objects, calls per second (" + version + ")", Peer: "restate", Progress: os.Stderr}
	banks := &measure.Table{Title: "Deposits to random accounts of a pc.Table or a dict, per second", Peer: "restate, 10,000 keys", Progress: os.Stderr}
	for range s.Rounds {
		for table, systems := range map[*measure.Table][]named{
			counters: {
				{counters.Peer, &restate{settings: s, keys: 1}},
				{"pc.serve", &pyroCluster{settings: s}},
				{"stock, primary", &pyroCluster{settings: s, mode: "primary"}},
				{"stock, active", &pyroCluster{settings: s, mode: "active"}},
			},
			banks: {
				{banks.Peer, &restate{settings: s, keys: 10_000}},
				{"10 accounts", &bank{settings: s, accounts: 10}},
				{"a million", &bank{settings: s, accounts: 1_000_000}},
				{"dict of 1 MiB", &bank{settings: s, accounts: accountsInMiB, options: []string{"dict"}}},
			},
		} {
			for _, sys := range systems {
				if err := s.round(ctx, sys.name, sys.system, table); err != nil {
					return fmt.Errorf("%s: %w", sys.name, err)
				}
			}
		}
	}
	return errors.Join(counters.Print(os.Stdout), banks.Print(os.Stdout))
}

// round measures a new cluster, and checks that it has counted each call once.
func (s settings) round(ctx context.Context, name string, sys system, table *measure.Table) error {
	dir, err := spawn.TempDir("objects")
	if err != nil {
		return err
	}
	defer dir.Remove()
	if err := os.CopyFS(dir.Path, scripts); err != nil {
		return err
	}
	defer sys.stop()
	starting, cancel := context.WithTimeout(ctx, 5*measure.Timeout)
	defer cancel()
	if err := sys.start(starting, dir.Path); err != nil {
		return err
	}
	var calls atomic.Int64
	for _, callers := range []int{1, 16} {
		ops := make([]measure.Op, callers)
		for i := range ops {
			c := sys.connect()
			defer c.Close()
			ops[i] = func(ctx context.Context) error {
				calls.Add(1)
				_, err := c.add(ctx, 1)
				return err
			}
		}
		rate, err := measure.Rate(ctx, s.Duration, ops)
		if err != nil {
			return err
		}
		table.Add(fmt.Sprint("callers=", callers), name, rate)
	}
	if b, ok := sys.(*bank); ok {
		return b.examine(ctx, name, table)
	}
	if r, ok := sys.(*restate); ok && r.keys > 1 { // no call reads all keys
		return nil
	}
	value, err := read(ctx, sys)
	if err == nil && value != calls.Load() {
		return fmt.Errorf("the counter is %d after %d calls", value, calls.Load())
	}
	return err
}

// read waits until the counter answers, and returns its value.
func read(ctx context.Context, sys system) (value int64, err error) {
	c := sys.connect()
	defer c.Close()
	err = measure.Await(ctx, func(ctx context.Context) error {
		value, err = c.add(ctx, 0)
		return err
	})
	return value, err
}

// processes are the children of a system.
type processes []*spawn.Process

func (ps *processes) launch(name string, cmd *exec.Cmd) (*spawn.Process, error) {
	p, err := spawn.Start(name, cmd)
	if err == nil {
		*ps = append(*ps, p)
	}
	return p, err
}

func (ps *processes) stop() { spawn.EndAll(syscall.SIGKILL, *ps...) }

// output runs cmd, and includes what it printed in an error.
func output(cmd *exec.Cmd) (string, error) {
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", cmd.Path, err, out)
	}
	return string(out), nil
}
