package replycache

import "container/list"

// evictionQueue orders what a full table may evict, oldest first.  An item is a *record that has a
// block for large replies, or a *Session that has ended.
type evictionQueue struct {
	order  list.List
	places map[any]*list.Element
}

// touch makes an item the newest.
func (q *evictionQueue) touch(item any) {
	if place := q.places[item]; place != nil {
		q.order.MoveToBack(place)
		return
	}
	if q.places == nil {
		q.places = make(map[any]*list.Element)
	}
	q.places[item] = q.order.PushBack(item)
}

func (q *evictionQueue) remove(item any) {
	if place := q.places[item]; place != nil {
		q.order.Remove(place)
		delete(q.places, item)
	}
}

// takeEvictingLocked is takeLocked, but calls evict until the block fits.  It gives up once half of
// the table is free.  Otherwise each block that can never fit would empty the table.
func (t *table) takeEvictingLocked(n uint32, evict func() bool) (page uint32, b []byte) {
	for {
		page, b = t.takeLocked(n)
		if page != 0 || t.pages.isHalfFree() || !evict() {
			return page, b
		}
	}
}

// evictOldestLocked evicts a large reply or an ended session, and reports whether there was one.
func (t *table) evictOldestLocked() bool {
	for place := t.evictable.order.Front(); place != nil; place = place.Next() {
		switch item := place.Value.(type) {
		case *Session:
			t.forgetLocked(item)
			return true
		case *record:
			if t.evictReplyLocked(item) {
				return true
			}
		}
	}
	return false
}

// evictReplyLocked frees a record's block, unless a running call may be writing to it.  The record
// keeps the number of its call, which therefore cannot run again.
func (t *table) evictReplyLocked(r *record) bool {
	w := r.word.Load()
	switch stateOf(w) {
	case stateRunning:
		return false
	case stateLarge:
		// The state changes before the block is freed.  Otherwise another process could read reused
		// memory as this call's reply.
		if !r.word.CompareAndSwap(w, word(w>>stateBits, stateEvicted)) {
			return false // the slot's next call has begun
		}
	}
	t.dropLocked(r)
	return true
}

// evictEndedSessionLocked frees the entry of the session that ended first, and reports whether
// there was one.
func (t *table) evictEndedSessionLocked() bool {
	for place := t.evictable.order.Front(); place != nil; place = place.Next() {
		if s, ok := place.Value.(*Session); ok {
			t.forgetLocked(s)
			return true
		}
	}
	return false
}

// evictIdleSessionLocked evicts the largest session in which no call runs, and reports whether there
// was one.  A session of one page stays, since its client would come back for just as much.
func (t *table) evictIdleSessionLocked() bool {
	var largest *Session
	most := uint32(1)
	for _, s := range t.sessions {
		if s.recordPages > most && s.users.Load() == 0 {
			largest, most = s, s.recordPages
		}
	}
	if largest == nil || !largest.users.CompareAndSwap(0, evicted) {
		return false
	}
	t.forgetLocked(largest)
	return true
}
