package conductor

import (
	"sync"
	"time"
)

// stallMemory is how long a stall outlasts its last caller.  Callers time out and return, so there
// are moments in which nobody waits.
const stallMemory = 30 * time.Second

// stallClock measures for how long an object has had calls and answered none.
type stallClock struct {
	mu      sync.Mutex // guards what follows
	waiting int
	since   time.Time // when the wait for the next answer began; zero if no call is unanswered
	left    time.Time // when a call last ended
}

func (s *stallClock) begin() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.isRunningLocked() {
		s.since = time.Now()
	}
	s.waiting++
}

func (s *stallClock) end(answered bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting--
	s.left = time.Now()
	switch {
	case answered && s.waiting > 0:
		s.since = s.left
	case answered:
		s.since = time.Time{}
	}
}

func (s *stallClock) isRunningLocked() bool {
	return !s.since.IsZero() && (s.waiting > 0 || time.Since(s.left) < stallMemory)
}

// stalledSince returns [Status].StalledSince.
func (s *stallClock) stalledSince() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	latest := s.left
	if s.waiting > 0 {
		latest = time.Now()
	}
	if !s.isRunningLocked() || latest.Sub(s.since) <= BlockedAfter {
		return time.Time{}
	}
	return s.since
}
