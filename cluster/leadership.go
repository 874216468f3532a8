package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// leadership runs a [term] each time that raft makes this node the leader, and serves the requests
// that only a leader can.
type leadership struct {
	config termConfig
	dir    *storage.Dir
	// current is set while this node leads and has applied an entry of its term.
	current atomic.Pointer[term]
}

// term returns the term of this node, or errNotRun if it does not lead.
func (l *leadership) term() (*term, error) {
	if t := l.current.Load(); t != nil {
		return t, nil
	}
	return nil, errNotRun
}

// awaitTerm returns this node's term for serving another node's request.  The sender may learn of the
// election before the term has begun here.  It would retry only after a backoff, so the request waits
// for the term instead of failing.
func (l *leadership) awaitTerm(ctx context.Context) (*term, error) {
	for {
		changed := l.config.watch.changes.Channel()
		t, err := l.term()
		if err == nil || l.config.raft.State() != raft.Leader || !sleepJittered(ctx, 50*time.Millisecond, changed) {
			return t, err
		}
	}
}

func (l *leadership) isLeader() bool {
	t := l.current.Load()
	return t != nil && t.leads()
}

// leads reports whether this node leads and has the node id in its configuration.
func (l *leadership) leads(id raft.ServerID) bool {
	if !l.isLeader() {
		return false
	}
	_, ok := l.config.members.server(string(id))
	return ok
}

// run starts and ends terms as raft reports leadership changes on led, until ctx ends.  It calls
// changed before it acts on each report.
func (l *leadership) run(ctx context.Context, led <-chan bool, changed func()) {
	stop := func() {}
	defer func() { stop() }()
	for {
		select {
		case leads := <-led:
			changed()
			stop()
			stop = func() {}
			if leads {
				stop = l.startTerm(ctx)
			}
		case <-ctx.Done():
			return
		}
	}
}

// startTerm runs a term until the function that it returns is called.  That function returns when
// all of the term has ended.
func (l *leadership) startTerm(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { l.runTerm(ctx) })
	return func() {
		cancel(errNotRun)
		wg.Wait()
	}
}

func (l *leadership) runTerm(ctx context.Context) {
	fresh := l.dir.Identity().Cluster == ""
	number, err := l.firstEntry(ctx)
	if err != nil {
		return // leadership was lost meanwhile
	}
	t := newTerm(ctx, number, l.config)
	t.start()
	if fresh {
		t.raiseFormat(true) // before the first command of a service, which would have to wait for it
	}
	l.current.Store(t)
	l.config.watch.changes.Wake()
	l.config.opts.Logger.Info("cluster: this node is the leader", "term", number)
	t.maintain()
	l.current.Store(nil)
	l.config.watch.changes.Wake()
	t.wait()
}

// firstEntry commits an entry of this term, in which a new cluster gets its id.  It returns the
// term when the entry is applied.
func (l *leadership) firstEntry(ctx context.Context) (uint64, error) {
	c := fsm.Command{Kind: fsm.KindNoop} // no timestamp: this node's clock has not been checked yet
	if id := l.dir.Identity(); id.Cluster == "" {
		c.Kind = fsm.KindInit
		c.ClusterID = storage.NewClusterID()
		if id.Promise != nil {
			c.ClusterID = id.Promise.Cluster
		}
	}
	entry, err := fsm.EncodeEntry([]fsm.Command{c})
	if err != nil {
		return 0, err
	}
	for ctx.Err() == nil {
		a, err := awaitApplied(l.config.raft.ApplyLog(raft.Log{Data: entry}, enqueueTimeout))
		if err == nil {
			return a.term, nil
		}
		if !errors.Is(err, errNotRun) || l.config.raft.State() != raft.Leader {
			return 0, err
		}
		sleepJittered(ctx, 10*time.Millisecond, nil) // raft was busy
	}
	return 0, context.Cause(ctx)
}

// handleApply runs the command of a follower.
func (l *leadership) handleApply(ctx context.Context, entry []byte) ([]byte, error) {
	t, err := l.awaitTerm(ctx)
	if err != nil {
		return nil, err
	}
	commands, err := fsm.DecodeEntry(entry)
	if err != nil {
		return nil, err
	}
	if len(commands) != 1 {
		return nil, fmt.Errorf("cluster: %d commands in a request, want one", len(commands))
	}
	r, err := t.submit(ctx, &commands[0], len(entry))
	if err != nil {
		return nil, err
	}
	return appendResult(nil, r), nil
}

// handleReadIndex returns the read index to a follower.  It needs no round if the follower's
// voucher completes a quorum, or if the body is not empty and the leader has a lease.
func (l *leadership) handleReadIndex(ctx context.Context, v voucher, body []byte) ([]byte, error) {
	t, err := l.awaitTerm(ctx)
	if err != nil {
		return nil, err
	}
	reads := t.reads
	if len(body) > 0 {
		reads = t.leaseReads
	}
	index, err := t.readIndex(ctx, v, reads)
	return binary.AppendUvarint(nil, index), err
}

// handleNamed runs do for a request whose body is a node id or a lease id.
func (l *leadership) handleNamed(ctx context.Context, body []byte,
	do func(*term, context.Context, string) error) error {
	id, err := parseString(body)
	if err != nil {
		return err
	}
	t, err := l.awaitTerm(ctx)
	if err != nil {
		return err
	}
	return do(t, ctx, id)
}

// Lead waits until this node leads.  The context term ends when it loses leadership, which may be
// after another node has begun to lead.
//
// Work that two leaders must not do at once uses until, which returns the end of the leader lease: a
// time before which no other node can lead.  That usually costs no message.  The time is zero while
// there is no lease, as during a membership change; ask again later.  An error means that no quorum
// answers, or that the term is over.  Without an error, no other node has led since the term began.
// The lease makes the same assumption about clocks as [Node.LeaseView].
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
	if _, leased := t.readIndexer.leased(); !leased {
		if _, err := t.leaseReads.Do(ctx); err != nil {
			return time.Time{}, err
		}
	}
	t.readIndexer.mu.Lock()
	defer t.readIndexer.mu.Unlock()
	return t.readIndexer.leaseEnd, nil
}
