package topics

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/events"
)

// A program that was written for release 0.9 does not set this field.
func TestOutageWithoutIsHandshakeFailure(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		errDown := errors.New("the node is down")
		dial := func(context.Context, string, string) (net.Conn, error) { return nil, errDown }
		c, err := events.NewClient([]string{"127.0.0.1:1"}, events.ClientOptions{Proxy: core.ProxyOptions{Dial: dial}})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		p := &pipe{publication: &publication{}}
		if got := p.checkNodes(t.Context(), c); !errors.Is(got.cause, errDown) || got.isRefusal {
			t.Errorf("got %+v, want an outage", got)
		}
	})
}
