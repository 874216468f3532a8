package core

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

func TestPlainOnewayCallsOutlastKernelTimeout(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for name, closesEarly := range map[string]bool{"open": false, "closed": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const stall = 15 * time.Second
			read := make(chan int, 1)
			uri := fakeServer(t, func(c *rawClient) {
				c.welcome()
				time.Sleep(stall)
				calls := 0
				for _, err := c.ReadMessage(); err == nil; _, err = c.ReadMessage() {
					calls++
				}
				read <- calls
			})
			p := proxyFor(t, uri, ProxyOptions{SilenceTimeout: time.Second})
			const calls = 50
			for range calls {
				if err := p.Call(t.Context(), "ow", nil, strings.Repeat("x", 10_000)); err != nil {
					t.Fatal(err)
				}
			}
			if !closesEarly {
				time.Sleep(stall)
			}
			if err := p.Close(); err != nil {
				t.Error(err)
			}
			select {
			case n := <-read:
				if n != calls {
					t.Errorf("%d of %d calls arrived", n, calls)
				}
			case <-time.After(3 * stall):
				t.Error("the calls did not arrive")
			}
		})
	}
}

func TestCloseReportsLostPlainOnewayCalls(t *testing.T) {
	t.Parallel()
	uri := fakeServer(t, func(c *rawClient) {
		c.welcome()
		c.nc.Read(make([]byte, 1))
		c.nc.(*net.TCPConn).SetLinger(0)
	})
	p := proxyFor(t, uri, ProxyOptions{})
	if err := p.Call(t.Context(), "ow", nil); err != nil {
		t.Fatal(err)
	}
	awaitHangUp(t, p)
	if err := p.Close(); !errors.Is(err, errUnconfirmed) {
		t.Errorf("got %v, want the loss", err)
	}
}

func TestOrderlyCloseLosesNoOnewayCalls(t *testing.T) {
	t.Parallel()
	o, d, uri := serveTill(t, DaemonOptions{})
	p := proxyFor(t, uri, ProxyOptions{Plain: true})
	if err := p.CallOneway(t.Context(), "pay"); err != nil {
		t.Fatal(err)
	}
	eventually(t, func() bool { return o.ran.Load() == 1 })
	d.Close()
	awaitHangUp(t, p)
	if err := p.Close(); err != nil {
		t.Error(err)
	}
}

func TestTimedOutOnewayCallsLeaveFewSockets(t *testing.T) {
	t.Parallel()
	const attempts = 3 * maxDelivering
	uri := fakeServer(t, func(c *rawClient) {
		c.welcome()
		<-t.Context().Done()
	})
	p := proxyFor(t, uri, ProxyOptions{})
	text := strings.Repeat("x", 500_000)
	for range attempts {
		must(p.Metadata(t.Context()))
		for err := error(nil); err == nil; {
			ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
			err = p.Call(ctx, "ow", nil, text)
			cancel()
		}
	}
	if n := p.delivering.Load(); n == 0 || n > maxDelivering {
		t.Errorf("%d sockets wait for the server", n)
	}
}
