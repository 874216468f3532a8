package conductor

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/backoff"
)

const (
	retryDelay    = 50 * time.Millisecond // first backoff after a failure; doubles up to maxRetryDelay
	maxRetryDelay = 2 * time.Second
)

// errNotConnected is why a member is out of sync until its first resync has succeeded or failed.
var errNotConnected = errors.New("not connected yet")

// errLost is the error of a request whose member was lost, or resynced, before it replied.
var errLost = errors.New("conductor: the member was lost")

// activeMember is a server that runs the calls, in active mode.
type activeMember struct {
	*active
	endpoint
	wake     chan struct{} // size 1; signaled when there may be something to send
	ended    chan struct{} // closed when its goroutine has ended
	stepwise bool          // the member was lost during a replay; it now gets one call at a time, to find the culprit

	// The engine's lock guards the rest.
	stop         context.CancelFunc      // stops the member's goroutine; nil until that has started
	leaving      bool                    // the member finishes its calls, and gets no more
	conn         *memberConn             // nil unless connected
	abort        context.CancelCauseFunc // ends the session of conn
	meta         core.Metadata           // metadata from the last handshake
	inSync       bool                    // the member is resynced and follows the log
	sent         uint64                  // number of the last call that was sent, or that its checkpoint covers
	done         uint64                  // number of the last call that was answered, or that its checkpoint covers
	asked        []*activeRead           // reads to be sent
	reading      []*activeRead           // reads that were sent
	stateRequest *stateRequest           // pending request for the member's state, or nil
	lastErr      error                   // why the member is out of sync
	since        time.Time               // when inSync last changed
}

func newActiveMember(c *active, e endpoint) *activeMember {
	return &activeMember{active: c, endpoint: e, wake: make(chan struct{}, 1), ended: make(chan struct{}), since: time.Now(), lastErr: errNotConnected}
}

// startLocked starts the member's goroutine, which first waits until earlier members with the same
// URI have ended.
func (m *activeMember) startLocked(earlier []*activeMember) {
	ctx, stop := context.WithCancel(m.life)
	m.stop = stop
	m.wg.Go(func() {
		defer close(m.ended)
		defer stop()
		for _, other := range earlier {
			<-other.ended
		}
		if m.await(ctx, func() bool { return m.begun > 0 }) == nil { // all records of earlier leaders have been read
			m.keepInSync(ctx)
		}
	})
}

// resetLocked forces a resync of the member.  Its replies are ignored until then.
func (m *activeMember) resetLocked(why string) {
	if m.conn != nil {
		m.abort(errors.New(why))
	}
}

// lacksLocked returns the first of the methods that the member does not have, if there is one.
func (m *activeMember) lacksLocked(methods []string) (string, bool) {
	for _, method := range methods {
		if !slices.Contains(m.meta.Methods, method) {
			return method, true
		}
	}
	return "", false
}

// lagLocked returns how many calls of the log the member has yet to answer.
func (m *activeMember) lagLocked() int {
	next, _ := m.findLocked(m.done + 1)
	for next < len(m.calls) && m.calls[next].skipped {
		next++
	}
	return len(m.calls) - next
}

// keepInSync reconnects until ctx ends.
func (m *activeMember) keepInSync(ctx context.Context) {
	for retry := backoff.New(retryDelay, maxRetryDelay); ; {
		began := time.Now()
		err := m.serve(ctx)
		was, leaving := m.leave(err)
		if ctx.Err() != nil || leaving {
			return
		}
		if was {
			m.logger(m).Warn("conductor: member lost", "error", err)
		}
		if was || time.Since(began) > maxRetryDelay {
			retry.Reset()
		}
		if !retry.Wait(ctx) {
			return
		}
	}
}

// leave marks the member as out of sync, fails its pending reads, and reports whether it was in
// sync.
func (m *activeMember) leave(err error) (was, leaving bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	was = m.inSync
	m.inSync, m.lastErr = false, err
	m.syncChangedLocked()
	if was {
		m.since = time.Now()
	}
	if m.conn != nil {
		m.conn, m.lost = nil, time.Now()
	}
	for _, r := range slices.Concat(m.asked, m.reading) {
		r.endLocked(m, nil)
	}
	m.asked, m.reading = nil, nil
	if m.stateRequest != nil {
		m.stateRequest.answers <- stateReply{member: m, err: errLost}
		m.stateRequest = nil
	}
	return was, m.leaving
}

// serve connects to the member, resyncs it, and sends it requests until it is lost.
func (m *activeMember) serve(ctx context.Context) error {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	l, err := m.fence.dial(ctx, m.endpoint, m.term)
	if err != nil {
		return err
	}
	defer l.close()
	m.mu.Lock()
	m.conn, m.abort, m.meta, m.sent = l, abort, l.conn.Metadata(), m.state.through
	m.mu.Unlock()
	s := &activeSession{activeMember: m, session: ctx}
	if err = s.catchUp(); err == nil {
		m.logger(m).Info("conductor: member in sync")
		err = s.follow()
	}
	return cmp.Or(context.Cause(ctx), err)
}
