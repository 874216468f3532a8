package chaos

import (
	"context"
	"fmt"
	"os/exec"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// BenchmarkDevReady is the time from the start of `pyro-cluster dev` until calls work through each
// of its nodes.
func BenchmarkDevReady(b *testing.B) {
	program := e2e.Program(b)
	port := testport.Reserve(b, 1, 2, 3, 100, 101, 102, 103, 200, 201, 202, 203)
	for b.Loop() {
		p, err := spawn.Start("dev", exec.Command(program, "dev", "--port", fmt.Sprint(port)))
		if err != nil {
			b.Fatal(err)
		}
		_, err = p.Line(b.Context(), "ready")
		b.StopTimer()
		if err != nil {
			b.Fatal(err)
		}
		if err := p.End(syscall.SIGTERM); err != nil {
			b.Fatal(err)
		}
		b.StartTimer()
	}
}

// BenchmarkRegister is the rate of registrations of new names, each on a majority's disks, with
// clients that wait for each. The nodes are processes on one machine and share its disk and its
// cores.
func BenchmarkRegister(b *testing.B) {
	c := startCluster(b)
	var names atomic.Int64
	each(b, c, func(ctx context.Context, ns *naming.Client) error {
		name := fmt.Sprintf("bench.%09d", names.Add(1))
		return ns.Register(ctx, name, python.URI{Protocol: "PYRO", Object: name, Host: "localhost", Port: 1}, naming.RegisterOptions{})
	})
}

// BenchmarkLookup is the rate of linearizable lookups.
func BenchmarkLookup(b *testing.B) {
	c := startCluster(b)
	ns := connect(b, c.Addresses())
	defer ns.Close()
	if err := ns.Register(b.Context(), "bench", python.URI{Protocol: "PYRO", Object: "x", Host: "localhost", Port: 1}, naming.RegisterOptions{}); err != nil {
		b.Fatal(err)
	}
	each(b, c, func(ctx context.Context, ns *naming.Client) error {
		_, err := ns.Lookup(ctx, "bench")
		return err
	})
}

// BenchmarkRegisterAll is the rate of registrations of many names at once, by 8 clients.
func BenchmarkRegisterAll(b *testing.B) {
	c := startCluster(b)
	load(b, c, "warm", 1000)
	b.ResetTimer()
	load(b, c, "bench", b.N)
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "names/s")
}

// BenchmarkList10000 lists 10,000 names with their URIs and tags.
func BenchmarkList10000(b *testing.B) {
	c := startCluster(b)
	load(b, c, "bench", 10_000)
	ns := connect(b, c.Addresses())
	defer ns.Close()
	for b.Loop() {
		entries, err := ns.List(b.Context(), naming.Query{Prefix: "bench."})
		if err != nil {
			b.Fatal(err)
		}
		n := 0
		for range entries {
			n++
		}
		if n != 10_000 {
			b.Fatalf("got %d names", n)
		}
	}
}

// load registers that many names with a common prefix.
func load(b *testing.B, c *spawn.Cluster, prefix string, names int) {
	b.Helper()
	ns := connect(b, c.Addresses())
	defer ns.Close()
	entries := make([]naming.Entry, names)
	for i := range entries {
		name := fmt.Sprintf("%s.%09d", prefix, i)
		entries[i] = naming.Entry{Name: name, URI: python.URI{Protocol: "PYRO", Object: name, Host: "localhost", Port: 1}, Tags: []string{"bench"}}
	}
	const clients = 8
	done := make(chan error)
	for i := range clients {
		go func() { done <- ns.RegisterAll(b.Context(), entries[i*names/clients:(i+1)*names/clients], false) }()
	}
	for range clients {
		if err := <-done; err != nil {
			b.Error(err)
		}
	}
}

// each measures op with 1 and with 64 clients, which share a connection pool per node.
func each(b *testing.B, c *spawn.Cluster, op func(context.Context, *naming.Client) error) {
	for _, clients := range []int{1, 64} {
		b.Run(fmt.Sprintf("clients=%d", clients), func(b *testing.B) {
			ns := connect(b, c.Addresses())
			defer ns.Close()
			var left atomic.Int64
			left.Store(int64(b.N))
			done := make(chan error)
			b.ResetTimer()
			for range clients {
				go func() {
					var err error
					for err == nil && left.Add(-1) >= 0 {
						err = op(b.Context(), ns)
					}
					done <- err
				}()
			}
			for range clients {
				if err := <-done; err != nil {
					b.Error(err)
				}
			}
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "ops/s")
		})
	}
}
