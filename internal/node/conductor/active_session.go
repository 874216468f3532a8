package conductor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

const (
	// settleTime is how long an orphaned call of an earlier connection gets to finish before its
	// member is resynced.  See [activeSession.catchUp].
	settleTime = 50 * time.Millisecond
	maxSettle  = time.Minute
)

// activeSession is one connection to a member, from its resync to its loss.
type activeSession struct {
	*activeMember
	session context.Context // canceled, under the engine's lock, when the member's state becomes invalid
	last    uint64          // number of the last call that the member answered; guarded by the engine's lock
}

// catchUp resyncs the member: it sets the last checkpoint, and replays the calls after it.
//
// An earlier connection may have left an orphaned call that is still running, and that would change
// the state after it was set.  So catchUp waits first, and the replay shows whether it waited long
// enough: if no call takes more than half of the wait, an orphan has finished.  Otherwise it waits
// longer and starts again.
func (s *activeSession) catchUp() error {
	for began, wait := time.Now(), settleTime; ; {
		if !deadline.Sleep(s.session, wait-time.Since(began)) {
			return context.Cause(s.session)
		}
		waited := time.Since(began)
		answers, slowest, err := s.replay()
		if err != nil {
			return err
		}
		if slowest <= waited/2 || waited >= maxSettle {
			for _, a := range answers {
				s.answeredBy(a.call, a.reply, a.took)
			}
			s.mu.Lock()
			defer s.mu.Unlock()
			s.inSync, s.lastErr, s.since, s.done = true, nil, time.Now(), s.sent
			s.syncChangedLocked()
			s.saver.retryLocked()
			return nil
		}
		wait = min(2*slowest+slowest/2, maxSettle) // the next replay may be a little slower
	}
}

// repeated is the reply to a replayed call.
type repeated struct {
	call  *activeCall
	reply *pipeline.Reply
	took  time.Duration
}

// replay sets the state and runs the calls after it.  It returns their replies and the duration of
// the slowest.  The member is then in sync, except for calls that arrived meanwhile.
func (s *activeSession) replay() (answers []repeated, slowest time.Duration, err error) {
	s.mu.Lock()
	state, last := s.state, s.read
	s.sent, s.done, s.last = state.through, state.through, 0
	s.mu.Unlock()
	set, err := state.plain().setRequest(s.definition.Set)
	if err != nil {
		return nil, 0, err
	}
	reply, err := s.conn.call(set)
	if err != nil {
		return nil, 0, err
	}
	if refused := reply.Err(); refused != nil {
		return nil, 0, fmt.Errorf("%s: %w", s.definition.Set, refused)
	}
	stepwise, room := s.stepwise, maxInflight
	if stepwise {
		room = 1
	}
	s.stepwise = true // stays set if this replay fails
	for {
		s.mu.Lock()
		work, err := s.claimLocked(last, room, func(c *activeCall, r *pipeline.Reply, took time.Duration) {
			answers, slowest = append(answers, repeated{c, r, took}), max(slowest, took)
		})
		s.mu.Unlock()
		if err == nil && len(work) == 0 {
			s.stepwise = false
			return answers, slowest, nil
		}
		if err == nil {
			err = s.load(s.session, work)
		}
		if err == nil && stepwise {
			work[0].onCrash = func() { s.countCrash(work[0].call, work[0].request) }
		}
		if err == nil {
			err = s.conn.finish(work)
		}
		if err == nil {
			err = context.Cause(s.session)
		}
		if err == nil {
			err = s.confirm(answers[len(answers)-1], stepwise)
		}
		if err != nil {
			s.conn.disconnect(err)
			<-s.conn.ended // no callback may write to the results any more
			return nil, 0, err
		}
	}
}

// confirm checks that the connection has survived an exception.  Pyro closes it after any exception
// of a method that is marked as a callback, and the reply does not show that.
func (s *activeSession) confirm(a repeated, stepwise bool) error {
	if a.reply.Err() == nil {
		return nil
	}
	err := s.ping()
	if err != nil && stepwise && s.session.Err() == nil {
		s.mu.Lock()
		s.rejectLocked(a.call, a.reply)
		s.mu.Unlock()
	}
	return err
}

// ping returns when the member has answered all earlier requests.  It reads an attribute that no
// class has, so none of the member's own code runs.
func (s *activeSession) ping() error {
	r, err := pipeline.NewRequest("__getattr__", "pyro cluster ping")
	if err == nil {
		_, err = s.conn.call(r)
	}
	return err
}

// ackLocked records that the member has replied, and so has survived the previous call.  It reports
// false if the session was aborted, which invalidates the reply.
func (s *activeSession) ackLocked() bool {
	if s.session.Err() != nil {
		return false
	}
	s.survived = max(s.survived, s.last)
	return true
}

// claimLocked returns jobs for up to room unsent calls with numbers through last.  Their requests
// may still need [active.load].  done receives the valid replies.
func (s *activeSession) claimLocked(last uint64, room int, done func(*activeCall, *pipeline.Reply, time.Duration)) (work []job, err error) {
	if s.sent < s.dropped {
		return nil, errTooSlow
	}
	last = min(last, s.sealed)
	i, _ := s.findLocked(s.sent + 1)
	for ; i < len(s.calls) && s.calls[i].number <= last; i++ {
		c := s.calls[i]
		if len(work) >= room || c.verdict != nil {
			return work, nil
		}
		if !c.skipped {
			method, lacks := s.lacksLocked(c.methods)
			if lacks && (c.known || s.isOfferedLocked(method)) {
				return nil, fmt.Errorf("it has no method %q, which another member has run: it waits for a saved state", method)
			}
			c.known = c.known || !lacks
			work = append(work, job{request: c.request, forClient: true, call: c, done: func(r *pipeline.Reply, took time.Duration) {
				if s.accept(c, r) {
					done(c, r, took)
				}
			}})
		}
		s.sent = c.number
	}
	s.sent = max(s.sent, last)
	return work, nil
}

// accept reports whether the member's reply to a call is valid.
func (s *activeSession) accept(c *activeCall, r *pipeline.Reply) bool {
	raised := r.Err() != nil
	closes := raised && endsConnection(r)
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.ackLocked() {
		return false
	}
	if closes {
		s.abort(fmt.Errorf("it closed the connection after %s: %w", c.method, r.Err()))
		s.rejectLocked(c, r)
		return false
	}
	s.last = c.number
	if !raised {
		s.survived = max(s.survived, c.number)
	}
	return true
}

// follow sends the member calls and reads as they arrive.
func (s *activeSession) follow() error {
	for {
		work, d, err := s.next()
		if errors.Is(err, errLeaving) {
			return errors.Join(err, s.ping())
		}
		if err == nil {
			err = s.load(s.session, work)
		}
		if err == nil {
			err = s.conn.send(work)
		}
		if d != nil {
			if err != nil {
				d.answers <- stateReply{member: s.activeMember, err: errLost}
			} else {
				d.answers <- s.getState()
			}
		}
		if err != nil {
			return err
		}
		if len(work) == 0 && d == nil {
			select {
			case <-s.wake:
			case <-s.conn.ended:
				return s.conn.err
			}
		}
	}
}

var errLeaving = errors.New("it is no member any more")

// next returns the jobs to send now, and the request for the state that is due after them, if any.
func (s *activeSession) next() (work []job, due *stateRequest, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leaving {
		return nil, nil, errLeaving
	}
	for _, r := range s.asked {
		work = append(work, s.readJob(r))
	}
	s.reading = append(s.reading, s.asked...)
	s.asked = nil
	last := s.read
	if s.stateRequest != nil {
		last = s.stateRequest.through
	}
	calls, err := s.claimLocked(last, max(s.conn.room(), 1), func(c *activeCall, r *pipeline.Reply, took time.Duration) {
		s.answeredBy(c, r, took)
		s.saver.spent.Add(int64(took))
	})
	if err == nil && s.stateRequest != nil && s.sent >= last {
		due, s.stateRequest = s.stateRequest, nil
	}
	return append(work, calls...), due, err
}

// readJob returns the job of a read.  If the member is lost, [activeMember.leave] notifies the client.
func (s *activeSession) readJob(r *activeRead) job {
	return job{
		request:   r.Request,
		forClient: true,
		done: func(reply *pipeline.Reply, took time.Duration) {
			s.mu.Lock()
			defer s.mu.Unlock()
			if s.ackLocked() {
				s.reading = slices.DeleteFunc(s.reading, func(other *activeRead) bool { return other == r })
				r.took = took
				r.endLocked(s.activeMember, reply)
			}
		},
		onCrash: func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			r.failures++
		},
	}
}

// getState returns the member's state after all calls sent so far, or why it cannot be saved.
func (s *activeSession) getState() stateReply {
	d := stateReply{member: s.activeMember}
	ask := func(r *pipeline.Request) (*pipeline.Reply, error) {
		reply, took, err := s.conn.timedCall(r)
		if d.began.IsZero() {
			d.began = time.Now().Add(-took)
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		if err != nil || !s.ackLocked() {
			return nil, errLost
		}
		return reply, nil
	}
	get, err := pipeline.NewRequest(s.definition.Get)
	if err == nil {
		d.reply, err = ask(get)
	}
	d.err = err
	if err == nil {
		d.err = checkState(d.reply, s.definition.Get, ask)
	}
	return d
}
