package callmeta

import "sync"

// SequenceWindow is how many consecutive numbers the unfinished requests of one session may span.  A server
// must remember at least that many results per session.
const SequenceWindow = 512

// Sequencer numbers the requests of one client, so that a server can deduplicate its retries (Raft
// thesis, 6.3).  SessionID is the type of a session's identifier.  The zero value is ready, and safe for
// concurrent use.
//
// A request is identified by a session and a sequence number.  It also carries the session's floor:
// no request with a lower number will be sent again, so the server may drop those results.
type Sequencer[SessionID any] struct {
	mu      sync.Mutex // guards current and the fields of all sessions
	current *session[SessionID]
}

type session[SessionID any] struct {
	id       SessionID
	last     uint64               // latest number given out
	floor    uint64               // lowest number that is unfinished, or last+1
	inflight [SequenceWindow]bool // unfinished requests, indexed by number modulo SequenceWindow
}

// Next numbers a request.  Numbers begin with 1.  The caller calls end when it will not send the
// request again; calling it twice is harmless.
//
// Next starts a new session at its first call, and whenever one slow request has held the floor for
// a whole window.  So it never waits for that request.  newID supplies the session's identifier.
func (s *Sequencer[SessionID]) Next(newID func() SessionID) (id SessionID, sequence, floor uint64, end func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current == nil || s.current.last+1-s.current.floor >= SequenceWindow {
		s.current = &session[SessionID]{id: newID(), floor: 1}
	}
	c := s.current
	c.last++
	n := c.last
	c.inflight[n%SequenceWindow] = true
	return c.id, n, c.floor, func() { s.end(c, n) }
}

func (s *Sequencer[SessionID]) end(c *session[SessionID], n uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n >= c.floor { // if end is called twice, the slot may belong to a later request
		c.inflight[n%SequenceWindow] = false
	}
	for c.floor <= c.last && !c.inflight[c.floor%SequenceWindow] {
		c.floor++
	}
}
