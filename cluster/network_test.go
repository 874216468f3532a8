package cluster

import (
	"context"
	"fmt"
	"net"
	"path"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/listener"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/simnet"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
)

const fastEthernet = 12_500_000 // 100 Mbit/s

// testNet is the network of a test.
type testNet struct {
	sim   *simnet.Network // nil for real sockets
	hosts atomic.Uint32   // the number of addresses handed out
}

var testNets sync.Map // name of a test → *testNet

// simulate runs f in simulated time, with its nodes on an in-memory network.  Their disks are real.
func simulate(t *testing.T, f func(t *testing.T)) {
	t.Helper()
	now := time.Now()
	synctest.Test(t, func(t *testing.T) {
		// A bubble starts in 2000, but nodes measure time from the start of the process.
		time.Sleep(time.Until(now))
		useNet(t, &testNet{sim: simnet.NewLimited(0, 100*time.Microsecond, simnet.Limits{Window: 2 << 20, Rate: fastEthernet})})
		t.Cleanup(func() { time.Sleep(time.Minute) }) // for raft's timers
		f(t)
	})
}

// useRealTime gives real sockets to a test, and its subtests, that cannot use simulate.
func useRealTime(t testing.TB) { useNet(t, &testNet{}) }

func useNet(t testing.TB, n *testNet) {
	testNets.Store(t.Name(), n)
	t.Cleanup(func() { testNets.Delete(t.Name()) })
}

func netOf(t testing.TB) *testNet {
	t.Helper()
	for name := t.Name(); name != "."; name = path.Dir(name) {
		if n, ok := testNets.Load(name); ok {
			return n.(*testNet)
		}
	}
	if _, ok := t.(*testing.T); ok {
		t.Fatal("a test with nodes runs in simulate, or calls useRealTime")
	}
	return &testNet{} // benchmarks and fuzzing
}

// freeAddresses returns loopback addresses that belong to the test.  Simulated ones differ in their hosts.
func freeAddresses(t testing.TB, n int) []string {
	t.Helper()
	network, addresses := netOf(t), make([]string, n)
	for i := range addresses {
		if network.sim == nil {
			addresses[i] = testport.Address(t)
		} else {
			addresses[i] = fmt.Sprintf("127.0.1.%d:9092", network.hosts.Add(1))
		}
	}
	return addresses
}

// at returns the network as a process on the host of address sees it.
func (n *testNet) at(address string) transport.Network {
	if n.sim == nil {
		return transport.Network{Listen: listener.TCP, Dial: new(net.Dialer).DialContext}
	}
	p := n.sim.Start(hostPart(address))
	return transport.Network{
		Listen: p.Listen, Dial: p.Dial,
		LookupHost: func(_ context.Context, host string) ([]string, error) { return []string{host}, nil },
	}
}

func (n *testNet) setRate(from, to *Node, bytesPerSecond int) {
	n.sim.SetRate(between(from, to), bytesPerSecond)
}

func (n *testNet) sent(from, to *Node) int { return n.sim.Sent(between(from, to)) }

func between(from, to *Node) simnet.Path {
	return simnet.Path{From: hostPart(from.Address()), To: hostPart(to.Address())}
}

func hostPart(address string) string {
	host, _, _ := net.SplitHostPort(address)
	return host
}

// listenAt listens on the test's network until the test ends.
func listenAt(t testing.TB, address string) net.Listener {
	t.Helper()
	l, err := netOf(t).at(address).Listen(t.Context(), address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

// frozenAddress returns an address that accepts connections, and never answers.
func frozenAddress(t testing.TB) string {
	t.Helper()
	l := listenAt(t, freeAddresses(t, 1)[0])
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			defer conn.Close()
		}
	}()
	return l.Addr().String()
}
