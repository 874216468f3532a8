package storage

import (
	"slices"
	"sync"
)

// markBytes is how many bytes lie between two marks of a [Meter].
const markBytes = 256 << 10

// Meter measures the bytes of entries between two indexes of the log, to within markBytes and one
// entry.
type Meter struct {
	Grown chan struct{} // capacity 1; signaled at each new mark; may be nil

	mu    sync.Mutex // guards what follows
	marks []mark
	last  mark
}

// mark says how many bytes were written up to and including an entry.
type mark struct {
	index uint64
	total int64
}

// Add counts an entry.
func (m *Meter) Add(index uint64, bytes int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for n := len(m.marks); n > 0 && m.marks[n-1].index >= index; n-- {
		m.marks = m.marks[:n-1] // drop the marks of overwritten entries
	}
	m.last = mark{index, m.last.total + int64(bytes)}
	if n := len(m.marks); n == 0 || m.last.total-m.marks[n-1].total >= markBytes {
		m.marks = append(m.marks, m.last)
		select {
		case m.Grown <- struct{}{}:
		default:
		}
	}
}

// Since returns how many bytes of entries there are after an entry.
func (m *Meter) Since(index uint64) int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, mark := range m.marks {
		if mark.index >= index {
			return m.last.total - mark.total
		}
	}
	return 0
}

// Forget drops the marks of deleted entries.
func (m *Meter) Forget(low, high uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.marks = slices.DeleteFunc(m.marks, func(mark mark) bool { return mark.index >= low && mark.index <= high })
}

// Trailing returns how many of the last entries add up to about the given bytes.  The argument most
// caps the result.
func (m *Meter) Trailing(bytes int64, most uint64) uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, mark := range slices.Backward(m.marks) {
		if m.last.total-mark.total >= bytes {
			return min(m.last.index-mark.index, most)
		}
	}
	return most
}
