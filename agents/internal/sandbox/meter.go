package sandbox

import (
	"sync"
	"time"
)

// meter measures the compute time of a module, and runs callbacks at given marks.  Its timer runs
// on the wall clock while the module does.  On a busy machine that overestimates, so when the timer
// fires the meter reads the thread's CPU clock, if there is one.
type meter struct {
	computed func() time.Duration // the thread's CPU clock; nil if there is none

	mu    sync.Mutex // guards what follows
	marks []mark     // marks not reached yet
	used  time.Duration
	since time.Time // when the module last resumed; zero while it waits
	timer *time.Timer
}

// mark is a callback that is due after some compute time.
type mark struct {
	after time.Duration
	do    func()
}

// startMeter starts measuring the calling goroutine's thread, to which the module must be locked.
// The marks must be sorted by time.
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
	if m.since.IsZero() { // the module is waiting; resume restarts the timer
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

// pause stops the meter when the module begins to wait, or ends.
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
