package fsm

// offsetSet is a set of offsets that takes little memory if they are added in runs.  The zero value
// is empty.
type offsetSet struct {
	runs tree[uint64, uint64] // maps the last offset of each run to its first
}

// runOf returns the run that has an offset.
func (s offsetSet) runOf(number uint64) (r Range, found bool) {
	for last, first := range s.runs.from(number) {
		return Range{first, last}, first <= number
	}
	return Range{}, false
}

func (s offsetSet) has(number uint64) bool {
	_, found := s.runOf(number)
	return found
}

// countFrom counts the offsets from number on.
func (s offsetSet) countFrom(number uint64) (n uint64) {
	for last, first := range s.runs.from(number) {
		n += last + 1 - max(first, number)
	}
	return n
}

// add adds an offset that the set does not have.
func (s *offsetSet) add(number uint64) {
	first, continues := s.runs.get(number - 1)
	if !continues {
		first = number
	}
	s.runs = s.runs.remove(number-1).put(number, first)
}

func (s *offsetSet) remove(number uint64) {
	r, found := s.runOf(number)
	if !found {
		return
	}
	s.runs = s.runs.remove(r.Last)
	if r.First < number {
		s.runs = s.runs.put(number-1, r.First)
	}
	if number < r.Last {
		s.runs = s.runs.put(r.Last, number+1)
	}
}

// removeBefore removes the runs that end before an offset.
func (s *offsetSet) removeBefore(number uint64) {
	for s.runs.len() > 0 {
		last, _ := s.runs.first()
		if last >= number {
			return
		}
		s.runs = s.runs.remove(last)
	}
}
