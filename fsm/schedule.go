package fsm

import (
	"cmp"
	"encoding/binary"
	"iter"
	"slices"
)

// Schedule holds events that are delivered at a due time, and not in the order of their offsets:
// those that were published with a delay, that await a retry, or that were requeued.  The zero value
// is empty.  Two schedules of different views are equal if nothing has changed between them.
type Schedule struct {
	byOffset tree[uint64, Scheduled]
	byDue    tree[string, struct{}] // keyed by dueKey
}

// Scheduled is the state of an event in a [Schedule].
type Scheduled struct {
	Due      int64 // in the cluster's time, nanoseconds since 1970
	Attempts int   // number of failed delivery attempts
	// Letter is where a requeued event can be read after its topic has dropped it.  It is nil for an
	// event that was never requeued.
	Letter *LetterPlace
}

// signBit makes negative times sort before the others in a dueKey.
const signBit = 1 << 63

// dueKey returns a key that sorts events by due time, and then by offset.
func dueKey(due int64, number uint64) string {
	var key [16]byte
	binary.BigEndian.PutUint64(key[:], uint64(due)^signBit)
	binary.BigEndian.PutUint64(key[8:], number)
	return string(key[:])
}

func parseDueKey(key string) (number uint64, due int64) {
	b := []byte(key)
	return binary.BigEndian.Uint64(b[8:]), int64(binary.BigEndian.Uint64(b) ^ signBit)
}

// Len returns the number of events, including those that are due already.
func (s Schedule) Len() int { return s.byOffset.len() }

// Get returns the state of the event at an offset.
func (s Schedule) Get(number uint64) (Scheduled, bool) { return s.byOffset.get(number) }

func (s Schedule) has(number uint64) bool {
	_, ok := s.byOffset.get(number)
	return ok
}

// From yields the events from an offset on, in the order of their offsets.
func (s Schedule) From(number uint64) iter.Seq2[uint64, Scheduled] { return s.byOffset.from(number) }

// ByDue yields the offset and the time of each event, the earliest first.
func (s Schedule) ByDue() iter.Seq2[uint64, int64] {
	return func(yield func(uint64, int64) bool) {
		for key := range s.byDue.all() {
			if !yield(parseDueKey(key)) {
				return
			}
		}
	}
}

// countDue counts the events that are due by now.  The argument most caps the count.
func (s Schedule) countDue(now int64, most int) (n int) {
	for _, due := range s.ByDue() {
		if due > now || n >= most {
			break
		}
		n++
	}
	return n
}

// skip returns the first offset from number on that is not in the schedule.
func (s Schedule) skip(number uint64) uint64 {
	for scheduled := range s.From(number) {
		if scheduled != number {
			break
		}
		number++
	}
	return number
}

// edit sets the mark under which the trees are changed in place.  A stored schedule has none.
func (s *Schedule) edit(mark uint64) { s.byOffset.edit, s.byDue.edit = mark, mark }

// put adds or replaces an event.  mark is the log entry's edit mark, see [tree].
func (s *Schedule) put(mark, number uint64, x Scheduled) {
	s.remove(mark, number)
	s.add(mark, dueKey(x.Due, number), x)
}

// add adds a new event by its dueKey, so that several schedules can share the memory of that key.
func (s *Schedule) add(mark uint64, key string, x Scheduled) {
	number, _ := parseDueKey(key)
	s.edit(mark)
	s.byOffset = s.byOffset.put(number, x)
	s.byDue = s.byDue.put(key, struct{}{})
	s.edit(0)
}

func (s *Schedule) remove(mark, number uint64) {
	x, ok := s.Get(number)
	if !ok {
		return
	}
	s.edit(mark)
	s.byOffset = s.byOffset.remove(number)
	s.byDue = s.byDue.remove(dueKey(x.Due, number))
	s.edit(0)
}

// removeIn removes the events in a range.  With spareRequeued, it leaves those that have a letter.
func (s *Schedule) removeIn(mark uint64, r Range, spareRequeued bool) {
	var numbers []uint64
	for number, x := range s.From(r.First) {
		if number > r.Last {
			break
		}
		if x.Letter == nil || !spareRequeued {
			numbers = append(numbers, number)
		}
	}
	// Retention or a purge may drop so many events that removing them one by one would stall the log
	// for seconds.
	if isCopyFaster := len(numbers) > 1+s.Len()/16; isCopyFaster {
		*s = s.filtered(func(number uint64, _ int64) bool {
			_, isRemoved := slices.BinarySearch(numbers, number)
			return !isRemoved
		})
		return
	}
	for _, number := range numbers {
		s.remove(mark, number)
	}
}

// removeDue removes events that are due by now.  The argument most caps their number.
func (s *Schedule) removeDue(mark uint64, now int64, most int) {
	for range s.countDue(now, most) {
		key, _ := s.byDue.first()
		number, _ := parseDueKey(key)
		s.remove(mark, number)
	}
}

// filtered returns a copy with the events that keep accepts.  It shares no node with s, because a log
// entry may change both in place.
func (s Schedule) filtered(keep func(number uint64, due int64) bool) Schedule {
	var byOffset treeBuilder[uint64, Scheduled]
	for number, x := range s.From(0) {
		if keep(number, x.Due) {
			byOffset.add(number, x, maxKeys)
		}
	}
	var byDue treeBuilder[string, struct{}]
	for key := range s.byDue.all() {
		if keep(parseDueKey(key)) {
			byDue.add(key, struct{}{}, maxKeys)
		}
	}
	return Schedule{byOffset.tree(), byDue.tree()}
}

// shifted returns a copy in which all times are later by a number of nanoseconds.
func (s Schedule) shifted(by int64) Schedule {
	var byOffset treeBuilder[uint64, Scheduled]
	for number, x := range s.From(0) {
		x.Due += by
		byOffset.add(number, x, maxKeys)
	}
	return scheduleOf(byOffset.tree())
}

// scheduleOf returns the schedule of the given events, and builds its index by due time.
func scheduleOf(byOffset tree[uint64, Scheduled]) Schedule {
	order := make([]pair[int64, uint64], 0, byOffset.len())
	for number, x := range byOffset.all() {
		order = append(order, pair[int64, uint64]{x.Due, number})
	}
	slices.SortFunc(order, func(a, b pair[int64, uint64]) int {
		return cmp.Or(cmp.Compare(a.key, b.key), cmp.Compare(a.value, b.value))
	})
	var byDue treeBuilder[string, struct{}]
	for i, p := range order {
		byDue.add(dueKey(p.key, p.value), struct{}{}, uint64(len(order)-i))
	}
	return Schedule{byOffset, byDue.tree()}
}
