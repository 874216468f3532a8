package replica

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// ErrDisagrees means that this replica's state has diverged from that of the majority, although it
// ran the same calls.  A method is not deterministic: for example, it reads the clock or iterates
// over a map.
var ErrDisagrees = errors.New("replica: the state has diverged from the other replicas")

// errStopping is what callers get from a replica that is shutting down.  It makes them fail over.
var errStopping = python.ConnectionClosedError.New("the replica is shutting down")

// config is the configuration that both kinds of replica share.
type config struct {
	log, snapshots eventLog
	build          string // names this replica's build
	marks          snapshotThresholds
	maxAge         time.Duration // staleness that reads accept
	logger         *slog.Logger
}

// snapshotThresholds are the amounts of log after which replicas take a snapshot.
type snapshotThresholds struct{ calls, bytes int }

// member is a replica that runs all calls in the log.
//
// Callers add their calls to the queue.  Several goroutines append the queue to the log, one reads
// the log, and one applies it and wakes the callers.  While another build has claimed the log, that
// goroutine only watches it (member_standby.go).
type member struct {
	config
	group       group
	replayable  []uint64 // the last offsets of the tails that the operator has accepted
	door        door
	digests     digests
	id          memberID
	gate        *gate
	queue       queue
	readIndexer readIndexer
	saving      sync.WaitGroup // the goroutines that save snapshots

	object rwLock // guards state; write-locked to run calls, read-locked by reads
	state  *state

	progress

	batches atomic.Uint64 // last batch number; the sequence has gaps
	asked   atomic.Uint64 // 1 + the mark after which this replica has requested the next one

	joined        atomic.Uint64 // number of this replica's join; zero while it does not serve
	phase         atomic.Uint32
	noOffersUntil atomic.Int64 // no snapshot is offered before this time, in Unix nanoseconds
	hasLeft       atomic.Bool  // the replica no longer offers snapshots
	lacksMethod   atomic.Bool  // the replica cannot apply the next event

	requested chan struct{}  // size 1; another replica has sent a request
	yielded   chan struct{}  // closed when the replica should make way for a standby
	final     chan *snapshot // size 1; gets the snapshot at the release, or nil if Snapshot fails

	writing sync.Mutex            // guards what follows, and changes of door.claim
	written map[uint64][]*pending // calls that may be in the log, by batch

	// Only the goroutine that applies the log uses these.
	claim    builds.Claim  // the claim at the last applied event
	ownClaim builds.Claim  // the claim under which the replica serves, or is about to
	snapshot *snapshot     // taken at the last mark; held until the vote decides who saves it
	worked   time.Duration // time spent in methods since the last call that this replica submitted
	unstable bool          // Snapshot is not deterministic

	skippedBytes int       // size of the events since the last mark that a restore has skipped
	quietSince   time.Time // when the replica last applied a mark or a join, or restored a snapshot
}

// rwLock is like sync.RWMutex, but a context can cancel the wait for it.
type rwLock struct{ readers *semaphore.Weighted }

func newRWLock() rwLock { return rwLock{semaphore.NewWeighted(math.MaxInt32)} }

func (l rwLock) Lock()                                { _ = l.LockWithin(context.Background()) }
func (l rwLock) LockWithin(ctx context.Context) error { return l.readers.Acquire(ctx, math.MaxInt32) }
func (l rwLock) Unlock()                              { l.readers.Release(math.MaxInt32) }
func (l rwLock) RLock(ctx context.Context) error      { return l.readers.Acquire(ctx, 1) }
func (l rwLock) RUnlock()                             { l.readers.Release(1) }

func newMember(s *state, c config) *member {
	m := &member{config: c, object: newRWLock(), state: s, written: make(map[uint64][]*pending)}
	rand.Read(m.id[:])
	m.batches.Store(firstBatch)
	m.gate = newGate(s, m.isLogged)
	m.queue.wake = make(chan struct{}, 1)
	m.readIndexer.log = c.log
	m.group.list = func(context.Context) ([]naming.MemberHealth, error) { return nil, nil }
	m.door.knock, m.digests.due = make(chan struct{}, 1), make(chan struct{}, 1)
	m.requested, m.yielded, m.final = make(chan struct{}, 1), make(chan struct{}), make(chan *snapshot, 1)
	m.stopped = make(chan struct{})
	return m
}

func (m *member) start(ctx context.Context) (wait func() error) {
	end := func() {
		m.door.lock()
		m.queue.stop(errStopping)
		m.settle(func(*pending) (*outcome, bool) { return nil, true })
		m.saving.Wait()
	}
	loops := slices.Repeat([]func(context.Context) error{m.write}, writers)
	return m.run(ctx, &m.readIndexer, end, append(loops, m.follow, m.sendDigests, m.yieldIfSidelined)...)
}

// join waits until the replica serves, or knows that it has to wait for another build.
func (m *member) join(ctx context.Context) error { return m.door.awaitVerdict(ctx) }

// change replicates a call, and returns its outcome on this replica.
func (m *member) change(ctx context.Context, p *pending) (outcome, error) {
	if err := m.admit(ctx); err != nil {
		m.turnAway(p, err)
		return p.outcome, p.err
	}
	o, err := m.gate.submit(ctx, &m.queue, p)
	if errors.Is(err, events.ErrDiskFull) && m.gate.isNew(ctx, p) {
		err = &servedcall.NotRunError{Err: err}
	}
	return o, err
}

// admit implements engine.
func (m *member) admit(ctx context.Context) error {
	if m.lacksMethod.Load() {
		return errLacksMethod
	}
	return m.door.enter(ctx)
}

// turnAway fails a call that no replica will run.
func (m *member) turnAway(p *pending, err error) {
	if p.oneway {
		m.logger.Error("a one-way call is lost", slog.String("method", p.method), slog.Any("error", err))
	}
	p.turnAway(err)
}

// isLogged searches the events that this replica has not yet applied for a call.
func (m *member) isLogged(ctx context.Context, k callKey) (found bool, err error) {
	last, err := m.readIndexer.last(ctx, 0)
	next := m.lastApplied() + 1
	if err != nil || next > last {
		return false, err
	}
	err = scan(ctx, m.log, next, func(e event) bool {
		found = e.number != next                                              // the call may have been in a purged event
		if body, _ := (builds.Claim{}).Calls(e.data); !found && body != nil { // A void call may count as logged.
			_, calls, _ := readCalls(body)
			found = slices.ContainsFunc(calls, func(c call) bool { return c.key() == k })
		}
		next++
		return !found && next <= last
	})
	return found, err
}

// read calls f, which reads the object, once this replica has applied all calls that were answered
// more than maxAge ago.
func (m *member) read(ctx context.Context, _ string, f func() (any, error)) (any, error) {
	if err := m.admit(ctx); err != nil {
		return nil, &servedcall.NotRunError{Err: err}
	}
	last, err := m.readIndexer.last(ctx, m.maxAge)
	if err == nil {
		err = m.waitApplied(ctx, last)
	}
	if err == nil {
		err = m.object.RLock(ctx)
	}
	if err != nil {
		return nil, err
	}
	defer m.object.RUnlock()
	if m.door.claim.Load() == nil {
		return nil, errStopping
	}
	return f()
}

// writers is the number of goroutines that append to the log.  A call need not wait until the
// previous one is on disk, and concurrent calls still share an event.  With 64 callers, 8 writers
// had 1.2 times the throughput of one.
const writers = 8

// write appends the queue to the log until ctx ends.
func (m *member) write(ctx context.Context) error {
	for {
		batch := m.batches.Add(1)
		claim := m.door.currentClaim()
		event, calls := m.queue.take(claim, m.id, batch)
		if event == nil {
			select {
			case <-m.queue.wake:
				continue
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
		// Register the calls before the append.  The event may be applied before append returns, and
		// runCalls would then find no callers to wake.
		if calls != nil && !m.addWritten(claim, batch, calls) {
			continue
		}
		err := m.log.append(ctx, 0, event)
		switch {
		case err == nil:
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case calls == nil:
			m.logger.Warn("event refused", slog.Any("error", err))
			m.asked.Store(0) // the event may have been a mark, so allow another request
		default:
			for _, p := range m.takeWritten(batch) {
				p.finish(outcome{}, appendError{err})
			}
		}
	}
}

// addWritten registers the calls of a batch.  If their claim has ended, it fails them and reports false.
func (m *member) addWritten(claim builds.Claim, batch uint64, calls []*pending) bool {
	m.writing.Lock()
	defer m.writing.Unlock()
	if claim.Offset != 0 && claim == m.door.currentClaim() {
		m.written[batch] = calls
		return true
	}
	for _, p := range calls {
		m.turnAway(p, errHandover)
	}
	return false
}

// takeWritten removes and returns the pending calls of a batch.
func (m *member) takeWritten(batch uint64) []*pending {
	m.writing.Lock()
	defer m.writing.Unlock()
	calls := m.written[batch]
	delete(m.written, batch)
	return calls
}

// settle finishes the written calls that this replica will not see in the log.  known selects them,
// and returns their outcome if there is one.
func (m *member) settle(known func(*pending) (*outcome, bool)) {
	m.writing.Lock()
	defer m.writing.Unlock()
	for batch, calls := range m.written {
		m.written[batch] = slices.DeleteFunc(calls, func(p *pending) bool {
			o, ok := known(p)
			switch {
			case o != nil:
				p.finish(*o, nil)
			case ok:
				p.finish(outcome{}, errStopping)
			}
			return ok
		})
	}
}
