package conductor

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/backoff"
)

const (
	retryDelay    = 50 * time.Millisecond // after a member was lost; doubles up to maxRetryDelay
	maxRetryDelay = 2 * time.Second
)

// errLost is the error of a request whose member was lost, or set anew, before it had answered.
var errLost = errors.New("conductor: the member was lost")

// member is a server that runs the calls.
type member struct {
	*conductor
	endpoint
	wake     chan struct{} // of size 1; gets a token when there may be something to send
	ended    chan struct{} // closed when its goroutine has ended
	stepwise bool          // it was lost during a replay: now it gets one call at a time, which shows whose fault it is

	// The conductor's lock guards the rest.
	stop         context.CancelFunc      // ends its goroutine; nil before that has started
	leaving      bool                    // it finishes what it has got, and gets no more
	conn         *memberConn             // nil unless it is connected
	abort        context.CancelCauseFunc // ends the session of line
	meta         core.Metadata           // what it offered when it last connected
	inSync       bool                    // it runs what is in the log, as it comes
	sent         uint64                  // number of the last call that was sent, or that its state has
	done         uint64                  // the same for calls that it has answered
	asked        []*readRequest          // reads to be sent
	reading      []*readRequest          // reads that were sent
	stateRequest *stateRequest           // wants the member's state
	lastErr      error                   // why it is not in sync
	since        time.Time               // when it came into sync, or was lost
}

func newMember(c *conductor, e endpoint) *member {
	return &member{conductor: c, endpoint: e, wake: make(chan struct{}, 1), ended: make(chan struct{}), since: time.Now(), lastErr: errors.New("not connected yet")}
}

// startLocked starts the member's goroutine, which waits for those of earlier members with its URI.
func (m *member) startLocked(earlier []*member) {
	ctx, stop := context.WithCancel(m.life)
	m.stop = stop
	m.wg.Go(func() {
		defer close(m.ended)
		defer stop()
		for _, other := range earlier {
			<-other.ended
		}
		if m.await(ctx, func() bool { return m.begun > 0 }) == nil { // all that earlier leaders wrote was read
			m.keepInSync(ctx)
		}
	})
}

// resetLocked has the member resynced.  Nothing that it answers until then counts.
func (m *member) resetLocked(why string) {
	if m.conn != nil {
		m.abort(errors.New(why))
	}
}

// lacksLocked returns the first of the methods that the member does not have, if there is one.
func (m *member) lacksLocked(methods []string) (string, bool) {
	for _, method := range methods {
		if !slices.Contains(m.meta.Methods, method) {
			return method, true
		}
	}
	return "", false
}

// keepInSync reconnects until ctx ends.
func (m *member) keepInSync(ctx context.Context) {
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

// leave notes that the member is not in sync, and reports whether it was.
func (m *member) leave(err error) (was, leaving bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	was, m.inSync, m.lastErr = m.inSync, false, err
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

// serve connects to the member, and sends it what there is until it is lost.
func (m *member) serve(ctx context.Context) error {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	l, err := m.fence.dial(ctx, m.uri, m.token, m.term)
	if err != nil {
		return err
	}
	defer l.close()
	m.mu.Lock()
	m.conn, m.abort, m.meta, m.sent = l, abort, l.conn.Metadata(), m.state.through
	m.mu.Unlock()
	s := &memberSession{member: m, session: ctx}
	if err = s.catchUp(); err == nil {
		m.logger(m).Info("conductor: member in step")
		err = s.follow()
	}
	return cmp.Or(context.Cause(ctx), err)
}
