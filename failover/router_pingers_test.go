package failover_test

import (
	"context"
	"crypto/tls"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testcert"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
)

type sleeper struct{}

func (sleeper) Sleep(seconds float64) { time.Sleep(time.Duration(seconds * float64(time.Second))) }

func TestRouterKeepsSlowCallAtFullTLSServer(t *testing.T) {
	t.Parallel()
	ca := testcert.New(t, "ca")
	cert, err := tls.LoadX509KeyPair(ca.Issue(t, "member", "localhost"))
	if err != nil {
		t.Fatal(err)
	}
	member, err := core.Listen(testport.Address(t), core.DaemonOptions{TLS: &tls.Config{Certificates: []tls.Certificate{cert}}})
	if err != nil {
		t.Fatal(err)
	}
	defer member.Close()
	uri, err := member.Register("sleeper", sleeper{}, expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	go member.Serve(context.Background())

	// A full server closes new connections before their handshakes.
	var isFull atomic.Bool
	var dials atomic.Int32
	opts := failover.Options{SilenceTimeout: time.Second}
	opts.Proxy.TLS = &tls.Config{RootCAs: ca.Pool, ServerName: "localhost"}
	opts.Proxy.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		defer dials.Add(1)
		if !isFull.Load() {
			return new(net.Dialer).DialContext(ctx, network, address)
		}
		near, far := net.Pipe()
		return near, far.Close()
	}
	routed := serveRouter(t, failover.NewRouter(failover.Static(uri), opts)).URI("sleeper")
	p := stock(t, routed)
	if err := p.Call(t.Context(), "sleep", nil, 0.0); err != nil {
		t.Fatal(err)
	}
	for limit := time.Now().Add(10 * time.Second); dials.Load() < 2 && time.Now().Before(limit); {
		time.Sleep(time.Millisecond)
	}
	p.Close()
	for range 3 { // Later sessions find the connection for pings open.
		p = stock(t, routed)
		if err := p.Call(t.Context(), "sleep", nil, 0.0); err != nil {
			t.Fatal(err)
		}
		p.Close()
	}
	if got := dials.Load(); got != 5 {
		t.Errorf("four sessions have made %d connections, want 5", got)
	}
	p = stock(t, routed)
	if _, err := p.Metadata(t.Context()); err != nil {
		t.Fatal(err)
	}
	isFull.Store(true)
	if err := p.Call(t.Context(), "sleep", nil, 1.8); err != nil {
		t.Errorf("the call at a live server has failed: %v", err)
	}
}
