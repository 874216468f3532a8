package cluster

import (
	"context"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/await"
)

// status asks a node for its status.  If p has no id, any node at the address may answer.
func (p *links) status(ctx context.Context, to peer) (status, error) {
	var st status
	body, err := p.call(ctx, to.Address, to.ID, requestStatus, nil, nil)
	if err == nil {
		err = st.parse(body)
	}
	return st, err
}

// statuses asks several nodes at once, and returns the answers that come before ctx ends.
func (p *links) statuses(ctx context.Context, peers []peer) []status {
	return await.Gather(peers, func(to peer) (status, error) { return p.status(ctx, to) })
}
