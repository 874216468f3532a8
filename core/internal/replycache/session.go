package replycache

import (
	"errors"
	"math"
	"sync/atomic"
	"time"
	"unsafe"
)

// These errors say why a call must not run.
var (
	// ErrFenced says that another process has answered for this one, which may have been stopped:
	// the client needs a new session.
	ErrFenced = errors.New("the server was taken for dead meanwhile")
	// ErrGivenUp says that the call is a duplicate, or was already reported as never running.
	ErrGivenUp = errors.New("the client has given up the call, or has made it before")
	// ErrFull says that there is no room for the answer.
	ErrFull = errors.New("the server's reply cache is full")
	// errOutgrown says that the session has too many slots for a full cache.  The client needs a new
	// session, which begins with few.
	errOutgrown = errors.New("the server's reply cache is full, and has no room for this connection's calls")
)

// Session has the calls of one connection. Begin may be called by many goroutines at once, as long
// as each slot has one call at a time.
type Session struct {
	Token
	store  *Store
	table  *table
	entry  *entry
	keep   time.Duration
	until  time.Time                         // end of the retention; zero while the connection is open
	blocks [maxBlocks]atomic.Pointer[record] // first record of each block; nil until it is allocated

	recordPages uint32 // total size of the blocks of records
	// users counts the calls that use the records without the store's lock.  They keep the session
	// from being evicted.  It is negative after an eviction.
	users atomic.Int64
}

// evicted is the value of Session.users from which no number of calls gets back to zero.
const evicted = math.MinInt64 / 2

// Name returns the text of a call's [ID], or "" for 0.
func (s *Session) Name(call uint64) string {
	if call == 0 {
		return ""
	}
	return ID{s.Token, call}.String()
}

// Begin marks a call as running. The call must not run if there is an error.
func (s *Session) Begin(call uint64) (Call, error) {
	if s.users.Add(1) < 0 {
		return Call{}, errOutgrown
	}
	c, err := s.markRunning(call)
	if err != nil {
		s.users.Add(-1)
	}
	return c, err
}

func (s *Session) markRunning(call uint64) (Call, error) {
	slot, number := splitCall(call)
	if slot >= MaxSlots || number == 0 {
		return Call{}, ErrFull
	}
	block, i := blockOf(slot)
	first := s.blocks[block].Load()
	if first == nil {
		first = s.grow(block)
	}
	switch {
	case first == nil && block == 0:
		return Call{}, ErrFull
	case first == nil:
		return Call{}, errOutgrown
	}
	r := recordAt(first, i)
	if !r.claim(number) {
		return Call{}, ErrGivenUp
	}
	// The call is marked as running before the fence is checked.  In the other order, another
	// process could report the call as never running, and it would run all the same.
	if s.table.header().fence.Load() != 0 {
		r.word.Store(word(number, stateRefused))
		return Call{}, ErrFenced
	}
	return Call{s, r, number}, nil
}

// claim marks the call with that number as running, unless the slot is busy or has got that far.
func (r *record) claim(number uint64) bool {
	for { // an eviction of the previous reply may change the word meanwhile
		before := r.word.Load()
		if before>>stateBits >= number || stateOf(before) == stateRunning {
			return false
		}
		if r.word.CompareAndSwap(before, word(number, stateRunning)) {
			return true
		}
	}
}

// Call is a call that runs.
type Call struct {
	s      *Session
	r      *record
	number uint64
}

// Answer stores the call's reply, which is the concatenation of the three parts.
func (c Call) Answer(a, b, d []byte) {
	n, state, to := len(a)+len(b)+len(d), uint64(stateSmall), c.r.small[:]
	if n > len(to) {
		to, state = c.s.room(c.r, n), stateLarge
		if to == nil {
			state = stateLost
		}
	}
	if to != nil {
		c.r.size = uint32(n)
		copy(to[copy(to, a):], b)
		copy(to[len(a)+len(b):], d)
	}
	// The state is stored last, or a reader could copy a half-written reply.
	c.r.word.Store(word(c.number, state))
	c.s.users.Add(-1) // this use of the session also keeps the table mapped until here
}

// grow makes a block of records; nil if there is no room.
func (s *Session) grow(block int) *record {
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	return s.growLocked(block)
}

func (s *Session) growLocked(block int) *record {
	if first := s.blocks[block].Load(); first != nil {
		return first
	}
	// The session must not be evicted to make room for itself.
	s.users.Add(1)
	defer s.users.Add(-1)
	t, n := s.table, pagesOf(block)
	page, b := t.takeEvictingLocked(n, func() bool { return t.evictOldestLocked() || t.evictIdleSessionLocked() })
	if page == 0 {
		return nil
	}
	s.recordPages += n
	clear(b)
	first := (*record)(unsafe.Pointer(&b[0]))
	s.entry.blocks[block].Store(page)
	s.blocks[block].Store(first)
	return first
}

// maxKept is the size, in pages, up to which a record reuses its block for a much smaller reply.
const maxKept = 16

// room returns memory for an answer of n bytes; nil if there is none.
func (s *Session) room(r *record, n int) []byte {
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	t := s.table
	need := uint32((n + pageBytes - 1) / pageBytes)
	isReusable := need <= r.pages && r.pages <= max(maxKept, 2*need)
	if !isReusable {
		t.dropLocked(r)
		need = 1 << orderOf(need)
		page, _ := t.takeEvictingLocked(need, t.evictOldestLocked)
		if page == 0 {
			return nil
		}
		r.page, r.pages = page, need
	}
	t.evictable.touch(r)
	return t.block(r.page, r.pages)
}

// Confirm records that the client will query no more replies, so End can evict them at once.
func (s *Session) Confirm() {
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	s.keep = 0
}

// End is called when the connection has ended, and none of its calls runs any more.
func (s *Session) End() {
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	s.until = time.Now().Add(s.keep)
	isEvicted := s.users.Load() < 0
	if isEvicted || s.store.closed {
		return
	}
	if s.keep == 0 {
		s.table.forgetLocked(s)
	} else {
		s.table.evictable.touch(s)
	}
}

// askLocked returns the state of a call.  If the call has not begun, askLocked ensures that it never
// will.
func (s *Session) askLocked(call uint64) Answer {
	slot, number := splitCall(call)
	if slot >= MaxSlots || number == 0 {
		return Answer{State: NeverRuns}
	}
	block, i := blockOf(slot)
	first := s.blocks[block].Load()
	if first == nil {
		if !s.until.IsZero() {
			return Answer{State: NeverRuns}
		}
		first = s.growLocked(block)
		if first == nil {
			return Answer{State: Running} // there may be room when the client asks again
		}
	}
	r := recordAt(first, i)
	for {
		before := r.word.Load()
		switch {
		case before>>stateBits >= number:
			return s.table.read(r, number)
		case stateOf(before) == stateRunning:
			return Answer{State: Running} // an earlier call still runs in this slot
		case r.word.CompareAndSwap(before, word(number, stateRefused)):
			return Answer{State: NeverRuns}
		}
	}
}
