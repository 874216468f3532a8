package cluster

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/raftext"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// termConfig holds the dependencies that all terms of this node share.
type termConfig struct {
	id      string // this node's id
	opts    *Options
	raft    *raft.Raft
	members *members
	watch   *leaderWatch
	view    func() *fsm.View   // the state that this node has applied
	writing *storage.Stopwatch // runs while raft writes to this node's log
	// applying runs while the state machine applies an entry.
	applying  *storage.Stopwatch
	followers *raftext.Followers
	gate      *gate
	// These are the node's methods of the same names.
	storesEvents, lacksNoEvents func() bool
}

// term is the time during which this node leads.  It begins when the node has applied an entry of
// its own, and so knows all that was committed before (Raft thesis, section 6.4).  It ends when
// leadership is lost.
type term struct {
	termConfig
	number      uint64 // raft's term
	ctx         context.Context
	end         context.CancelCauseFunc // cancels ctx
	batcher     *batcher
	pacer       *pacer
	readIndexer *readIndexer
	reads       *coalescer // read indexes confirmed by a round
	leaseReads  *coalescer // read indexes that may rely on the leader lease
	leases      *lessor
	timekeeper  *timekeeper
	wg          sync.WaitGroup
	// stepped is the log index of the latest clock step in this term, or MaxUint64 during a step.
	stepped atomic.Uint64

	// changing is held for reading while the configuration is changed, and for writing while
	// leadership is transferred: the next leader would lack an entry that changes the configuration
	// in between.  Nobody waits for this lock: a caller that does not get it gives up with
	// errNotRun.
	changing sync.RWMutex
	// deciding is the lock of [term.exclusively].
	deciding sync.Mutex
}

func newTerm(ctx context.Context, number uint64, c termConfig) *term {
	t := &term{termConfig: c, number: number}
	ctx, t.end = context.WithCancelCause(ctx)
	t.ctx = ctx
	t.batcher = newBatcher(c.raft, c.view, c.opts.Prepare)
	t.batcher.observe, t.batcher.now = c.opts.Observer.Committed, c.opts.wall
	t.pacer = &pacer{followers: c.followers, timeout: c.opts.timing.election}
	t.batcher.pace = t.pacer.wait
	t.readIndexer = &readIndexer{
		ctx: ctx, id: c.id, number: number, raft: c.raft, members: c.members,
		timing: c.opts.timing, leads: t.leads,
		signal: make(chan struct{}, 1), voters: map[raft.ServerID]*voter{},
	}
	t.reads = &coalescer{Context: ctx, Run: t.readIndexer.round, Try: t.readIndexer.try}
	t.leaseReads = &coalescer{Context: ctx, Run: t.readIndexer.lease}
	t.leases = newLessor(c.view, t.apply)
	t.timekeeper = t.newTimekeeper()
	return t
}

// start starts the goroutines of the term.  They stop when its context ends, see wait.
func (t *term) start() {
	t.wg.Go(func() { t.batcher.run(t.ctx) })
	t.wg.Go(t.watchDisk)
	t.timekeeper.Begin(t.ctx, t.view().Time() > 0) // before any command gets a timestamp
	t.wg.Go(func() { t.timekeeper.Run(t.ctx) })
	t.wg.Go(func() { t.leases.Run(t.ctx) })
	t.wg.Go(t.endWhenReplaced)
	t.wg.Go(t.watchRoom)
	t.wg.Go(t.yieldWhileUnable)
	t.wg.Go(func() { expireEvents(t.ctx, t.batcher.clock.Now, t.view, t.apply) })
}

// wait returns when all goroutines of the term have ended.  The term's context must be canceled.
func (t *term) wait() {
	// Wait for the rounds first, since a running round may add a goroutine to askers.
	t.reads.Wait()
	t.leaseReads.Wait()
	t.readIndexer.askers.Wait()
	t.wg.Wait()
}

func (t *term) leads() bool {
	return t.ctx.Err() == nil && t.raft.State() == raft.Leader && t.raft.CurrentTerm() == t.number
}

// apply runs a command of the leader itself.
func (t *term) apply(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	return t.batcher.apply(ctx, &c, 1<<10)
}

// submit runs a command of a client, whose encoding has size bytes.
func (t *term) submit(ctx context.Context, c *fsm.Command, size int) (fsm.Result, error) {
	if laneOf(c.Kind, size) != bulkLane {
		return t.batcher.apply(ctx, c, size)
	}
	// A bulk attempt has no timeout, and a batcher whose disk hangs outlives its term.  So the
	// attempt is canceled when the term ends.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(t.ctx, cancel)()
	r, err := t.batcher.apply(ctx, c, size)
	if err == nil {
		t.pacer.committed(t.raft.CommitIndex(), size)
	}
	return r, err
}

// errMembersChanging means that a change of members was in the way, and that the caller may try again.
var errMembersChanging = fmt.Errorf("%w: the members are being changed", errNotRun)

// exclusively runs f while nothing else changes the members, so that what f checks still holds when it
// makes its change.  Ask other nodes before, and not in f, or a frozen one would block all changes.
func (t *term) exclusively(f func() error) error {
	if !t.deciding.TryLock() {
		return errMembersChanging
	}
	defer t.deciding.Unlock()
	return f()
}

// changeMember changes a member, unless it has been removed or moved since s was read.  Raft has the
// same calls for updating and adding a node, so it would add a removed one again.
func (t *term) changeMember(s raft.Server, f func() raft.IndexFuture) error {
	return t.exclusively(func() error {
		now, isMember := t.members.server(string(s.ID))
		if !isMember || now.Address != s.Address {
			return errMembersChanging
		}
		return t.change(f)
	})
}

// change makes one membership change, within [term.exclusively].  f must be idempotent, since the
// caller may retry.
func (t *term) change(f func() raft.IndexFuture) error {
	if !t.changing.TryRLock() {
		return fmt.Errorf("%w: leadership is being handed over", errNotRun)
	}
	defer t.changing.RUnlock()
	defer t.readIndexer.suspendLease()()
	switch err := f().Error(); err {
	case nil:
		return nil
	case raft.ErrNotLeader, raft.ErrLeadershipLost, raft.ErrEnqueueTimeout, raft.ErrRaftShutdown:
		return fmt.Errorf("%w: %w", errNotRun, err)
	default:
		return fmt.Errorf("cluster: change of members: %w", err)
	}
}

// otherVoters returns the voters except this node and the node with the id in but.
func (t *term) otherVoters(but string) []peer {
	var peers []peer
	for _, s := range t.members.servers() {
		if id := string(s.ID); s.Suffrage == raft.Voter && id != t.id && id != but {
			peers = append(peers, t.members.locate(s))
		}
	}
	return peers
}
