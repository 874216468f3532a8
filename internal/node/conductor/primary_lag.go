package conductor

import "time"

// A standby of an object with tables must apply all deltas that it lacks before it can take over.  It is
// lagging once it has lacked a change for maxLag, and until a resync leaves it less than caughtUpLag
// behind.  Under steady load its lag swings between the duration of one resync and that of two, so
// closer limits would make its status flap.
//
// The limits do not apply to a plain state.  The engine refreshes such standbys rarely, and a takeover
// costs one resync however old their state is.
const (
	maxLag      = 10 * time.Second
	caughtUpLag = 3 * time.Second
)

// backlog counts committed calls that a state lacks.
type backlog struct {
	calls  int
	oldest time.Time // when the first of them was committed
}

func (b *backlog) add(calls int) {
	if b.calls == 0 {
		b.oldest = time.Now()
	}
	b.calls += calls
}

func (b *backlog) isOlderThan(age time.Duration) bool {
	return b.calls > 0 && time.Since(b.oldest) > age
}

// standbyLag is how far a standby is behind the committed state.  It counts from the time at which the
// engine learned of the member.
type standbyLag struct {
	now         backlog   // the calls that the member lacks
	afterResync backlog   // the calls that it will lack when the running resync ends
	since       time.Time // when it began to lag, if it still did after its last resync; otherwise zero
}

// addLagLocked records that the primary's calls have changed the committed state.
func (p *primary) addLagLocked(calls int) {
	for _, m := range p.members {
		if m != p.current {
			m.lag.now.add(calls)
			m.lag.afterResync.add(calls)
		}
	}
}

// laggingLocked reports whether the member is lagging, and since when.
func (m *primaryMember) laggingLocked() (since time.Time, ok bool) {
	switch {
	case !m.inSync || m.engine.history.chain() == nil:
		return time.Time{}, false
	case !m.lag.since.IsZero():
		return m.lag.since, true
	case m.lag.now.isOlderThan(maxLag):
		return m.lag.now.oldest.Add(maxLag), true
	}
	return time.Time{}, false
}

// isLagging reports whether the member with this connection is lagging.
func (p *primary) isLagging(link *memberLink) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.anyLocked(func(m *primaryMember) bool {
		_, lags := m.laggingLocked()
		return m.link == link && lags
	})
}

// reduceLagLocked records that a resync has succeeded.
func (m *primaryMember) reduceLagLocked() {
	since, wasLagging := m.laggingLocked()
	m.lag = standbyLag{now: m.lag.afterResync}
	if !wasLagging {
		return
	}
	if m.lag.now.isOlderThan(caughtUpLag) {
		m.lag.since = since
	} else {
		m.since = time.Now()
	}
}
