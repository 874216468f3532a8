// Package sessions names commands that come without a session.
package sessions

import (
	"crypto/rand"
	"sync"
)

// window bounds how far the numbers of a session's open commands are apart.  The state
// machine remembers the results of twice as many.
const window = 512

// Sessions names commands, so that one that is tried again runs once.
type Sessions struct {
	Node string // id of the node that names them; not to be changed after the first use

	mu      sync.Mutex // guards current and what it points to
	current *session
}

type session struct {
	id   string
	next uint64
	open map[uint64]bool
	low  uint64 // all commands with lower numbers are answered
}

// Begin returns a name for a command.  Call end when the command's caller has the answer, or has
// given up.
func (s *Sessions) Begin() (id string, sequence, floor uint64, end func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.current
	if c == nil || c.next-c.low >= window {
		// The oldest command of the session is still open: a new session need not wait for it.
		c = &session{id: s.Node + "/" + rand.Text()[:13], next: 1, low: 1, open: map[uint64]bool{}}
		s.current = c
	}
	n := c.next
	c.next++
	c.open[n] = true
	return c.id, n, c.low, func() { s.end(c, n) }
}

func (s *Sessions) end(c *session, n uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(c.open, n)
	for c.low < c.next && !c.open[c.low] {
		c.low++
	}
}
