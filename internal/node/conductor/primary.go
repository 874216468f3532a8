package conductor

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/once"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/admission"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/backoff"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/notify"
)

// primary is the engine of [ModePrimary] (primary-backup replication with the log as the backup).
// The package comment has the protocol.  Its parts are in files of their own:
//
//	primary_queue.go    the calls that wait, and their idempotency keys
//	primary_batch.go    the sequence of batches, and what follows from the outcome of each
//	primary_run.go      the requests and replies of one batch
//	primary_health.go   telling a slow primary from a hung one
//	primary_pace.go     how long a batch may be
//	primary_member.go   connections, resyncs, and the choice of the primary
//	primary_lag.go      how far a standby is behind
//	primary_log.go      reading and writing the log
//	primary_chain.go    deltas and snapshots, for an object with tables
//	primary_history.go  the records, and the state that they add up to
//	primary_publish.go  what calls may publish, and how their events get to the leader
//	primary_outbox.go   committing those events
type primary struct {
	*assignment
	fence *fence
	wg    sync.WaitGroup
	begun chan struct{} // closed when the engine's first record is in the log
	work  chan struct{} // size 1; wakes the goroutine that runs batches
	stale chan struct{} // size 1; signaled when a standby may lack the latest state

	outweighed   chan struct{} // size 1; signaled when a chain needs a snapshot
	snapshotLock chan struct{} // a semaphore of size 1, which is acquired before logLock

	admission admission.Queue

	// logLock, a semaphore of size 1, is held while the log is read or written.  It is acquired
	// before mu, and guards the next three fields.
	logLock  chan struct{}
	next     uint64   // number of the next event
	recorded []string // content of the last recordUsed
	// mayHaveStaged is set if the outbox may end with entries that no commit has settled.
	mayHaveStaged bool

	mu sync.Mutex // guards what follows, and the mutable fields of members and calls
	// history changes only with both logLock and mu held, so either is enough to read it.
	history history
	// version grows when the committed state changes, and when a primary steps down.  Only a member
	// that was resynced at the current version may become the primary.
	version  uint64
	started  bool // begun is closed
	stopped  bool // no goroutine may be added to wg
	sealed   bool // no more batches begin
	paused   int  // number of pauses in force
	closed   bool // the final checkpoint has begun; nothing more may be committed
	outdated bool // see errOutdated
	lastErr  error
	changed  notify.Broadcast // woken when a member or the primary changes

	sizes       stateSizes // the sizes that a member last reported
	snapshotErr error      // the last error of a chain's snapshot; nil unless snapshots keep failing

	members []*primaryMember
	leavers []*primaryMember // former members that are still in use
	meta    core.Metadata    // metadata of the latest primary
	// orphans maps the URI of a stock server to the time since which it may be running an orphaned
	// request.
	orphans     map[string]time.Time
	current     *primaryMember // the primary; nil if there is none
	lastPrimary *primaryMember // the previous primary
	vacantSince time.Time      // start of the wait for a primary

	queue   []*queuedCall
	pending map[once.Number]*queuedCall // calls that are queued, running or being committed, by key without Floor
	running *batch                      // the batch that the primary is running; nil if it is idle
	pace    pace
	// abandoned counts the failed attempts of calls that were dropped because no caller was waiting.
	// The caller may still retry.
	abandoned map[once.Number]int
}

// newPrimary returns the engine of [ModePrimary].
func newPrimary(a *assignment) *primary {
	p := &primary{
		assignment: a, fence: newFence(a.Service, a.object, a.until),
		begun: make(chan struct{}), work: make(chan struct{}, 1), stale: make(chan struct{}, 1), logLock: make(chan struct{}, 1),
		outweighed: make(chan struct{}, 1), snapshotLock: make(chan struct{}, 1),
		mayHaveStaged: true, version: 1, vacantSince: time.Now(),
		orphans: make(map[string]time.Time), pending: make(map[once.Number]*queuedCall), abandoned: make(map[once.Number]int),
	}
	for _, e := range a.endpoints {
		p.members = append(p.members, newPrimaryMember(p, e))
	}
	return p
}

func (p *primary) run() error {
	for retry := backoff.New(retryDelay, maxRetryDelay); ; {
		err := p.withLogLock(p.ctx, p.beginLogLocked)
		if err == nil {
			break
		}
		if errors.Is(err, errNoCheckpoint) {
			return err
		}
		p.report(err)
		if !retry.Wait(p.ctx) {
			return nil
		}
	}
	p.mu.Lock()
	p.started, p.lastErr, p.vacantSince = true, nil, time.Now()
	for _, m := range p.members {
		p.wg.Go(m.run)
	}
	p.mu.Unlock()
	close(p.begun)
	p.wg.Go(p.followLog)
	p.wg.Go(p.refreshStandbys)
	p.wg.Go(p.keepChainShort)
	for m := p.elect(); m != nil; m = p.elect() {
		p.runBatches(m)
		p.stepDown(m)
	}
	p.mu.Lock()
	p.stopped = true
	p.mu.Unlock()
	p.wg.Wait()
	return nil
}

// beginLogLocked reads the log, and appends the record that fences off all earlier leaders.
func (p *primary) beginLogLocked() error {
	if err := p.catchUpLogLocked(); err != nil {
		return err
	}
	if p.history.state == nil {
		return errNoCheckpoint
	}
	return p.recordUseLogLocked(true)
}

// takeOverLocked acts on the records of other nodes: it resyncs the members that they used, and
// queues stray calls.
func (p *primary) takeOverLocked() {
	now := time.Now()
	for i, uri := range p.history.used {
		p.orphans[uri] = now.Add(time.Duration(i)) // keeps their order
		for _, m := range p.members {
			if m.uri.String() == uri && !m.kind().isFenced() {
				m.version, m.refresh = 0, true
				p.outdated = p.outdated || m == p.current
			}
		}
	}
	// Strays go first: a client's next call would make the key of its one-way call expire.
	later := p.queue
	p.queue = nil
	for _, e := range p.history.strays {
		if c, err := newQueuedCall(e.Data[1:], false); err == nil { // the node that appended it has parsed it
			p.enqueueLocked(c, time.Time{})
		}
	}
	p.queue = append(p.queue, later...)
	if len(p.history.used) > 0 {
		p.notifyLocked()
	}
	p.history.used, p.history.strays = nil, nil
}

// notifyLocked wakes the goroutines that wait for a change of the members or of the primary.
func (p *primary) notifyLocked() {
	p.changed.Wake()
	signal(p.work)
}

// await waits until done returns true.  It calls done with p.mu locked.
func (p *primary) await(ctx context.Context, done func() bool) error {
	for {
		p.mu.Lock()
		ok, changed := done(), p.changed.Channel()
		p.mu.Unlock()
		if ok {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-p.ctx.Done():
			return context.Cause(p.ctx)
		}
	}
}

// signal sends on a channel of size 1, unless a signal is pending.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// report shows err in the object's status until the next state is committed.
func (p *primary) report(err error) {
	if p.ctx.Err() != nil {
		return
	}
	p.mu.Lock()
	repeated := textOf(p.lastErr) == textOf(err)
	p.lastErr = err
	p.mu.Unlock()
	if !repeated {
		p.log.Warn("conductor: commit the state", "object", p.object, "error", err)
	}
}

func (p *primary) answer(ctx context.Context, q *leaderRequest) ([]byte, error) {
	switch q.kind {
	case requestCall, requestRead:
		c, err := newQueuedCall(q.request, q.kind == requestRead)
		if err != nil {
			return nil, err
		}
		return p.call(ctx, c, q)
	case requestMetadata:
		if err := p.checkVacancy(); err != nil && q.number == refuseInOutage {
			return nil, err
		}
		return p.offered(ctx)
	case requestGrant:
		return p.grant(q.request)
	case requestStatus:
		return json.Marshal(p.status())
	}
	return nil, fmt.Errorf("conductor: question %d of a later version", q.kind)
}

// offered returns the metadata of the primary as JSON.
func (p *primary) offered(ctx context.Context) ([]byte, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, memberTimeout, python.ConnectionClosedError.New("no member of %s can be reached", p.object))
	defer cancel()
	var meta core.Metadata
	err := p.await(ctx, func() bool {
		meta = p.meta
		return p.current != nil || (p.paused > 0 && p.lastPrimary != nil)
	})
	if err != nil {
		return nil, err
	}
	return json.Marshal(meta)
}

func (p *primary) status() *Status {
	p.mu.Lock()
	defer p.mu.Unlock()
	h := &p.history
	s := &Status{
		Object: p.object, Mode: ModePrimary, Different: []string{}, Trouble: textOf(p.lastErr),
		Changes: h.through, Answered: h.through, Saved: h.through, PlainBytes: len(h.plain()),
	}
	if h.state != nil {
		s.StateBytes = h.state.resyncBytes(h.tail)
	}
	if h.chain() != nil || p.sizes.tables > 0 { // an initial state with tables is whole until its first change
		s.PlainBytes, s.TableBytes, s.MaxTableBytes = p.sizes.plain, p.sizes.tables, p.sizes.limit
		if s.Trouble == "" && p.snapshotErr != nil {
			s.Trouble = "no snapshot, so the log grows: " + textOf(p.snapshotErr)
		}
	}
	for _, m := range p.members {
		member := m.statusLocked()
		if member.Primary && p.running != nil && member.Trouble == "" {
			member.Trouble = textOf(p.running.silence)
		}
		s.Members = append(s.Members, member)
	}
	if m := cmp.Or(p.current, p.lastPrimary); m != nil {
		s.Notes = slices.Clone(m.notes)
	}
	if p.running != nil {
		if request, age := p.running.link.running(); age > BlockedAfter {
			s.Blocked = &BlockedCall{Method: request.Method(), Since: time.Now().Add(-age)}
		}
	}
	return s
}

// connections implements [engine].
func (p *primary) connections() (conns []*memberConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, m := range p.members {
		mayGetCalls := p.current == nil || m == p.current
		if mayGetCalls && m.inSync {
			conns = append(conns, m.link.memberConn)
		}
	}
	return conns
}

// hasTried implements [engine].
func (p *primary) hasTried(uri string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.IndexFunc(p.members, func(m *primaryMember) bool { return m.uri.String() == uri })
	if i < 0 {
		return false
	}
	m := p.members[i]
	if m.lastErr != errNotConnected {
		return true
	}
	if !m.syncing {
		return false
	}
	_, age := m.link.running()
	return age > m.slowResyncLocked()
}

func (p *primary) save(ctx context.Context) (*savedState, error) { return p.checkpoint(ctx, false) }

// checkpoint implements save.  If final is set, no commit may follow.
func (p *primary) checkpoint(ctx context.Context, final bool) (s *savedState, err error) {
	select {
	case <-p.begun:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	case <-p.ctx.Done():
		return nil, context.Cause(p.ctx)
	}
	err = p.withLogLock(ctx, func() (err error) {
		p.mu.Lock()
		p.closed = p.closed || final
		p.mu.Unlock()
		// Check the lease, because a deposed leader's state may be stale.  If the state is unchanged,
		// nothing is written, so no failed append would reveal that.
		if err := p.fence.pass(ctx); err != nil {
			return err
		}
		s, err = p.saveLogLocked(final)
		return err
	})
	return s, err
}

func (p *primary) seal(ctx context.Context) (*savedState, error) {
	p.mu.Lock()
	p.sealed = true
	p.notifyLocked()
	p.mu.Unlock()
	if err := p.await(ctx, func() bool { return p.current == nil }); err != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		var committed *savedState
		if p.started {
			committed = p.history.saved()
		}
		return committed, fmt.Errorf("a call of %s is still running: %w", p.object, err)
	}
	p.awaitResyncs(ctx)
	s, err := p.checkpoint(ctx, true)
	return s, cmp.Or(err, context.Cause(p.ctx))
}

// awaitResyncs waits for resyncs in progress, which could overwrite the state that the members get
// next.  It gives up on one that hangs.
func (p *primary) awaitResyncs(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, failoverGrace)
	defer cancel()
	p.await(ctx, func() bool { return !p.anyLocked(func(m *primaryMember) bool { return m.syncing }) })
}

// isHaltedLocked reports whether batches, resyncs and elections have to wait.
func (p *primary) isHaltedLocked() bool { return p.sealed || p.paused > 0 }

func (p *primary) longestCall() time.Duration { return p.admission.Longest() }

func (p *primary) pause(ctx context.Context) error {
	add := func(n int) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.paused += n
		p.vacantSince = time.Now()
		p.notifyLocked()
	}
	add(1)
	context.AfterFunc(ctx, func() { add(-1) })
	var busy *primaryMember
	if p.await(ctx, func() bool { busy = p.current; return busy == nil }) != nil {
		return fmt.Errorf("%w: %s", errMembersBusy, busy.uri)
	}
	p.awaitResyncs(ctx)
	// Record that the idle members are no longer in use.  The next leader would otherwise suspect
	// orphaned requests on them, and run a batch twice.
	p.mu.Lock()
	for _, m := range p.members {
		m.inUse = m.inUse && (!m.inSync || m.syncing || m == p.current)
	}
	running := p.started && p.ctx.Err() == nil
	p.mu.Unlock()
	if !running {
		return nil
	}
	return p.recordUse()
}
