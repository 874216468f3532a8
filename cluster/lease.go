package cluster

import (
	"context"
	"fmt"
)

// renew renews leases, and then confirms that this node still leads.  So whoever leads next begins
// to count after the renewal was asked for.
func (t *term) renew(ctx context.Context, v voucher, ids []string) (gone []string, err error) {
	gone = t.leases.Renew(ids)
	if _, err := t.readIndex(ctx, v, t.reads); err != nil {
		return nil, err
	}
	return gone, nil
}

// Renew implements naming.Store.  It renews leases: each of them lasts for its TTL from now on, at
// least.  It returns the ids of those that have ended or never were.
//
// The errors are those of [Node.View].  The leases may have been renewed then, or not.
func (n *Node) Renew(ctx context.Context, ids []string) (gone []string, err error) {
	ctx, cancel := n.forward.bounded(ctx)
	defer cancel()
	body := appendStrings(nil, ids)
	err = n.forward.retry(ctx, func(ctx context.Context) error {
		local := func(ctx context.Context, t *term) (_ []byte, err error) {
			gone, err = t.renew(ctx, voucher{}, ids)
			return nil, err
		}
		answer, err := n.forward.vouching(ctx, requestRenew, body, local)
		if err != nil || answer == nil {
			return err
		}
		gone, err = parseStrings(answer)
		return err
	})
	return gone, err
}

// handleRenew renews leases for a follower.
func (l *leadership) handleRenew(ctx context.Context, v voucher, body []byte) ([]byte, error) {
	t, err := l.awaitTerm(ctx)
	if err != nil {
		return nil, err
	}
	ids, err := parseStrings(body)
	if err != nil {
		return nil, fmt.Errorf("cluster: leases to renew: %w", err)
	}
	gone, err := t.renew(ctx, v, ids)
	return appendStrings([]byte{}, gone), err
}
