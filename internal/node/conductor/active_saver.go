package conductor

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/once"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// A checkpoint is due when the members have computed for saveAfter since the last one, and for
// saveShare times its duration, or when the calls since then amount to saveBytes.  So resyncs are
// short, and objects with a large state do not spend their time saving it.  Every call is covered
// by a checkpoint after saveWithin, or 4*saveShare times the duration of a checkpoint, so that a
// new version of the class does not replay it.
const (
	saveAfter   = 250 * time.Millisecond
	saveShare   = 5
	saveBytes   = 8 << 20
	saveWithin  = 2 * time.Second
	savePoll    = 50 * time.Millisecond // poll interval while there are unsaved calls
	saveRetry   = time.Second
	saveTimeout = time.Minute // how long members may take to return their states

	comparePause = 5 * time.Second // minimum interval between comparisons of states
)

// stateRequest requests the states of members at the same position in the log.
type stateRequest struct {
	through uint64
	answers chan stateReply // buffered for all members that were asked
}

type stateReply struct {
	member *activeMember
	reply  *pipeline.Reply
	began  time.Time // when the member had finished its earlier calls
	err    error     // errLost, or why the state cannot be saved
}

// activeSaver makes checkpoints, and compares the states of the members.  It sleeps while the object is
// idle.
type activeSaver struct {
	*active
	wake           chan struct{}             // size 1
	checkpointLock chan struct{}             // semaphore of size 1, held while a checkpoint is made
	spent          atomic.Int64              // nanoseconds that all members have computed since the last checkpoint
	began          atomic.Pointer[time.Time] // when the first member to reply began to produce the latest state
	requested      bool                      // save though no call was answered; guarded by the engine's lock

	mu        sync.Mutex  // guards what follows; locked after the engine's lock
	suspect   *activeCall // a call with diverging replies, or nil
	different map[string]int
	repaired  int // number of diverged members that were resynced
	lastErr   error
}

func (s *activeSaver) requestLocked() {
	s.requested = true
	signal(s.wake)
}

// retryLocked makes the saver retry after a failure: a member has connected, perhaps with a fixed
// class.
func (s *activeSaver) retryLocked() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requested = s.requested || s.lastErr != nil
	signal(s.wake)
}

func (s *activeSaver) run(ctx context.Context) {
	var (
		took, comparing  time.Duration // durations of the last checkpoint and the last comparison
		saved, compared  uint64        // the last answered call at the last checkpoint, and at the last comparison
		logged           int           // size of the calls at the last checkpoint
		unsaved, checked time.Time     // since when there is something to save; end of the last comparison
	)
	for deadline.Sleep(ctx, savePoll) {
		s.active.mu.Lock()
		answers, size, members := s.answers, s.logged, len(s.members)
		toSave, toCompare := answers > saved || s.requested, answers > compared && members > 1
		able := slices.ContainsFunc(s.members, func(m *activeMember) bool { return m.inSync }) && !s.isSealedLocked()
		s.active.mu.Unlock()
		if !able || (!toSave && !toCompare) {
			select {
			case <-s.wake:
			case <-ctx.Done():
			}
			continue
		}
		start := time.Now()
		if unsaved.IsZero() && toSave {
			unsaved = start
		}
		s.mu.Lock()
		suspected := s.suspect != nil
		s.mu.Unlock()
		spent := time.Duration(s.spent.Load()) / time.Duration(members)
		toSave = toSave && (spent > max(saveAfter, saveShare*took) || size-logged > saveBytes || start.Sub(unsaved) >= max(saveWithin, 4*saveShare*took))
		toCompare = toCompare && start.Sub(checked) > max(comparePause, 4*saveShare*comparing) && (toSave || suspected || unsaved.IsZero())
		if !toSave && !toCompare {
			continue
		}
		s.active.mu.Lock()
		s.requested = false
		s.active.mu.Unlock()
		err := s.renew(ctx, 0, toCompare, max(comparePause, 2*saveShare*took))
		if err == nil || errors.Is(err, errUnsavable) { // only another call or member can fix that, so do not retry
			if began := s.began.Load(); began != nil && began.After(start) {
				start = *began // the wait behind a slow call is not part of the checkpoint's cost
			}
			saved, logged = answers, size
			unsaved = time.Time{}
			took = time.Since(start)
			if toCompare {
				compared, checked, comparing = answers, time.Now(), took
			}
		}
		if err != nil && ctx.Err() == nil {
			s.log.Warn("conductor: save the state", "object", s.object, "error", err)
			deadline.Sleep(ctx, saveRetry)
		}
	}
}

// renew makes a checkpoint that covers at least the event atLeast.  It reads and compares the
// states of all members if all is set, or if the first member returns no valid state within limit.
func (s *activeSaver) renew(ctx context.Context, atLeast uint64, all bool, limit time.Duration) (err error) {
	select {
	case s.checkpointLock <- struct{}{}:
		defer func() { <-s.checkpointLock }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	defer func() {
		if ctx.Err() == nil && !errors.Is(err, errLost) {
			s.mu.Lock()
			s.lastErr = err
			s.mu.Unlock()
		}
	}()
	var states []stateReply
	var through uint64
	if !all {
		states, through, err = s.collect(ctx, atLeast, false, limit)
	}
	if all || err != nil {
		states, through, err = s.collect(ctx, atLeast, true, saveTimeout)
	}
	if err != nil {
		return err
	}
	best, others := s.vote(states)
	if err := s.store(ctx, best.reply, through, len(others) > 0); err != nil {
		return err
	}
	s.repair(others)
	return nil
}

var errStateLate = errors.New("the state is not saved: no member has returned it in time")

// collect returns the valid states of one member or of all, at the same position in the log.  After
// the first reply it waits only briefly for the others, which may hang.
func (s *activeSaver) collect(ctx context.Context, atLeast uint64, all bool, limit time.Duration) (states []stateReply, through uint64, err error) {
	s.active.mu.Lock()
	var asked []*activeMember
	if all {
		asked = slices.DeleteFunc(slices.Clone(s.members), func(m *activeMember) bool { return !m.inSync })
	} else if m := s.pickLocked(nil); m != nil {
		asked = append(asked, m)
	}
	d := &stateRequest{through: max(atLeast, s.state.through), answers: make(chan stateReply, len(asked))}
	for _, m := range asked {
		d.through = max(d.through, m.sent)
		m.stateRequest = d
		signal(m.wake)
	}
	s.active.mu.Unlock()
	defer func() {
		s.active.mu.Lock()
		defer s.active.mu.Unlock()
		for _, m := range asked {
			m.stateRequest = nil
			signal(m.wake)
		}
	}()
	start, timeout := time.Now(), time.NewTimer(limit)
	defer timeout.Stop()
	err = errLost
	for waiting, first := len(asked), true; waiting > 0; waiting-- {
		select {
		case a := <-d.answers:
			if a.err == nil {
				states = append(states, a)
			} else if errors.Is(a.err, errLost) {
				continue
			} else {
				err = a.err
			}
			if first {
				first = false
				s.began.Store(&a.began)
				timeout.Reset(max(saveRetry, 2*time.Since(start)))
			}
		case <-timeout.C:
			waiting = 0
			if first {
				err = errStateLate
			}
		case <-ctx.Done():
			return nil, 0, context.Cause(ctx)
		}
	}
	if len(states) == 0 {
		return nil, 0, err
	}
	return states, d.through, s.fence.pass(ctx) // another leader may have set the states meanwhile
}

// store appends a checkpoint, and purges the calls that it covers.  If there is no new call, it
// does so only if replace is set.
func (s *activeSaver) store(ctx context.Context, reply *pipeline.Reply, through uint64, replace bool) error {
	s.active.mu.Lock()
	base := s.state
	if through < base.through || (!replace && !s.hasCallsLocked(base.through, through)) {
		s.active.mu.Unlock()
		return nil
	}
	var keys []once.Number
	var replies [][]byte
	for i, _ := s.findLocked(base.through + 1); i < len(s.calls) && s.calls[i].number <= through; i++ {
		if key := s.calls[i].key; key != nil {
			kept, _ := s.keys.lookup(*key)
			keys, replies = append(keys, *key), append(replies, kept)
		}
	}
	s.writing = through
	s.active.mu.Unlock()

	state := &savedState{through: through, state: plainState(reply.Message), results: base.results}
	if len(keys) > 0 {
		state.results = base.results.clone()
		for i, key := range keys {
			state.results.record(key, replies[i])
		}
	}
	_, _, err := s.saveState(ctx, s.object, state)
	s.active.mu.Lock()
	s.writing = 0
	if err == nil {
		s.adoptLocked(state)
	}
	s.active.mu.Unlock()
	if err != nil {
		return err
	}
	s.spent.Store(0)
	_, err = s.cluster.Apply(ctx, fsm.Command{Kind: fsm.KindPurge, Name: topicOf(s.object), Number: through + 1})
	return err
}

// hasCallsLocked reports whether the log has a call with after < number <= through.
func (c *active) hasCallsLocked(after, through uint64) bool {
	i, _ := c.findLocked(after + 1)
	return i < len(c.calls) && c.calls[i].number <= through
}

func (c *active) isSealedLocked() bool { return c.sealed != math.MaxUint64 }

// save implements [engine].
func (c *active) save(ctx context.Context) (*savedState, error) { return c.saveNow(ctx, false) }

// seal implements [engine].
func (c *active) seal(ctx context.Context) (*savedState, error) {
	state, err := c.saveNow(ctx, true)
	if err != nil {
		return state, err
	}
	// A member that lags may finish a call after the next engine has set its state.  Primary mode
	// would commit that call a second time, so a reset record makes it prefer the other members.
	var resets []fsm.NewEvent
	c.mu.Lock()
	for _, m := range c.members {
		if !m.inSync || c.hasCallsLocked(m.done, c.sealed) {
			resets = append(resets, fsm.NewEvent{Data: append([]byte{byte(recordReset)}, m.uri.String()...)})
		}
	}
	c.mu.Unlock()
	if len(resets) > 0 {
		_, err = c.appendAll(ctx, c.object, resets)
	}
	return state, err
}

// saveNow saves all calls that the log has now, which includes one-way calls that have yet to run.
func (c *active) saveNow(ctx context.Context, seal bool) (*savedState, error) {
	ctx, cancel := c.whileRunning(ctx)
	defer cancel()
	t, _ := c.topic()
	err := c.await(ctx, func() bool { return c.begun > 0 && c.read >= t.Last })
	c.mu.Lock()
	last := min(c.read, c.sealed)
	if seal {
		c.sealed = last
	}
	c.mu.Unlock()
	for {
		c.mu.Lock()
		state := c.state
		complete := err != nil || !c.hasCallsLocked(state.through, last)
		c.mu.Unlock()
		if complete {
			return state, err
		}
		if _, err = c.awaitMember(ctx, nil); err != nil {
			continue
		}
		if err = c.saver.renew(ctx, last, true, 0); errors.Is(err, errLost) {
			err = nil
			deadline.Sleep(ctx, retryDelay)
		}
	}
}
