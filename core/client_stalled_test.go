package core

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/testutil/simnet"
)

// stallingListener accepts connections whose reads can be held up.
type stallingListener struct {
	net.Listener
	stalled, resumed chan struct{}
}

type stallingConn struct {
	net.Conn
	ln *stallingListener
}

func (l *stallingListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return stallingConn{nc, l}, nil
}

func (c stallingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	select {
	case <-c.ln.stalled:
		<-c.ln.resumed
	default:
	}
	return n, err
}

func TestTimeoutsHoldAtStalledServer(t *testing.T) {
	overEachConnection(t, func(t *testing.T, server DaemonOptions, client ProxyOptions) {
		if client.TLS != nil {
			now := time.Now() // The certificate is not valid in simulated time.
			client.TLS = client.TLS.Clone()
			client.TLS.Time = func() time.Time { return now }
		}
		synctest.Test(t, func(t *testing.T) {
			network := simnet.NewLimited(1, time.Millisecond, simnet.Limits{Window: 4 << 10})
			ln := &stallingListener{stalled: make(chan struct{}), resumed: make(chan struct{})}
			ln.Listener = must(network.Start("127.0.0.1").Listen(t.Context(), "127.0.0.1:1"))
			d := must(NewDaemon(ln, server))
			var serving sync.WaitGroup
			serving.Go(func() { d.Serve(t.Context()) })
			t.Cleanup(serving.Wait)
			client.Dial = network.Start("client").Dial
			p := proxyFor(t, must(d.Register("account", newAccount(), accountOptions())), client)
			must(p.Metadata(t.Context()))

			close(ln.stalled)
			time.AfterFunc(10*time.Second, func() { close(ln.resumed) })
			const timeout = 10 * time.Millisecond
			for _, size := range []int{10_000, 10_000, 10, 100_000, 10} {
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				began := time.Now()
				err := p.Call(ctx, "echo", nil, strings.Repeat("x", size))
				cancel()
				if took := time.Since(began); took > 5*timeout || !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("a call of %d bytes ended after %v with %v", size, took, err)
				}
			}
			<-ln.resumed
			if err := p.Call(t.Context(), "echo", nil, 1); err != nil {
				t.Errorf("after the stall: %v", err)
			}
		})
	})
}
