package replica

import (
	"container/list"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

// Bounds of the reply cache.  They determine the replicated state: changing one makes replicas of
// the old and the new version diverge.
//
// Stored data: it also makes a stored log replay to another state.
const (
	sessionIdle    = int64(time.Hour)
	maxSessions    = 100_000
	maxResultBytes = 64 << 20
)

// outcome is the result or the exception of a call.
type outcome struct {
	raised  bool   // the payload is an exception
	payload []byte // encoded with the serializer of the call; never changed
}

// results is the reply cache, by which a retried call gets its first result and does not run again.
// Each client numbers its calls within a session ([failover.Numbers]), and sends a floor below
// which it will not retry.  Results below the floor are evicted.
//
// A session expires after an hour without calls.  Beyond 64 MiB, single results are evicted,
// starting with the least recently used session; a retry of such a call is refused.
//
// Eviction is part of the replicated state and uses only the log's time.  That is why this is not
// the table of package once, which evicts whole sessions by the local clock.
type results struct {
	sessions map[[16]byte]*list.Element // keyed by session ID; each element holds a *session
	order    *list.List                 // the sessions, least recently used first
	oldest   *list.Element              // the first session in order that has results; nil if none has
	bytes    int                        // total size of the results
}

type session struct {
	id     [16]byte
	used   int64
	floor  uint64   // calls with lower numbers are refused
	cached []cached // sorted by sequence number
}

type cached struct {
	sequence uint64
	outcome  outcome
}

func newResults() *results {
	return &results{sessions: make(map[[16]byte]*list.Element), order: list.New()}
}

// lookup returns the outcome of a call, or false if the call has not run.  A nil outcome with true
// means that the call is below the floor: it ran and was evicted, or its caller gave it up.
func (r *results) lookup(id [16]byte, sequence uint64) (*outcome, bool) {
	e := r.sessions[id]
	if e == nil {
		return nil, false
	}
	s := e.Value.(*session)
	if sequence < s.floor {
		return nil, true
	}
	i, found := s.find(sequence)
	if !found {
		return nil, false
	}
	return &s.cached[i].outcome, true
}

func (s *session) find(sequence uint64) (int, bool) {
	if n := len(s.cached); n > 0 && s.cached[n-1].sequence < sequence { // the common case
		return n, false
	}
	return slices.BinarySearchFunc(s.cached, sequence, func(k cached, n uint64) int {
		switch {
		case k.sequence < n:
			return -1
		case k.sequence > n:
			return 1
		}
		return 0
	})
}

// remember caches the outcome of a call that lookup did not know.  now is the log's time.
func (r *results) remember(c *call, o outcome, now int64) {
	e := r.sessions[c.session]
	if e == nil {
		e = r.order.PushBack(&session{id: c.session})
		r.sessions[c.session] = e
	} else {
		if r.oldest == e {
			r.oldest = e.Next()
		}
		r.order.MoveToBack(e)
	}
	s := e.Value.(*session)
	s.used = now
	r.raise(s, c.floor)
	i, _ := s.find(c.sequence)
	s.cached = slices.Insert(s.cached, i, cached{c.sequence, o})
	r.bytes += len(o.payload)
	if r.oldest == nil {
		r.oldest = e
	}
	for r.bytes > maxResultBytes && (r.oldest != e || len(s.cached) > 1) {
		full := r.oldest.Value.(*session)
		r.raise(full, full.cached[0].sequence+1)
		if len(full.cached) == 0 {
			r.oldest = r.oldest.Next()
		}
	}
	for first := r.order.Front(); first != e; first = r.order.Front() {
		if old := first.Value.(*session); len(r.sessions) <= maxSessions && now-old.used < sessionIdle {
			break
		}
		r.end(first)
	}
}

// raise drops the results below a floor.
func (r *results) raise(s *session, floor uint64) {
	if floor <= s.floor {
		return
	}
	s.floor = floor
	i, _ := s.find(floor)
	for _, k := range s.cached[:i] {
		r.bytes -= len(k.outcome.payload)
	}
	clear(s.cached[:i])
	s.cached = s.cached[i:]
}

// end removes a session, which must not be the most recent one.
func (r *results) end(e *list.Element) {
	s := e.Value.(*session)
	for _, k := range s.cached {
		r.bytes -= len(k.outcome.payload)
	}
	if r.oldest == e {
		r.oldest = e.Next()
	}
	delete(r.sessions, s.id)
	r.order.Remove(e)
}

func (r *results) append(b []byte) []byte {
	b = varint.AppendUint(b, uint64(r.order.Len()))
	for e := r.order.Front(); e != nil; e = e.Next() {
		s := e.Value.(*session)
		b = append(b, s.id[:]...)
		b = varint.AppendUint(b, uint64(s.used), s.floor, uint64(len(s.cached)))
		for _, k := range s.cached {
			b = varint.AppendUint(b, k.sequence)
			b = varint.AppendBool(b, k.outcome.raised)
			b = varint.AppendBytes(b, k.outcome.payload)
		}
	}
	return b
}

func readResults(r *varint.Reader) *results {
	all := newResults()
	for range r.Count() {
		s := &session{}
		copy(s.id[:], r.Take(len(s.id)))
		s.used, s.floor = int64(r.Uint()), r.Uint()
		for range r.Count() {
			k := cached{r.Uint(), outcome{r.Bool(), slices.Clone(r.Bytes())}}
			s.cached = append(s.cached, k)
			all.bytes += len(k.outcome.payload)
		}
		e := all.order.PushBack(s)
		all.sessions[s.id] = e
		if all.oldest == nil && len(s.cached) > 0 {
			all.oldest = e
		}
	}
	return all
}
