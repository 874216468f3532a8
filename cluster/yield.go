package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/raftext"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// yieldTimeout bounds one attempt to transfer leadership.  That waits for the running calls of
// replicated objects, as a shutdown does.
const yieldTimeout = 20 * time.Second

// yieldWhileUnable transfers leadership to a ready node while this one is unable to serve the subscriptions
// and replicated objects, until the term ends.  A leader with a full disk would have to get each event from
// another node.  A leader with a closed [gate] serves nothing, whereas a node of release 0.10 would.
func (t *term) yieldWhileUnable() {
	var warned raftext.Warnings
	for deadline.WaitTick(t.ctx, t.opts.timing.election/2) {
		v := t.view()
		var why string
		switch {
		case sparesDisk(v, t.id):
			why = "this node's disk is full"
		case !t.gate.isOpen():
			why = "the log format is too old for this node"
		default:
			continue
		}
		successors := gather(t.otherVotersWithRoom(v), func(p peer) (peer, error) { return p, t.checkReady(p) })
		hasRecovered := !sparesDisk(t.view(), t.id) && t.gate.isOpen() // the others are ready once the format rises
		if len(successors) == 0 || hasRecovered {
			continue
		}
		ctx, cancel := context.WithTimeout(t.ctx, yieldTimeout)
		err := t.transferTo(ctx, successors[0])
		cancel()
		if err != nil && t.ctx.Err() == nil && warned.Due("transfer") {
			t.opts.Logger.Warn("cluster: "+why+", and it could not transfer leadership", "err", err)
		}
		deadline.Sleep(t.ctx, t.opts.timing.request) // each attempt delays writes
	}
}

// checkReady returns an error unless another node is ready.  A drained one is not, and would hand
// leadership back at once.
func (t *term) checkReady(p peer) error {
	ctx, cancel := context.WithTimeout(t.ctx, healthTimeout)
	defer cancel()
	body, err := t.members.call(ctx, p, requestHealth, nil, nil)
	if err == nil && !transport.NewReader(body).Bool() {
		err = fmt.Errorf("cluster: node %s is not ready", p.ID)
	}
	return err
}
