package naming

import (
	"context"
	"errors"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/client/nodelist"
)

// When all nodes restart, a fleet's polls of the rules must not add handshakes to those of its other connections.
func TestPollsOfTheRulesWaitForTheListToReconnect(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		refuse := func(context.Context, string, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED }
		c, err := NewClient([]string{"10.0.0.1"}, ClientOptions{Proxy: core.ProxyOptions{Dial: refuse}})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		rules := &ruleSource{client: c, options: c.opts.periodicOptions()}
		rules.release()
		defer rules.release()
		for seconds := 1; seconds <= 40; seconds++ {
			time.Sleep(time.Second)
			if _, err := rules.callRules(t.Context(), "", nil); !errors.Is(err, nodelist.ErrNoSource) {
				if seconds < 30 {
					t.Errorf("it has tried all nodes by itself after %d s", seconds)
				}
				return
			}
		}
		t.Error("it has never tried all nodes by itself")
	})
}
