package broker

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/events/internal/fakenet"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testcert"
)

// TestFencedConn has a node that was stopped, as by SIGSTOP, between making sure that a callback is
// its own, and calling it.
func TestFencedConn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := fakenet.New(t)
		l := newListener(t, network)
		b := New(Options{})
		w := &worker{host: b.host, uri: l.uri}
		w.proxy = w.newProxy(l.uri, core.ProxyOptions{Dial: network.Dial}, &b.probers, "", func() bool { return false })
		t.Cleanup(func() { w.proxy.Close() })
		call := func(n int64) error {
			return w.proxy.Call(t.Context(), "event", nil, map[string]any{"msg": n, "subject": "t", "time": 1.5})
		}
		w.lease(time.Now())
		w.inflight.Store(1)
		if err := call(1); err != nil {
			t.Fatal(err)
		}
		l.await(t, int64(1)) // the method may be oneway
		w.lease(time.Now().Add(-2 * ownerLease))
		for range 2 { // on the connection that there is, and on a new one
			if err := call(2); core.OutcomeOf(err) != core.CallNotExecuted || !errors.Is(err, errFenced) {
				t.Errorf("got %v, want that the call was not made", err)
			}
		}
		w.inflight.Store(0)
		if err := w.proxy.Ping(t.Context()); err != nil {
			t.Errorf("ping without the lease: %v", err)
		}
		w.inflight.Store(1)
		w.lease(time.Now())
		if err := call(3); err != nil {
			t.Fatal(err)
		}
		l.await(t, int64(1), int64(3))
		if _, err := (&fencedConn{Conn: &net.TCPConn{}}).SyscallConn(); err == nil {
			t.Error("a connection that is none has a descriptor")
		}
	})
}

// newSlowTLSListener returns a cluster of the node "a", and a listener whose handshake outlasts the node's lease.
func newSlowTLSListener(t *testing.T) (*FakeCluster, *listener) {
	ca := testcert.New(t, "ca")
	certificate, err := tls.LoadX509KeyPair(ca.Issue(t, "listener", "listener"))
	if err != nil {
		t.Fatal(err)
	}
	c := newFakeClusterWithTLS(t, &tls.Config{RootCAs: ca.Pool}, "a")
	c.Net.Daemon.TLS = &tls.Config{Certificates: []tls.Certificate{certificate}}
	c.Net.Daemon.ValidateHandshake = func(context.Context, any) (any, error) {
		time.Sleep(ownerLease + 200*time.Millisecond)
		return "hello", nil
	}
	l := newListener(t, c.Net)
	c.Net.Daemon = core.DaemonOptions{}
	return c, l
}

func TestEventOutlastsTheLeaseUnderTLS(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, l := newSlowTLSListener(t)
		c.Node("a").MustCall("subscribe", "t", l.proxy())
		for _, message := range numbers(1, 3) {
			c.Node("a").MustCall("publish", "t", message)
		}
		l.await(t, numbers(1, 3)...)
	})
}

func TestFencedJobCostsNoAttemptUnderTLS(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, l := newSlowTLSListener(t)
		a := c.Node("a")
		a.MustCall("create_topic", "t")
		const attempts, timeout = int64(1), 1.0
		a.MustCall("subscribe_durable", "t", "g", l.proxy(), "new", attempts, "", timeout)
		release := make(chan struct{})
		l.mu.Lock()
		l.hold = release
		l.mu.Unlock()

		// The first job is overdue and keeps its connection, so the second needs a new one.
		a.MustCall("publish", "t", "job")
		a.MustCall("publish", "t", "job")
		time.Sleep(10 * time.Second)
		close(release)
		l.await(t, "job", "job")
	})
}
