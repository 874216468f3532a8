package webauth

import (
	"crypto/rand"
	"sync"
	"time"
)

const (
	sessionTTL  = 12 * time.Hour
	ticketTTL   = 2 * time.Minute
	maxSessions = 1000 // at this limit, the oldest session is evicted
)

// sessions stores sessions and tickets.  It is safe for concurrent use.
type sessions struct {
	mu      sync.Mutex // guards what follows
	byID    map[string]session
	tickets map[string]session
}

type session struct {
	caller caller
	ends   time.Time
}

func newSessions() *sessions {
	return &sessions{byID: make(map[string]session), tickets: make(map[string]session)}
}

// begin returns the id of a new session.
func (s *sessions) begin(c caller) string { return s.add(s.byID, c, sessionTTL) }

// issue returns a ticket, which is good for one session.
func (s *sessions) issue(c caller) string { return s.add(s.tickets, c, ticketTTL) }

func (s *sessions) add(to map[string]session, c caller, lasts time.Duration) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	now, oldest := time.Now(), ""
	for id, x := range to {
		if now.After(x.ends) {
			delete(to, id)
		} else if oldest == "" || x.ends.Before(to[oldest].ends) {
			oldest = id
		}
	}
	if len(to) >= maxSessions {
		delete(to, oldest)
	}
	id := rand.Text()
	to[id] = session{c, now.Add(lasts)}
	return id
}

// isValid reports whether the session is neither expired nor revoked.  It may read the secret file,
// so call it without the lock.
func (x session) isValid() bool { return time.Now().Before(x.ends) && !x.caller.identity.Revoked() }

func (s *sessions) find(id string) (caller, bool) {
	s.mu.Lock()
	x, ok := s.byID[id]
	s.mu.Unlock()
	if ok && !x.isValid() {
		s.end(id) // the session stays ended even if the secret is restored
		return caller{}, false
	}
	return x.caller, ok
}

func (s *sessions) end(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byID, id)
}

func (s *sessions) useTicket(ticket string) (caller, bool) {
	s.mu.Lock()
	x, ok := s.tickets[ticket]
	delete(s.tickets, ticket)
	s.mu.Unlock()
	return x.caller, ok && x.isValid()
}
