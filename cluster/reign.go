package cluster

import (
	"context"
	"time"
)

// Lead waits until this node leads.  The context term ends when it does not lead any more; but the
// end may come late, after another node has begun to lead.
//
// For what must not be done by two leaders there is until.  It returns a time before which no other
// node can lead.  So what is surely done by then is done by the only leader.  Mostly that costs no
// message.  The time is zero while there is no such promise, as when the members change: ask again
// later.  An error means that no majority answers, or that the term is over.  If there is none, no
// other node has led since the term began.  The promise holds as far as that of [Node.LeaseView].
func (n *Node) Lead(ctx context.Context) (term context.Context, until func(context.Context) (time.Time, error), err error) {
	for {
		changed := n.watch.changes.Channel()
		if t, err := n.leadership.term(); err == nil && t.leads() {
			return t.ctx, t.leadsUntil, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, nil, context.Cause(ctx)
		case <-n.ctx.Done():
			return nil, nil, ErrStopped
		}
	}
}

// leadsUntil returns the end of the lease, and renews it if it has ended.
func (t *term) leadsUntil(ctx context.Context) (time.Time, error) {
	if _, leased := t.confirm.leased(); !leased {
		if _, err := t.leaseReads.Do(ctx); err != nil {
			return time.Time{}, err
		}
	}
	t.confirm.mu.Lock()
	defer t.confirm.mu.Unlock()
	return t.confirm.leaseEnd, nil
}
