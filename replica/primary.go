package replica

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/memberstats"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/admission"
)

// errStandby is what callers get from a standby replica.  It makes them fail over.
var errStandby = python.ConnectionClosedError.New("another replica is the primary")

// primary is a replica in active/standby mode.
//
// The log holds the states of the object, whole or as deltas.  The active replica writes them by
// compare-and-append.  A replica that takes over appends a claim, which fences off its predecessor.
// The predecessor can write nothing more, and fails the calls whose changes it could not save.
type primary struct {
	config
	saveEvery time.Duration // interval between saves; zero saves after each change
	// isChosen reports whether the name server directs callers to this replica.
	isChosen func(context.Context) (bool, error)
	// timeoutForHolder returns how long to wait for the holder, given by its URI, to answer a request for
	// the primary role.
	timeoutForHolder func(ctx context.Context, holder string) time.Duration
	finishTimeout    time.Duration              // time that accepted calls get to finish during a handover
	uri              atomic.Pointer[python.URI] // nil until the replica has joined its group

	id          memberID
	gate        *gate
	queue       queue
	readIndexer readIndexer
	progress
	observed observed
	unfit    chan error // size 1; stops a replica that cannot restore the state, so that another takes over
	stopping atomic.Bool
	loss     atomic.Pointer[lossError] // why the replica is blocked, or nil
	restored atomic.Uint64             // the last epoch in which this replica has loaded the saved state

	accepted    rwLock       // read-locked by each write until its end, and write-locked by a handover
	oneways     atomic.Int64 // number of accepted writes that are one-way calls
	request     roleRequest
	hasBorrowed atomic.Bool   // the name server had not chosen this replica at its last claim
	lastHeard   atomic.Uint64 // number of the last request or heartbeat; zero once that is purged

	lock  chan struct{} // semaphore of size 1 that guards what follows; unlike a mutex, its wait can be canceled
	state *state
	epoch uint64 // number of this replica's claim; zero while it is a standby
	dirty bool   // there are unsaved changes

	checked uint64 // the stateNumber at the last checkSaved
	reads   readChecks

	released   uint64 // number of the claim with which this replica last released the role
	releasedAt time.Time
	wasFenced  bool // a hung call made a handover fail; cleared when the replica is chosen again

	unbatchedUntil time.Time
	unsaved        []acknowledged // with saveEvery, the calls since the last save
}

// observed is what a replica has read in the log.
type observed struct {
	sync.Mutex
	epoch       uint64   // number of the last claim
	holder      memberID // the replica that made the last claim
	holderURI   string   // empty if it is unknown
	state       latestState
	stateNumber uint64 // number of the last event of state
	parts       []byte // the parts of the next state so far
	unread      uint64 // number of the next event
	bytes       int    // size of the events since this replica last purged the log, whoever wrote them
}

func newPrimary(s *state, c config) *primary {
	p := &primary{config: c, state: s, unfit: make(chan error, 1), lock: make(chan struct{}, 1)}
	rand.Read(p.id[:])
	s.tracksReplies = true
	p.reads.methods = map[string]*readRecord{}
	p.accepted, p.finishTimeout = newRWLock(), defaultShutdownTimeout
	p.timeoutForHolder = func(context.Context, string) time.Duration { return drainHeartbeatTimeout }
	p.gate = newGate(s, p.isLogged)
	p.queue.wake = make(chan struct{}, 1)
	p.readIndexer.log = c.log
	p.stopped = make(chan struct{})
	return p
}

func (p *primary) start(ctx context.Context) (wait func() error) {
	return p.run(ctx, &p.readIndexer, func() { p.queue.stop(errStopping) }, p.follow, p.work, p.followHandovers, p.followFitness)
}

func (p *primary) yields() <-chan struct{} { return nil }

func (p *primary) describe() memberstats.Replica {
	return memberstats.Replica{Build: p.build, Mode: "primary"}
}

// join waits until the replica has read the log.  It fails if the replica could not take over, unless it is
// only blocked.
func (p *primary) join(ctx context.Context) error {
	_, last, err := p.log.bounds(ctx)
	if err == nil {
		err = p.waitApplied(ctx, last)
	}
	if err == nil {
		err = p.enter(ctx)
	}
	if err != nil {
		return err
	}
	defer p.exit()
	return p.checkSaved()
}

func (p *primary) enter(ctx context.Context) error {
	select {
	case p.lock <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (p *primary) exit() { <-p.lock }

// follow reads the log, whether the replica is active or a standby.
func (p *primary) follow(ctx context.Context) error {
	// Replicas never purge the latest state.  If bounds fails, the read below reports the cause.
	if first, last, err := p.log.bounds(ctx); err == nil && last > 0 && first > last {
		return errGap
	}
	for next := uint64(1); ; {
		events, err := p.log.read(ctx, next)
		if err != nil {
			return err
		}
		for _, e := range events {
			next = e.number + 1
			if err := p.observe(e.number, e.data); err != nil {
				return fmt.Errorf("event %d: %w", e.number, err)
			}
		}
	}
}

// observe applies an event that was read, or that this replica has written.
func (p *primary) observe(number uint64, data []byte) error {
	p.observed.Lock()
	defer p.observed.Unlock()
	if number < p.observed.unread {
		return nil
	}
	if p.observed.unread != 0 && number > p.observed.unread {
		// Events were purged.  The log is only purged up to a whole state, which clears this error.
		p.observed.state = latestState{err: errGap}
	}
	p.observed.unread = number + 1
	p.observed.bytes += len(data)
	defer p.advance(number)
	r := newReader(data)
	kind := r.Take(1)
	switch {
	case kind == nil:
		p.logger.Warn("ignoring an event that no replica wrote", slog.Uint64("event", number))
	case kind[0] == kindClaim:
		p.observed.epoch, p.observed.parts = number, nil
		p.observed.holder = readMember(r)
		p.observed.holderURI = string(r.Rest())
	case kind[0] == kindState:
		epoch, place, parts := r.Uint(), r.Uint(), r.Uint()
		if r.Err() != nil {
			return r.Err()
		}
		if epoch != p.observed.epoch { // the claim was purged
			p.observed.epoch, p.observed.holder, p.observed.holderURI = epoch, somebody, ""
		}
		if place == 0 {
			p.observed.parts = nil
		}
		p.observed.parts = append(p.observed.parts, r.Rest()...)
		if place == parts-1 {
			p.observed.state.add(p.observed.parts)
			p.observed.parts, p.observed.stateNumber = nil, number
		}
	default:
		return modeError(kind[0], true)
	}
	return nil
}

// isActive reports whether this replica has the latest claim that it knows of.
func (p *primary) isActive() bool {
	p.observed.Lock()
	defer p.observed.Unlock()
	return p.epoch != 0 && p.epoch == p.observed.epoch
}

// work runs the calls in the queue, and saves the state.
func (p *primary) work(ctx context.Context) error {
	var tick <-chan time.Time
	if p.saveEvery > 0 {
		ticker := time.NewTicker(p.saveEvery)
		defer ticker.Stop()
		tick = ticker.C
	}
	for {
		late := false
		select {
		case <-p.queue.wake:
		case err := <-p.unfit:
			return err
		case <-tick:
			late = true
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if err := p.enter(ctx); err != nil {
			return err
		}
		p.runQueue(ctx)
		if late && p.isActive() {
			if err := p.save(ctx); err != nil {
				p.logger.Error("acknowledged changes were lost", slog.Any("error", err))
			}
		}
		p.exit()
	}
}

func (p *primary) change(ctx context.Context, c *pending) (outcome, error) {
	if err := p.accepted.RLock(ctx); err != nil {
		c.turnAway(err)
		return c.outcome, c.err
	}
	defer p.accepted.RUnlock()
	if !c.oneway {
		return p.gate.submit(ctx, &p.queue, c)
	}
	p.oneways.Add(1)
	defer p.oneways.Add(-1)
	o, err := p.gate.submit(ctx, &p.queue, c)
	if err != nil {
		p.logger.Error("a one-way call may be lost", slog.String("method", c.method), slog.Any("error", err))
	}
	return o, err
}

// isLogged reports whether another primary has saved a state since this one took over.  That state
// may include any call.
func (p *primary) isLogged(ctx context.Context, _ callKey) (bool, error) {
	if err := p.catchUp(ctx, 0); err != nil {
		return false, err
	}
	p.observed.Lock()
	defer p.observed.Unlock()
	return p.observed.epoch != p.restored.Load(), nil
}

// catchUp waits until the replica has read the log, as it was at most maxAge ago.
func (p *primary) catchUp(ctx context.Context, maxAge time.Duration) error {
	last, err := p.readIndexer.last(ctx, maxAge)
	if err != nil {
		return err
	}
	return p.waitApplied(ctx, last)
}

// read calls f after confirming that this replica is the active one, and that no batch is being
// saved.
func (p *primary) read(ctx context.Context, name string, f func() (any, error)) (any, error) {
	arrived := time.Now()
	if err := p.catchUp(ctx, p.maxAge); err != nil {
		return nil, err
	}
	ticket, err := p.gate.enter(ctx, name)
	if err != nil {
		return nil, err
	}
	defer ticket.Done(admission.NotRun)
	if err := p.enter(ctx); err != nil {
		return nil, err
	}
	defer p.exit()
	if err := p.takeOver(ctx); err != nil {
		return nil, err
	}
	began := time.Now()
	defer func() { ticket.Done(time.Since(began)) }()
	if p.state.isAtomic {
		return p.readAtomically(ctx, name, arrived, f)
	}
	return f()
}
