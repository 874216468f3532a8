package sandbox

import (
	"sync"
	"time"
)

// meter does something when a module has computed for some time, and ends it in the end.  Its timer
// runs while the module does.  On a busy machine that is longer than the module has computed, so
// the meter looks at the clock of the thread then, where there is one.
type meter struct {
	computed func() time.Duration // nil without such a clock

	mu    sync.Mutex // guards what follows
	marks []mark     // that are still to come
	used  time.Duration
	since time.Time // when the module went on; zero while it waits
	timer *time.Timer
}

// mark is what is done after a time.
type mark struct {
	after time.Duration
	do    func()
}

// startMeter begins to measure the thread of this goroutine, to which the module must be locked.
// The marks are in the order of their times.
func startMeter(marks ...mark) *meter {
	m := &meter{computed: threadTime(), marks: marks, since: time.Now()}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.timer = time.AfterFunc(marks[0].after, m.tick)
	return m
}

// tick is called when the timer fires.
func (m *meter) tick() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.since.IsZero() { // the module has begun to wait, and resume sets the timer
		return
	}
	used := m.used + time.Since(m.since)
	if m.computed != nil {
		used = m.computed()
	}
	for len(m.marks) > 0 && used >= m.marks[0].after {
		m.marks[0].do()
		m.marks = m.marks[1:]
	}
	if len(m.marks) > 0 {
		m.timer.Reset(m.marks[0].after - used)
	}
}

// pause is called when the module begins to wait for somebody else, or ends.
func (m *meter) pause() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.timer.Stop()
	m.used += time.Since(m.since)
	m.since = time.Time{}
}

func (m *meter) resume() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.since = time.Now()
	if len(m.marks) > 0 {
		m.timer.Reset(max(m.marks[0].after-m.used, 0))
	}
}
