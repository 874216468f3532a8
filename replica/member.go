package replica

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/notify"
	"github.com/pyro-cluster/pyro-cluster/internal/varint"
	"github.com/pyro-cluster/pyro-cluster/internal/versions"
)

// ErrDisagrees means that this replica's state has diverged from that of the majority, although it
// ran the same calls.  A method is not deterministic: for example, it reads the clock or iterates
// over a map.
var ErrDisagrees = errors.New("replica: the state is not that of the other replicas")

// errStopping is what callers get from a replica that is shutting down.  It makes them fail over.
var errStopping = python.ConnectionClosedError.New("the replica stops")

// config is the configuration that both kinds of replica share.
type config struct {
	log, snapshots eventLog
	marks          snapshotThresholds
	maxAge         time.Duration // staleness that reads accept
	logger         *slog.Logger
}

// snapshotThresholds are the amounts of log after which replicas take a snapshot.
type snapshotThresholds struct{ calls, bytes int }

// member is a replica that runs all calls in the log.
//
// Callers add their calls to the queue.  Several goroutines append the queue to the log, one reads
// the log, and one applies it and wakes the callers.
type member struct {
	config
	id          memberID
	queue       queue
	readIndexer readIndexer
	saving      sync.WaitGroup // the goroutines that save snapshots

	object sync.RWMutex // guards state; write-locked to run calls, read-locked by reads
	state  *state

	progress

	batches atomic.Uint64 // last batch number; the sequence has gaps
	asked   atomic.Uint64 // 1 + the mark after which this replica has requested the next one

	writing sync.Mutex            // guards what follows
	written map[uint64][]*pending // calls that may be in the log, by batch

	// Only the goroutine that applies the log uses these.
	snapshot *snapshot // taken at the last mark; held until the vote decides who saves it
	unstable bool      // Snapshot is not deterministic
}

// progress tracks how much of the log was applied.
type progress struct {
	mu      sync.Mutex
	applied uint64           // number of the last event
	grows   notify.Broadcast // woken when applied grows
	stopped chan struct{}    // closed when applied will never grow again
}

func (p *progress) advance(to uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.applied = to
	p.grows.Wake()
}

// waitApplied waits until the event n was applied.
func (p *progress) waitApplied(ctx context.Context, n uint64) error {
	for {
		p.mu.Lock()
		if p.applied >= n {
			p.mu.Unlock()
			return nil
		}
		grows := p.grows.Channel()
		p.mu.Unlock()
		select {
		case <-grows:
		case <-p.stopped:
			return errStopping
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// run starts the loops, which stop when ctx ends or one of them fails.  It then calls end, which
// must fail the waiting callers.  The returned function waits for all that, and returns the cause.
func (p *progress) run(ctx context.Context, a *readIndexer, end func(), loops ...func(context.Context) error) (wait func() error) {
	ctx, cancel := context.WithCancelCause(ctx)
	a.life = ctx
	var running sync.WaitGroup
	for _, loop := range loops {
		running.Go(func() { cancel(loop(ctx)) })
	}
	ended := make(chan struct{})
	go func() {
		defer cancel(nil)
		running.Wait()
		close(p.stopped)
		end()
		a.wait()
		close(ended)
	}()
	return func() error {
		<-ended
		return context.Cause(ctx)
	}
}

// ended is closed when the replica has stopped.
func (p *progress) ended() <-chan struct{} { return p.stopped }

func newMember(s *state, c config) *member {
	m := &member{config: c, state: s, written: make(map[uint64][]*pending)}
	rand.Read(m.id[:])
	m.queue.wake = make(chan struct{}, 1)
	m.readIndexer.log = c.log
	m.stopped = make(chan struct{})
	return m
}

func (m *member) start(ctx context.Context) (wait func() error) {
	end := func() {
		m.queue.stop(errStopping)
		m.settle(func(*pending) (*outcome, bool) { return nil, true })
		m.saving.Wait()
	}
	return m.run(ctx, &m.readIndexer, end, append(slices.Repeat([]func(context.Context) error{m.write}, writers), m.follow)...)
}

// join waits until the replica has caught up with the log, and then announces it to the others.
func (m *member) join(ctx context.Context) error {
	_, last, err := m.log.bounds(ctx)
	if err == nil {
		err = m.waitApplied(ctx, last)
	}
	if err == nil {
		err = m.log.append(ctx, 0, appendMember(kindJoin, m.id))
	}
	return err
}

// leave tells the others that they need not wait for the votes of this replica.
func (m *member) leave(ctx context.Context) error {
	return m.log.append(ctx, 0, appendMember(kindLeave, m.id))
}

// change replicates a call, and returns its outcome on this replica.
func (m *member) change(ctx context.Context, p *pending) (outcome, error) {
	return m.queue.wait(ctx, p)
}

// read calls f, which reads the object, once this replica has applied all calls that were answered
// more than maxAge ago.
func (m *member) read(ctx context.Context, f func() (any, error)) (any, error) {
	last, err := m.readIndexer.last(ctx, m.maxAge)
	if err == nil {
		err = m.waitApplied(ctx, last)
	}
	if err != nil {
		return nil, err
	}
	m.object.RLock()
	defer m.object.RUnlock()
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
		event, calls := m.queue.take(m.id, batch)
		if event == nil {
			select {
			case <-m.queue.wake:
				continue
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
		if calls != nil {
			m.writing.Lock()
			m.written[batch] = calls
			m.writing.Unlock()
		}
		err := m.log.append(ctx, 0, event)
		switch {
		case err == nil:
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case calls == nil:
			m.logger.Warn("event refused", slog.Any("error", err))
			m.asked.Store(0) // it may have been a mark
		default:
			for _, p := range m.takeWritten(batch) {
				p.finish(outcome{}, err)
			}
		}
	}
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

// errGap means that events were purged before the replica read them.
var errGap = errors.New("replica: events were purged that no snapshot replaces")

// follow applies the log, starting from the newest snapshot.  It restores a snapshot again if it
// lags so far that the events it needs were purged.
func (m *member) follow(ctx context.Context) error {
	for first := true; ; first = false {
		restored, err := m.restore(ctx)
		switch {
		case err != nil:
			return err
		case !restored && !first:
			return errGap
		}
		if err = m.replay(ctx); err != errGap {
			return err
		}
	}
}

// replay applies the events after m.applied, and returns errGap if some are missing.
func (m *member) replay(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	arrived := make(chan []event, 1) // read-ahead while the previous events are applied
	var reading sync.WaitGroup
	defer reading.Wait()
	defer cancel(nil)
	next := m.applied + 1
	// A read of an emptied log would wait for an event that no replica is left to write.  If bounds
	// fails, the read below tells why.
	if first, _, err := m.log.bounds(ctx); err == nil && first > next {
		return errGap
	}
	reading.Go(func() {
		for from := next; ; {
			events, err := m.log.read(ctx, from)
			if err != nil {
				cancel(err)
				return
			}
			from = events[len(events)-1].number + 1
			select {
			case arrived <- events:
			case <-ctx.Done():
				return
			}
		}
	})
	for {
		select {
		case events := <-arrived:
			for _, e := range events {
				if e.number != next {
					return errGap
				}
				if err := m.apply(e); err != nil {
					return fmt.Errorf("event %d: %w", e.number, err)
				}
				m.advance(e.number)
				next++
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// apply applies one event.
func (m *member) apply(e event) error {
	r := newReader(e.data)
	kind := r.Take(1)
	if kind == nil {
		m.logger.Warn("the event of another program is ignored", slog.Uint64("event", e.number))
		return nil
	}
	m.object.Lock()
	defer m.object.Unlock()
	m.state.tick(e.time)
	m.state.votes.bytes += len(e.data)
	switch kind[0] {
	case kindCalls:
		return m.runCalls(r)
	case kindJoin:
		m.state.votes.members[readMember(r)] = m.state.votes.mark
	case kindLeave:
		delete(m.state.votes.members, readMember(r))
	case kindMark:
		return m.takeSnapshot(e.number, r)
	case kindVote:
		return m.countVote(r)
	case kindClaim, kindState:
		return errors.New("replica: other replicas have the option Primary, and this one has not")
	default:
		return fmt.Errorf("replica: a record of kind %d was %w", kind[0], versions.ErrNewer)
	}
	return r.End()
}

// runCalls runs the calls of an event, and wakes their callers if this replica wrote it.
func (m *member) runCalls(r *varint.Reader) error {
	var head callsHead
	head.read(r)
	var waiting []*pending
	if head.member == m.id {
		waiting = m.takeWritten(head.batch)
	}
	for i := 0; r.More(); i++ {
		var c call
		if c.read(r); r.Err() != nil {
			return r.Err()
		}
		o := m.state.run(&c, seedOf(head.seed, i))
		if len(waiting) > 0 && waiting[0].session == c.session && waiting[0].sequence == c.sequence {
			waiting[0].finish(o, nil)
			waiting = waiting[1:]
		}
		m.state.votes.calls++
	}
	v := &m.state.votes
	if head.member == m.id && (v.calls >= m.marks.calls || v.bytes >= m.marks.bytes) && m.asked.Load() <= v.mark {
		m.asked.Store(v.mark + 1)
		m.queue.post(appendMark(v.mark))
	}
	return nil
}
