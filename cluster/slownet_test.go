package cluster

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// slowNet is an in-memory network of limited bandwidth, for simulated time.  All connections from
// one node to another share a wire.
type slowNet struct {
	carriers sync.WaitGroup

	mu        sync.Mutex // guards what follows, and the wires
	listeners map[string]*slowListener
	wires     map[[2]string]*slowWire
}

type slowWire struct {
	rate  int       // bytes per second
	free  time.Time // when it has sent all that it was given
	bytes int
}

const fastEthernet = 12_500_000 // 100 Mbit/s

// newSlowCluster opens three nodes with the default profile and a topic "t".
func newSlowCluster(t *testing.T) (network *slowNet, leader *Node, followers []*Node) {
	network = &slowNet{listeners: map[string]*slowListener{}, wires: map[[2]string]*slowWire{}}
	t.Cleanup(func() {
		network.carriers.Wait()
		time.Sleep(time.Minute) // for raft's timers
	})
	addresses := []string{"127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"}
	var nodes []*Node
	for _, a := range addresses {
		o := testOptions(t, a, len(addresses), addresses)
		o.timing, o.LogStore = nil, LogStoreWAL
		o.network = transport.Network{Listen: network.listen, Dial: network.dialer(a)}
		nodes = append(nodes, open(t, o))
	}
	waitServing(t, nodes...)
	leader = leaderOf(t, nodes...)
	apply(t, leader, fsm.Command{Kind: fsm.KindPutTopic, Name: "t", Limits: fsm.Limits{Bytes: 16 << 20}})
	waitServing(t, nodes...)
	return network, leader, others(nodes, leader)
}

func (n *slowNet) wireLocked(from, to string) *slowWire {
	key := [2]string{from, to}
	if n.wires[key] == nil {
		n.wires[key] = &slowWire{rate: fastEthernet}
	}
	return n.wires[key]
}

func (n *slowNet) setRate(from, to *Node, bytesPerSecond int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.wireLocked(from.Address(), to.Address()).rate = bytesPerSecond
}

func (n *slowNet) sent(from, to *Node) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.wireLocked(from.Address(), to.Address()).bytes
}

// transmit returns when a packet will have crossed its wire.
func (n *slowNet) transmit(from, to string, bytes int) time.Time {
	n.mu.Lock()
	defer n.mu.Unlock()
	w := n.wireLocked(from, to)
	w.free = time.Now().Add(max(time.Until(w.free), 0) + time.Duration(bytes)*time.Second/time.Duration(w.rate))
	w.bytes += bytes
	return w.free
}

// carry moves the bytes of one direction of a connection.
func (n *slowNet) carry(from, to string, src, dst net.Conn) {
	packets := make(chan []byte, 64) // the socket's buffer
	n.carriers.Go(func() {
		defer close(packets)
		for buffer := make([]byte, 32<<10); ; {
			k, err := src.Read(buffer)
			if err != nil {
				return
			}
			packets <- slices.Clone(buffer[:k])
		}
	})
	defer dst.Close()
	for p := range packets {
		time.Sleep(time.Until(n.transmit(from, to, len(p))))
		if _, err := dst.Write(p); err != nil {
			src.Close()
		}
	}
}

func (n *slowNet) dialer(from string) transport.DialFunc {
	return func(ctx context.Context, _, to string) (net.Conn, error) {
		n.mu.Lock()
		l := n.listeners[to]
		n.mu.Unlock()
		refused := fmt.Errorf("dial %s: %w", to, syscall.ECONNREFUSED)
		if l == nil {
			return nil, refused
		}
		near, a := net.Pipe()
		b, far := net.Pipe()
		select {
		case l.conns <- far:
		case <-l.closed:
			return nil, refused
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		n.carriers.Go(func() { n.carry(from, to, a, b) })
		n.carriers.Go(func() { n.carry(to, from, b, a) })
		return near, nil
	}
}

func (n *slowNet) listen(_ context.Context, address string) (net.Listener, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.listeners[address] = &slowListener{address: address, conns: make(chan net.Conn), closed: make(chan struct{})}
	return n.listeners[address], nil
}

type slowListener struct {
	address string
	conns   chan net.Conn
	closed  chan struct{}
	once    sync.Once
}

func (l *slowListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *slowListener) Addr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(l.address))
}

func (l *slowListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}
