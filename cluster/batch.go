package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// Limits on the commands that the leader accepts.
const (
	maxCommandBytes = 512 << 10       // one encoded command without events
	maxEventsBytes  = 1<<20 + 128<<10 // a command with events: 1 MiB of data, with its ids and keys
	maxEntryBytes   = 512 << 10       // a log entry; a larger command gets an entry of its own
	maxQueued       = 4096            // commands that wait for the next entry
	maxInFlight     = 2               // entries; more only make each one smaller
	largeBatch      = 8               // an entry with this many commands delays the next, see awaitBatch
	enqueueTimeout  = time.Second
)

// The largest command fits into a request to the leader.
const _ = uint(transport.MaxFrameBytes - maxEventsBytes - 4<<10)

// proposal is a command on its way into the log.
type proposal struct {
	command *fsm.Command
	size    int
	window  window        // holds size bytes until the caller stops waiting
	state   atomic.Int32  // queued, then taken or given up
	done    chan outcome  // gets one outcome if the proposal is taken
	ended   chan struct{} // closed when the batcher has stopped
}

func (b *batcher) newProposal(c *fsm.Command, size int) *proposal {
	return &proposal{command: c, size: size, window: b.windows[laneOf(c.Kind, size)], done: make(chan outcome, 1), ended: b.ended}
}

// pooledProposal is the memory that [Node.Apply] needs for a command.  It is the largest allocation
// of a write, so it is reused if the command completes within fastPathTimeout.
type pooledProposal struct {
	commands [1]fsm.Command
	proposal
}

func newPooledProposal() any { return &pooledProposal{done: make(chan outcome, 1)} }

// free returns d to the pool.  Nobody else may still refer to it.
func (d *pooledProposal) free(pool *sync.Pool) {
	clear(d.commands[:])
	pool.Put(d)
}

const (
	queued int32 = iota
	taken
	givenUp
)

type outcome struct {
	result fsm.Result
	err    error
}

// batcher packs the commands that wait into log entries (group commit).  The next entry collects
// commands while others are in flight, and nothing ever waits for a timer.  In a term only the
// batcher writes commands to the log.
type batcher struct {
	raft interface {
		ApplyLog(raft.Log, time.Duration) raft.ApplyFuture
	}
	view    func() *fsm.View
	prepare func(*fsm.View, fsm.Command) (fsm.Command, error)
	now     func() time.Time // reads the wall clock, which may be wrong
	clock   *termClock
	observe func(took time.Duration, commands int) // called for each applied entry; may be nil

	windows [lanes]window         // flow control for each lane's queued and in-flight bytes
	pace    func(context.Context) // delays a bulk command that has its place in the window; may be nil

	queue   chan *proposal
	pauses  chan chan struct{}            // run pauses until the channel that it receives here is closed
	ended   chan struct{}                 // closed when run has ended; commands in the queue then never run
	overdue atomic.Pointer[chan struct{}] // the channel that late currently returns, or nil

	inflight atomic.Int32      // entries in flight
	wanted   atomic.Int64      // the queue length that run waits for; 0 if it is not waiting
	enough   chan struct{}     // gets a token when the queue has wanted commands, or when an entry has completed
	stall    storage.Stopwatch // measures how long entries have waited without a commit

	room     chan struct{} // has a token for each entry in flight
	commands []fsm.Command // scratch buffer for the commands of one entry
	held     *proposal     // a dequeued command that did not fit into the last entry
}

func newBatcher(r *raft.Raft, view func() *fsm.View,
	prepare func(*fsm.View, fsm.Command) (fsm.Command, error)) *batcher {
	return &batcher{
		raft: r, view: view, prepare: prepare, now: time.Now, clock: newTermClock(view().Time()),
		windows: [lanes]window{eventLane: newWindow(eventWindowBytes), bulkLane: newWindow(bulkWindowBytes)},
		queue:   make(chan *proposal, maxQueued), pauses: make(chan chan struct{}),
		enough: make(chan struct{}, 1), ended: make(chan struct{}), room: make(chan struct{}, maxInFlight),
	}
}

// apply runs a command.  The error wraps errNotRun or ErrUnknownOutcome, or is final.
func (b *batcher) apply(ctx context.Context, c *fsm.Command, size int) (fsm.Result, error) {
	if b.isTooNew(c.Kind) {
		return fsm.Result{Code: fsm.FormatNeeded}, nil
	}
	p := b.newProposal(c, size)
	if err := p.window.acquire(ctx, size); err != nil {
		return fsm.Result{}, err
	}
	if b.pace != nil && laneOf(c.Kind, size) == bulkLane {
		b.pace(ctx)
	}
	select {
	case b.queue <- p:
		b.arrived()
	case <-b.ended: // in these two cases wait finds that p was not taken
	case <-ctx.Done():
	}
	return p.wait(ctx)
}

// isTooNew reports whether commands of kind k need a newer log format than the cluster has, so that
// they would stop a node of an earlier release.  Plain registrations are answered without taking a
// view, which makes them cheaper to apply (see [fsm.State]).
func (b *batcher) isTooNew(k fsm.Kind) bool { return k.Format() > 0 && k.Format() > b.view().Format() }

// fastPathTimeout is a bound on the latency of nearly all commands.
const fastPathTimeout = 50 * time.Millisecond

// begin enqueues a command and waits for its result for about fastPathTimeout.  It ignores the
// caller's context: waiting on a context costs timers and locks, and hardly any command needs that.
//
// If there is no result yet, or an error, the caller must continue with [proposal.wait].  For a bulk
// command, or if the window or the queue is full, begin returns no proposal, and has done nothing.
func (b *batcher) begin(d *pooledProposal, size int) (_ fsm.Result, done bool, p *proposal) {
	if b.isTooNew(d.commands[0].Kind) {
		return fsm.Result{Code: fsm.FormatNeeded}, true, nil
	}
	lane := laneOf(d.commands[0].Kind, size)
	if lane == bulkLane || !b.windows[lane].tryAcquire(size) {
		return fsm.Result{}, false, nil
	}
	p = &d.proposal
	p.command, p.size, p.window, p.ended = &d.commands[0], size, b.windows[lane], b.ended
	p.state.Store(queued)
	select {
	case b.queue <- p:
	default:
		p.window.release(size)
		return fsm.Result{}, false, nil
	}
	b.arrived()
	select {
	case o := <-p.done:
		if o.err == nil {
			p.window.release(size)
			return o.result, true, nil
		}
		p.done <- o // put the error back for proposal.wait
	case <-b.ended:
	case <-b.late():
	}
	return fsm.Result{}, false, p
}

// late returns a channel that is closed after 1 to 1.5 times fastPathTimeout.  Many commands share
// one channel, and so one timer.
func (b *batcher) late() <-chan struct{} {
	for {
		if c := b.overdue.Load(); c != nil {
			return *c
		}
		c := make(chan struct{})
		if b.overdue.CompareAndSwap(nil, &c) {
			time.AfterFunc(fastPathTimeout/2, func() { b.overdue.Store(nil) })
			time.AfterFunc(fastPathTimeout*3/2, func() { close(c) })
		}
	}
}

// wait returns the outcome of a command in the queue, and frees its place in the window.
func (p *proposal) wait(ctx context.Context) (fsm.Result, error) {
	defer p.window.release(p.size)

	// The batcher races with this function for p.state.  Only winning the swap proves that the
	// command never enters the log, which errNotRun promises.
	select {
	case o := <-p.done:
		return o.result, o.err
	case <-p.ended:
		if p.state.CompareAndSwap(queued, givenUp) {
			return fsm.Result{}, errNotRun
		}
		o := <-p.done // run answers every taken proposal before it ends
		return o.result, o.err
	case <-ctx.Done():
		if p.state.CompareAndSwap(queued, givenUp) {
			return fsm.Result{}, fmt.Errorf("%w: %w", errNotRun, context.Cause(ctx))
		}
		return fsm.Result{}, fmt.Errorf("%w: %w", ErrUnknownOutcome, context.Cause(ctx))
	}
}

// run packs and proposes until ctx ends, and returns when all entries in flight are answered.
func (b *batcher) run(ctx context.Context) {
	defer close(b.ended)
	var completer sync.WaitGroup
	defer completer.Wait()
	inOrder := make(chan inflight, maxInFlight)
	defer close(inOrder)
	completer.Go(func() {
		for f := range inOrder {
			b.stall.Begin()
			applied := f.complete()
			if applied || f.err != nil {
				b.stall.End()
			}
			if applied && b.observe != nil {
				b.observe(time.Since(f.start), len(f.batch))
			}
			b.inflight.Add(-1)
			<-b.room
			b.signal()
		}
	})
	previous := 0 // commands in the latest entry
	for {
		first := b.next(ctx)
		if first == nil {
			return
		}
		if first.command.Kind == fsm.KindRemoveMatching && !b.prepared(first) {
			<-b.room
			continue
		}
		b.awaitBatch(previous)
		b.inflight.Add(1)
		batch := b.pack(first)
		previous = len(batch)
		inOrder <- b.propose(batch)
	}
}

// awaitBatch delays the next entry until the queue has as many commands as the previous entry had,
// or no entry is in flight.
//
// When the CPUs are busy, most callers' commands are still on their way when there is room for an
// entry, and an entry costs the nodes as much as several commands.  There is no wait with few
// callers, or when commands arrive faster than entries commit.
func (b *batcher) awaitBatch(previous int) {
	if previous < largeBatch {
		return
	}
	b.wanted.Store(int64(previous - 1)) // the first command has already left the queue
	for b.inflight.Load() > 0 && len(b.queue) < previous-1 {
		<-b.enough
	}
	b.wanted.Store(0)
}

// arrived wakes awaitBatch if the queue is now long enough.  Call it after each enqueue.
func (b *batcher) arrived() {
	if w := b.wanted.Load(); w > 0 && int64(len(b.queue)) >= w {
		b.signal()
	}
}

func (b *batcher) signal() {
	select {
	case b.enough <- struct{}{}:
	default:
	}
}

// pause makes commands wait in the queue, where their callers can still cancel them, until resume is
// called or the term ends.  Entries in flight go on.
func (b *batcher) pause(ctx context.Context) (resume func(), err error) {
	over := make(chan struct{})
	select {
	case b.pauses <- over:
		return sync.OnceFunc(func() { close(over) }), nil
	case <-b.ended:
		return nil, errNotRun
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: %w", errNotRun, context.Cause(ctx))
	}
}

func waitOut(ctx context.Context, pause chan struct{}) {
	select {
	case <-pause:
	case <-ctx.Done():
	}
}

// next waits for a command and for room in flight.  It returns nil when ctx has ended.
func (b *batcher) next(ctx context.Context) *proposal {
	for reserved := false; !reserved; {
		select {
		case b.room <- struct{}{}:
			reserved = true
		case pause := <-b.pauses:
			waitOut(ctx, pause)
		case <-ctx.Done():
			return b.release()
		}
	}
	for {
		if p := b.held; p != nil {
			b.held = nil
			return p
		}
		select {
		case p := <-b.queue:
			if p.state.CompareAndSwap(queued, taken) {
				return p
			}
		case pause := <-b.pauses:
			waitOut(ctx, pause)
		case <-ctx.Done():
			return b.release()
		}
	}
}

func (b *batcher) release() *proposal {
	if b.held != nil {
		b.held.done <- outcome{err: errNotRun}
		b.held = nil
	}
	return nil
}

// prepared replaces a command that depends on the state by the command that enters the log.  All
// entries in flight complete first, and the command comes first in its entry.  So Prepare sees
// exactly the state that the command will be applied to.
func (b *batcher) prepared(p *proposal) bool {
	// The caller holds one slot.  Taking all the others waits until no entry is in flight.
	for range maxInFlight - 1 {
		b.room <- struct{}{}
	}
	for range maxInFlight - 1 {
		<-b.room
	}
	if b.prepare == nil {
		p.done <- outcome{err: errors.New("cluster: a command needs preparation, and this node has none")}
		return false
	}
	c, err := b.prepare(b.view(), *p.command)
	if err == nil {
		_, err = fsm.EntrySize([]fsm.Command{c})
	}
	if err != nil {
		p.done <- outcome{err: err}
		return false
	}
	p.command = &c
	return true
}

// pack returns first and as many queued commands as fit into one entry with it.
func (b *batcher) pack(first *proposal) []*proposal {
	batch, size := []*proposal{first}, first.size
	for {
		select {
		case p := <-b.queue:
			switch {
			case !p.state.CompareAndSwap(queued, taken):
			case p.command.Kind == fsm.KindRemoveMatching || size+p.size > maxEntryBytes:
				b.held = p
				return batch
			default:
				batch, size = append(batch, p), size+p.size
			}
		default:
			return batch
		}
	}
}

// inflight is an entry that was proposed and is not applied yet.
type inflight struct {
	batch  []*proposal
	start  time.Time
	future raft.ApplyFuture
	err    error
}

func (b *batcher) propose(batch []*proposal) inflight {
	stamp := b.clock.Stamp(b.now())
	b.commands = slices.Grow(b.commands, len(batch))
	commands := b.commands[:len(batch)]
	defer clear(commands)
	for i, p := range batch {
		commands[i] = *p.command
		commands[i].Time = stamp
	}
	entry, err := fsm.EncodeEntry(commands)
	if err != nil {
		return inflight{batch: batch, err: err}
	}
	start := time.Now()
	return inflight{batch: batch, start: start, future: b.raft.ApplyLog(raft.Log{Data: entry}, enqueueTimeout)}
}

// complete waits for the entry and delivers the outcomes of its commands.  It reports whether they
// ran.
func (f *inflight) complete() bool {
	results, err := f.wait()
	if err == nil && len(results) != len(f.batch) {
		err = fmt.Errorf("%w: %d results for %d commands", ErrUnknownOutcome, len(results), len(f.batch))
	}
	for i, p := range f.batch {
		o := outcome{err: err}
		if err == nil {
			o.result = results[i]
		}
		p.done <- o
	}
	return err == nil
}

func (f *inflight) wait() ([]fsm.Result, error) {
	if f.err != nil {
		return nil, f.err
	}
	a, err := awaitApplied(f.future)
	return a.results, err
}

// awaitApplied waits for a proposed entry.  An entry that raft refused before it was in the
// leader's own log can never be committed (errNotRun).  After any other error it may be: a disk
// that reported an error may have it, and so may the next leader.
func awaitApplied(f raft.ApplyFuture) (applied, error) {
	err := f.Error()
	switch err {
	case nil:
		a, ok := f.Response().(applied)
		if !ok {
			return a, fmt.Errorf("%w: answer %T", ErrUnknownOutcome, f.Response())
		}
		if a.err != nil {
			return a, fmt.Errorf("%w: %w", ErrUnknownOutcome, a.err)
		}
		return a, nil
	case raft.ErrNotLeader, raft.ErrEnqueueTimeout:
		return applied{}, fmt.Errorf("%w: %w", errNotRun, err)
	default:
		return applied{}, fmt.Errorf("%w: %w", ErrUnknownOutcome, err)
	}
}
