package broker

import (
	"context"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// askLeader sends a request to all other nodes, of which only the leader answers.  It reports false if
// none has: the leader has just changed, or runs a release that does not know the request.
func (h *host) askLeader(ctx context.Context, view *fsm.View, request []byte) (answer []byte, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, viewTimeout)
	defer cancel()
	answers := make(chan []byte, 1)
	var asking sync.WaitGroup
	for _, node := range view.Nodes() {
		if node.ID == h.self {
			continue
		}
		asking.Go(func() {
			body, err := h.cluster.Send(ctx, node.ID, request)
			if err != nil {
				return
			}
			select {
			case answers <- body:
				cancel()
			default:
			}
		})
	}
	asking.Wait()
	if len(answers) == 0 {
		return nil, false
	}
	return <-answers, true
}
