//go:build conformance

package conformance

import (
	"sync"
	"testing"
	"time"
)

const packageClients = blockingClient | asyncioClient

var _ = rows(
	row{rule: 2, name: "more callers than connections", servers: stockGroup, clients: packageClients, members: 1, run: func(t *testing.T, w *testbed) {
		w.each(t, func(t *testing.T, c *client) {
			writes := make([]reply, 100) // the server has 80 threads
			var callers sync.WaitGroup
			for i := range writes {
				callers.Go(func() { writes[i] = c.do("write", sleep(200*time.Millisecond)) })
			}
			callers.Wait()
			for _, r := range writes {
				r.want(t, succeeded)
			}
			w.wantOnce(t, writes...)
			eventually(t, "surplus connections expire while the name is in use", func() bool {
				return c.invoke(generous, "connections").want(t, succeeded).Value.(float64) < 8
			})
		})
	}},
	// The package signs in within a with block.  A stock or Go proxy is one user for as long as it lives.
	row{rule: 6, name: "two users in one process", servers: stockGroup, clients: packageClients | gatewayClient, members: 1, run: func(t *testing.T, w *testbed) {
		w.each(t, func(t *testing.T, c *client) {
			for _, user := range []string{"ann", "joe"} {
				if r := c.invoke(generous, "sign_in", user).want(t, succeeded); r.Value != user {
					t.Errorf("%s has the session of %v", user, r.Value)
				}
			}
		})
	}},
)
