package main

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/measure"
)

// bank is three nodes with default settings, and three servers of an object with accounts.  Its
// counter is a deposit to a random account.
type bank struct {
	settings
	accounts int
	options  []string // arguments for pyro_bank.py
	nodes    spawn.Cluster
	servers  processes
	deposits atomic.Int64
}

func (b *bank) start(ctx context.Context, dir string) error {
	b.nodes = spawn.Cluster{Program: b.Program, Dir: dir, Profile: "default"}
	if err := b.nodes.Start(ctx, 3); err != nil {
		return err
	}
	args := append([]string{filepath.Join(dir, "pyro_bank.py"), b.ns()}, b.options...)
	for range 3 {
		server, err := b.servers.launch("bank", exec.Command(b.python, args...))
		if err == nil {
			_, err = server.Line(ctx, "ready ")
		}
		if err != nil {
			return err
		}
	}
	for first := 0; first < b.accounts; first += 10_000 {
		if err := b.call(ctx, "open", nil, first, min(first+10_000, b.accounts)); err != nil {
			return err
		}
	}
	// Save now, so that creating the accounts does not trigger a snapshot during the measurement.
	_, err := b.replicate(ctx, "save")
	return err
}

func (b *bank) ns() string { return strings.Join(b.nodes.Addresses(), ",") }

func (b *bank) replicate(ctx context.Context, command string) (s conductor.Status, err error) {
	out, err := output(exec.CommandContext(ctx, b.Program, "replicate", command, "bank", "--ns", b.ns(), "--timeout", "2m", "--output", "json"))
	if err == nil {
		err = json.Unmarshal([]byte(out), &s)
	}
	return s, err
}

func (b *bank) stop() {
	b.servers.stop()
	b.nodes.Stop(syscall.SIGKILL)
}

func (b *bank) proxy() *core.Proxy {
	uri, _ := python.ParseURI("PYRO:bank@" + b.nodes.Addresses()[0])
	return core.NewProxy(uri, core.ProxyOptions{})
}

func (b *bank) call(ctx context.Context, method string, out any, args ...any) error {
	p := b.proxy()
	defer p.Close()
	return p.Call(ctx, method, out, args...)
}

func (b *bank) connect() counter { return depositor{b.proxy(), b} }

type depositor struct {
	*core.Proxy
	bank *bank
}

func (d depositor) add(ctx context.Context, n int64) (balance int64, err error) {
	d.bank.deposits.Add(n)
	err = d.Call(ctx, "deposit", &balance, rand.IntN(d.bank.accounts), n)
	return balance, err
}

// examine measures the pauses of a snapshot and of a failover, and the memory.  Then it checks that each
// deposit has counted once.
func (b *bank) examine(ctx context.Context, name string, table *measure.Table) error {
	var status conductor.Status
	var primary int
	err := b.call(ctx, "pid", &primary)
	if err != nil {
		return err
	}
	snapshot, err := b.longestCall(ctx, func() (err error) { status, err = b.replicate(ctx, "save"); return err })
	if err != nil {
		return err
	}
	var node, server float64
	for i := range 3 {
		node, server = max(node, peakMemory(b.nodes.PID(i))), max(server, peakMemory(b.servers[i].PID()))
	}
	failover, err := b.longestCall(ctx, func() error {
		defer measure.Sleep(ctx, b.Duration)
		return syscall.Kill(primary, syscall.SIGKILL)
	})
	if err != nil {
		return err
	}
	table.Add("longest call during a snapshot, ms", name, snapshot.Seconds()*1000)
	table.Add("longest call when the primary is killed, ms", name, failover.Seconds()*1000)
	table.Add("entries, MiB", name, float64(status.TableBytes)/(1<<20))
	table.Add("peak memory of a server, MiB", name, server)
	table.Add("peak memory of a node, MiB", name, node)
	var total int64
	if err = b.call(ctx, "total", &total); err == nil && total != b.deposits.Load() {
		err = fmt.Errorf("the accounts have %d after %d deposits", total, b.deposits.Load())
	}
	return err
}

// longestCall makes deposits, one after another, while event runs.
func (b *bank) longestCall(ctx context.Context, event func() error) (longest time.Duration, err error) {
	c := b.connect()
	defer c.Close()
	if _, err := c.add(ctx, 1); err != nil {
		return 0, err
	}
	ended := make(chan error, 1)
	go func() { ended <- event() }()
	for len(ended) == 0 && err == nil {
		began := time.Now()
		_, err = c.add(ctx, 1)
		longest = max(longest, time.Since(began))
	}
	if failed := <-ended; failed != nil {
		err = failed
	}
	return longest, err
}

// peakMemory returns the most resident memory that a process has had, in MiB.
func peakMemory(pid int) float64 {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	var kB float64
	fmt.Sscan(rest, &kB)
	return kB / 1024
}
