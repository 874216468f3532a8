package fsm

import (
	"iter"
	"time"
)

// Bounds of the sessions.  They are part of the state machine: changing one changes the meaning of
// existing logs.
const (
	sessionIdle = int64(time.Hour)
	// sessionRenew is the granularity of the LRU queue, so that most commands need not touch it.
	sessionRenew      = int64(time.Minute)
	maxSessions       = 100_000
	maxSessionResults = 1024
	maxResults        = 1 << 20 // cached results across all sessions
	// sweepPerCommand is how many idle sessions one command expires.  A command creates at most one
	// session, so the idle ones dwindle, and no single command is slow.
	sweepPerCommand = 4
)

// session caches the results of one client's commands.  It is immutable.
type session struct {
	floor   uint64 // commands with lower numbers are forgotten
	queued  uint64 // key in sessions.queue
	used    int64  // when the session was last queued, at most sessionRenew before its last use
	results results
}

// results are the cached results of a session, by sequence number.  Most clients have one command
// in flight at a time, so the latest result is kept outside of the tree, which then stays empty.
type results struct {
	earlier  tree[uint64, Result]
	last     Result
	sequence uint64 // sequence number of last
	hasLast  bool   // false if there are no results
}

func (r *results) len() int {
	if !r.hasLast {
		return 0
	}
	return r.earlier.len() + 1
}

func (r *results) get(sequence uint64) (Result, bool) {
	if r.hasLast && sequence == r.sequence {
		return r.last, true
	}
	return r.earlier.get(sequence)
}

// add adds the result for a sequence number that has none.
func (r *results) add(sequence uint64, result Result) {
	switch {
	case r.hasLast && sequence < r.sequence:
		r.earlier = r.earlier.put(sequence, result)
		return
	case r.hasLast:
		r.earlier = r.earlier.put(r.sequence, r.last)
	}
	r.sequence, r.last, r.hasLast = sequence, result, true
}

// oldest returns the lowest sequence number.  There must be a result.
func (r *results) oldest() uint64 {
	if r.earlier.len() == 0 {
		return r.sequence
	}
	sequence, _ := r.earlier.first()
	return sequence
}

// dropBelow removes the results with lower numbers than floor.
func (r *results) dropBelow(floor uint64) {
	if r.sequence < floor {
		*r = results{earlier: tree[uint64, Result]{edit: r.earlier.edit}}
	}
	for r.earlier.len() > 0 && r.oldest() < floor {
		r.earlier = r.earlier.remove(r.oldest())
	}
}

func (r *results) all() iter.Seq2[uint64, Result] {
	return func(yield func(uint64, Result) bool) {
		if r.hasLast && (r.earlier.root == nil || r.earlier.root.all(yield)) {
			yield(r.sequence, r.last)
		}
	}
}

// resultsOf returns the results of a tree.
func resultsOf(t tree[uint64, Result]) (r results) {
	r.earlier.edit = editBuild
	for sequence, result := range t.all() {
		r.add(sequence, result)
	}
	return r
}

// sessions is immutable, and so are the trees in it.
type sessions struct {
	byID    tree[string, *session]
	queue   tree[uint64, string] // ids, least recently used first
	tickets uint64               // the latest key assigned in queue
	results int                  // number of cached results across all sessions
}

// lookup returns the session with that id, or a new one if there is none.
func (s *sessions) lookup(id string) session {
	var found session
	if p, ok := s.byID.get(id); ok {
		found = *p
	}
	found.results.earlier.edit = s.byID.edit
	return found
}

// put stores a session that was used at the time now.  It evicts the least recently used sessions
// if there are too many sessions or results.
func (s *sessions) put(id string, p session, now int64) {
	var old *session
	s.byID, old = s.byID.swap(id, &p)
	if old != nil {
		s.results -= old.results.len()
	}
	if old == nil || now-p.used >= sessionRenew {
		s.queue = s.queue.remove(p.queued) // a new session has the key 0, which is never in the queue
		s.tickets++
		p.queued, p.used = s.tickets, now
		s.queue = s.queue.put(p.queued, id)
	}
	s.results += p.results.len()
	for s.byID.len() > maxSessions || (s.results > maxResults && s.byID.len() > 1) {
		s.dropFirst()
	}
}

// sweep expires a few idle sessions.  It returns true if none is left.
func (s *sessions) sweep(now int64) (done bool) {
	for range sweepPerCommand {
		if s.queue.len() == 0 {
			return true
		}
		_, id := s.queue.first()
		if now-s.lookup(id).used < sessionIdle {
			return true
		}
		s.dropFirst()
	}
	return false
}

func (s *sessions) dropFirst() {
	ticket, id := s.queue.first()
	dropped := s.lookup(id)
	s.results -= dropped.results.len()
	s.queue = s.queue.remove(ticket)
	s.byID = s.byID.remove(id)
}

// remember adds a result, and forgets the oldest one if there are too many.
func (p *session) remember(sequence uint64, r Result) {
	p.results.add(sequence, r)
	if p.results.len() > maxSessionResults {
		p.raise(p.results.oldest() + 1)
	}
}

// raise forgets the results below floor.
func (p *session) raise(floor uint64) {
	p.floor = max(p.floor, floor)
	p.results.dropBelow(p.floor)
}
