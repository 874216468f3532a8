package segments

import (
	"context"
	"iter"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// pingTimeout is the shortest request timeout of any profile.  It leaves a backup, which waits for
// repairWithin, the time to fetch a segment over a new connection.
const pingTimeout = 2 * time.Second

// closingPause gives a timed-out connection the time to close in the background.  A ping on that
// connection would fail at once, and a node that hangs would then seem the fastest.
const closingPause = 100 * time.Millisecond

// sources yields all other nodes, in the order in which they answer a ping.
//
// Repairs are rare, so their connections are idle for long, and a firewall may have dropped them.  A
// node may also hang.  Asking the nodes in turn would cost a request timeout for each such case.
func (r *Repairer) sources(ctx context.Context) iter.Seq[string] {
	return func(yield func(string) bool) {
		var pings sync.WaitGroup
		defer pings.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()

		others := r.Others()
		pinged := make(chan string, len(others))
		for _, node := range others {
			pings.Go(func() {
				// The second ping has a new connection, and so tells a dropped connection from a node
				// that hangs.  A node that answers neither may only be slow, and is still asked.
				if r.ping(ctx, node) != nil && deadline.Sleep(ctx, closingPause) {
					_ = r.ping(ctx, node)
				}
				pinged <- node
			})
		}
		for range others {
			if !yield(<-pinged) {
				return
			}
		}
	}
}

func (r *Repairer) ping(ctx context.Context, node string) error {
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	return r.Ping(ctx, node)
}
