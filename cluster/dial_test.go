package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// The loss of a leader and of the names at the same time, as of a machine where both were: the
// others elect a leader.
func TestElectionWithoutNames(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		var lost atomic.Bool
		names := map[string]string{}
		sockets := netOf(t).at("127.0.0.1:0")
		dial := func(ctx context.Context, network, address string) (net.Conn, error) {
			if _, err := netip.ParseAddrPort(address); err != nil {
				if lost.Load() {
					<-ctx.Done()
					return nil, &net.OpError{Op: "dial", Net: network, Err: &net.DNSError{Err: "i/o timeout", Name: address, IsTimeout: true}}
				}
				address = names[address]
			}
			return sockets.Dial(ctx, network, address)
		}
		addresses := freeAddresses(t, 3)
		var join []string
		for i, a := range addresses {
			name := fmt.Sprintf("node-%d.test:%s", i, a[strings.LastIndex(a, ":")+1:])
			names[name] = a
			join = append(join, name)
		}
		nodes := make([]*Node, 3)
		for i, a := range addresses {
			o := testOptions(t, a, 3, join)
			o.Advertise, o.Insecure, o.network.Dial = join[i], true, dial
			nodes[i] = open(t, o)
		}
		waitServing(t, nodes...)
		for _, from := range nodes { // each has reached each: so do the messages of event servers
			for _, to := range nodes {
				if from != to {
					eventually(t, "connection", func() error { _, err := from.members.status(t.Context(), peer{to.ID(), to.Address()}); return err })
				}
			}
		}
		leader := leaderOf(t, nodes...)
		lost.Store(true)
		leader.Close()
		var rest []*Node
		for _, n := range nodes {
			if n != leader {
				rest = append(rest, n)
			}
		}
		waitServing(t, rest...)
		register(t, rest[0], "after")
	})
}

// A request that still dials a frozen leader is given up as soon as there is another one.
func TestCallGivesUpWhileItDials(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		n := newCluster(t, 1)[0]
		changed, electedAfter := make(chan struct{}), quick.request/10
		time.AfterFunc(electedAfter, func() { close(changed) })
		began := time.Now()
		_, err := n.links.Call(t.Context(), frozenAddress(t), "leader", requestStatus, nil, changed)
		if took := time.Since(began); took != electedAfter || !errors.Is(err, errNotRun) {
			t.Errorf("got %v after %v, want %v after %v", err, took, errNotRun, electedAfter)
		}
	})
}
