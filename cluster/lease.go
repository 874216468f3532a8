package cluster

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
)

// renew renews leases, and then confirms that this node still leads.  This guarantees that the next
// leader starts its TTL countdown after the renewal was requested.
func (t *term) renew(ctx context.Context, v voucher, ids []string) (gone []string, err error) {
	gone = t.leases.Renew(ids)
	if _, err := t.readIndex(ctx, v, t.reads); err != nil {
		return nil, err
	}
	return gone, nil
}

// Renew implements nameserver.Store.  It renews leases, so that each lasts for at least its TTL from
// now on.  It returns the ids of those that have expired or never existed.
//
// The errors are those of [Node.View].  After an error the leases may or may not have been renewed.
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

// timeLeft confirms that this node still leads, and answers a requestTimeLeft.
func (t *term) timeLeft(ctx context.Context, id string) ([]byte, error) {
	_, err := t.readIndex(ctx, voucher{}, t.reads)
	return binary.AppendUvarint(nil, uint64(t.leases.Left(id))), err
}

// TimeLeft implements nameserver.Store.  It asks the leader how long a lease lasts if nobody renews
// it.  It returns 0 if the lease has expired or never existed.
//
// The errors are those of [Node.Renew].
func (n *Node) TimeLeft(ctx context.Context, id string) (time.Duration, error) {
	ctx, cancel := n.forward.bounded(ctx)
	defer cancel()
	var answer []byte
	err := n.forward.retry(ctx, func(ctx context.Context) (err error) {
		local := func(ctx context.Context, t *term) ([]byte, error) { return t.timeLeft(ctx, id) }
		answer, err = n.forward.onLeader(ctx, requestTimeLeft, transport.AppendString(nil, id), local)
		return err
	})
	left, malformed := parseUint(answer)
	return time.Duration(left), cmp.Or(err, malformed)
}

// handleTimeLeft returns a lease's remaining TTL to a follower.
func (l *leadership) handleTimeLeft(ctx context.Context, body []byte) (answer []byte, err error) {
	err = l.handleNamed(ctx, body, func(t *term, ctx context.Context, id string) (err error) {
		answer, err = t.timeLeft(ctx, id)
		return err
	})
	return answer, err
}
