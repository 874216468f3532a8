package naming

import (
	"context"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
)

// When all nodes restart, a fleet's polls of the rules must not add handshakes to those of its other connections.
// But the rules must not wait for a list whose attempts time out.
func TestPollsOfTheRulesTryAllNodesOnlyIfTheListDoesNot(t *testing.T) {
	t.Parallel()
	for _, isSilent := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
				if isSilent {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				return nil, syscall.ECONNREFUSED
			}
			c, err := NewClient([]string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}, ClientOptions{Proxy: core.ProxyOptions{Dial: dial}})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			rules := &ruleSource{client: c, options: c.opts.periodicOptions()}
			c.nodes.Refresh()
			time.Sleep(3 * time.Second) // With silent nodes, the list's first attempt has timed out by now.
			rules.release()
			defer rules.release()
			hasTried := false
			seconds := 120
			if isSilent {
				seconds = int(retryRulesAfter.Seconds()) + 1
			}
			for range seconds {
				time.Sleep(time.Second)
				began := time.Now()
				rules.callRules(t.Context(), "", nil)
				hasTried = hasTried || time.Since(began) > 0
			}
			if hasTried != isSilent {
				t.Errorf("with silent nodes %t: it has tried all nodes by itself: %t", isSilent, hasTried)
			}
		})
	}
}
