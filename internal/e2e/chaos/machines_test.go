package chaos

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e/machines"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// connectMachines makes the machines, once.
var connectMachines = sync.OnceValue(func() error { return machines.Connect(addresses...) })

// useMachines gives each node a machine of its own, and a disk of its own.
func (w *testbed) useMachines(t *testing.T, c *spawn.Cluster, powercut string) {
	t.Helper()
	if err := connectMachines(); err != nil {
		t.Fatal(err)
	}
	c.Machines, c.Command, c.Flags = addresses, machines.Command, []string{"--insecure"}
	for i := range 3 {
		w.disks = append(w.disks, mountDisk(t, powercut, filepath.Join(c.Dir, fmt.Sprintf("node%d", i+1))))
	}
}

// letAdminister makes rules by which every machine may administer the cluster, as the tests do from
// theirs.  Only programs on a node's own machine may set the first rules, and not through a link.
func letAdminister(t testing.TB, machine string) {
	t.Helper()
	ns, err := naming.NewClient([]string{machine}, naming.ClientOptions{Timeout: 20 * time.Second, Proxy: core.ProxyOptions{
		Dial: func(ctx context.Context, network, address string) (conn net.Conn, err error) {
			err = machines.On(machine, func() (err error) {
				conn, err = new(net.Dialer).DialContext(ctx, network, address)
				return err
			})
			return conn, err
		},
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer ns.Close()
	if err := ns.SetRules(t.Context(), "rules: [{who: anyone, may: all}]", 0); err != nil {
		t.Fatal(err)
	}
}

// addresses are those of the machines for three nodes and for a copy of one.
var addresses = []string{"10.77.0.1", "10.77.0.2", "10.77.0.3", "10.77.0.4"}

// partitions are the kinds that need machines.
var partitions = []kind{
	{"a node does not reach the others, nor they it", func(t *testing.T, w *testbed) {
		a, b, c := w.shuffled()
		w.whileLost(t, path{a, b}, path{b, a}, path{a, c}, path{c, a})
	}},
	{"two nodes reach each other only by way of the third", func(t *testing.T, w *testbed) {
		a, b, _ := w.shuffled()
		w.whileLost(t, path{a, b}, path{b, a})
	}},
	{"what a node sends to the others is lost", func(t *testing.T, w *testbed) {
		a, b, c := w.shuffled()
		w.whileLost(t, path{a, b}, path{a, c})
	}},
	{"what the others send to a node is lost", func(t *testing.T, w *testbed) {
		a, b, c := w.shuffled()
		w.whileLost(t, path{b, a}, path{c, a})
	}},
	{"what a node sends to one other is lost", func(t *testing.T, w *testbed) {
		a, b, _ := w.shuffled()
		w.whileLost(t, path{a, b})
	}},
	{"no node reaches another", func(t *testing.T, w *testbed) {
		a, b, c := w.shuffled()
		heal := w.lose(t, path{a, b}, path{b, a}, path{a, c}, path{c, a}, path{b, c}, path{c, b})
		time.Sleep(time.Duration(w.random.IntN(2000)) * time.Millisecond) // the fault itself
		heal()
	}},
	{"a node is killed while another one is cut off", func(t *testing.T, w *testbed) {
		a, b, c := w.shuffled()
		heal := w.lose(t, path{a, b}, path{b, a}, path{a, c}, path{c, a})
		w.goesOn(t, 5)
		if err := w.Kill(b); err != nil {
			t.Fatal(err)
		}
		heal()
		w.goesOn(t, 5)
		w.restart(t, b)
	}},
}

// shuffled returns the three nodes in random order.
func (w *testbed) shuffled() (a, b, c int) {
	p := w.random.Perm(w.Size())
	return p[0], p[1], p[2]
}

// path is the way from one node to another.
type path struct{ from, to int }

// lose makes packets vanish on some paths until heal is called.
func (w *testbed) lose(t *testing.T, paths ...path) (heal func()) {
	t.Helper()
	var heals []func() error
	for _, p := range paths {
		h, err := machines.Lose(addresses[p.from], addresses[p.to])
		if err != nil {
			t.Fatal(err)
		}
		heals = append(heals, h)
	}
	return func() {
		t.Helper()
		for _, h := range heals {
			if err := h(); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// whileLost partitions the network, has the cluster go on for a while, and heals the network.
func (w *testbed) whileLost(t *testing.T, paths ...path) {
	t.Helper()
	heal := w.lose(t, paths...)
	w.goesOn(t, 5)
	time.Sleep(time.Duration(w.random.IntN(2000)) * time.Millisecond) // the fault itself
	w.goesOn(t, 5)
	heal()
}
