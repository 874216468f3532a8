package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
)

const testPeerService = "peers.test:9092"

// staleAnswers are what a dial meets by the name of a node that has moved.
var staleAnswers = []string{"silence", "refusal", "no such host", "another node", "frozen process"}

// pods are three nodes with mTLS that get a new IP address at each start, which the DNS never learns.
type pods struct {
	t      *testing.T
	stale  string // one of staleAnswers
	names  []string
	first  []string // the addresses in the DNS
	frozen string   // an address that accepts connections, and never answers
	nodes  []*Node
	ca     *testAuthority

	mu      sync.Mutex
	current []string
}

func newPods(t *testing.T, stale, service string) *pods {
	p := &pods{t: t, stale: stale, names: []string{"a.test:9092", "b.test:9092", "c.test:9092"}, first: freeAddresses(t, 3)}
	p.current = slices.Clone(p.first)
	p.ca = newCA(t)
	p.frozen = frozenAddress(t)
	for i, address := range p.first {
		o := testOptions(t, address, 3, p.names)
		o.Advertise, o.PeerService = p.names[i], service
		o.TLS = p.ca.config(t, "*.test:9092")
		o.network = p.networkAt(address)
		p.nodes = append(p.nodes, open(t, o))
	}
	p.awaitMesh()
	return p
}

func (p *pods) networkAt(own string) transport.Network {
	network := netOf(p.t).at(own)
	dial := network.Dial
	network.Dial = func(ctx context.Context, kind, address string) (net.Conn, error) {
		p.mu.Lock()
		current := slices.Clone(p.current)
		p.mu.Unlock()
		i := slices.Index(p.names, address)
		switch {
		case address == testPeerService:
			address = current[rand.N(len(current))]
		case i < 0:
		case current[i] == p.first[i], p.stale == "refusal":
			address = p.first[i]
		case p.stale == "frozen process":
			address = p.frozen
		case p.stale == "another node":
			address = own
		case p.stale == "no such host":
			return nil, &net.DNSError{Name: address, IsNotFound: true}
		default:
			<-ctx.Done()
			return nil, ctx.Err()
		}
		return dial(ctx, kind, address)
	}
	return network
}

// move restarts a node at a new address.
func (p *pods) move(i int) {
	p.nodes[i].Close()
	o := p.nodes[i].opts
	o.Listen = freeAddresses(p.t, 1)[0]
	o.network = p.networkAt(o.Listen)
	p.mu.Lock()
	p.current[i] = o.Listen
	p.mu.Unlock()
	p.nodes[i] = open(p.t, o)
}

// awaitMesh returns when each node reaches each other one, and finds it ready.
func (p *pods) awaitMesh() {
	p.t.Helper()
	waitServing(p.t, p.nodes...)
	eventually(p.t, "all nodes reach each other", func() (err error) {
		for _, n := range p.nodes {
			for _, h := range n.Health(p.t.Context()) {
				if !h.Ready {
					err = fmt.Errorf("%s from %s: %s", h.RaftAddress, n.Address(), h.Reason)
				}
			}
		}
		return err
	})
}

func forStaleAnswers(t *testing.T, f func(t *testing.T, stale string)) {
	t.Parallel()
	for _, stale := range staleAnswers {
		t.Run(stale, func(t *testing.T) {
			simulate(t, func(t *testing.T) { f(t, stale) })
		})
	}
}

func TestStaleDNSOfOneNode(t *testing.T) {
	forStaleAnswers(t, func(t *testing.T, stale string) {
		p := newPods(t, stale, "")
		p.move(0)
		p.awaitMesh()
		for _, h := range p.nodes[1].Health(t.Context()) {
			hasMoved := h.ID == p.nodes[0].ID()
			if h.MovedAt.IsZero() == hasMoved {
				t.Errorf("%s: MovedAt is %v", h.RaftAddress, h.MovedAt)
			}
		}
		p.nodes[2].Close()
		waitServing(t, p.nodes[:2]...)
		register(t, p.nodes[1], "after")
	})
}

func TestStaleDNSOfAllNodes(t *testing.T) {
	forStaleAnswers(t, func(t *testing.T, stale string) {
		p := newPods(t, stale, testPeerService)
		for _, n := range p.nodes {
			n.Close()
		}
		for i := range p.nodes {
			p.move(i)
		}
		p.awaitMesh()
		register(t, p.nodes[1], "after")
	})
}

// Neither a hint nor the peer service makes up for a certificate that lacks the node's name.
func TestStaleDNSStillChecksCertificates(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		p := newPods(t, "silence", testPeerService)
		p.nodes[0].Close()
		p.nodes[0].opts.TLS = p.ca.config(t, testPeerService)
		p.move(0)
		for range 5 {
			if _, err := p.nodes[1].members.status(t.Context(), p.nodes[0].self); err == nil {
				t.Fatal("a node with a certificate for another name was accepted")
			}
		}
	})
}
