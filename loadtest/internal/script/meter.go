package script

import (
	"sync"
	"time"
)

// A Python process runs one thread at a time, so it is saturated long before its machine is.  Its
// tasks then wait for each other, which would pass for latency of the service.  These constants decide
// when that is so.
const (
	window = time.Second
	// busyCPU is the share of one core from which a process is saturated.
	busyCPU = 0.85
	// A process that has to share its core never reaches that share.  It shows in how long tasks wait
	// outside of their function: for the pipes, a thread and the interpreter's lock.  A window is saturated
	// if most tasks wait for minDelay, and for delayShare of their time.
	minDelay   = 2 * time.Millisecond
	delayShare = 0.1
	// Working off the backlog of a short outage saturates any process for a moment.  So a run is saturated
	// only by this many successive windows, or by this share of all.
	saturatedStretch = 3
	saturatedShare   = 0.25
)

// Usage describes how busy the processes of a script were.
type Usage struct {
	Saturated bool          // one of them was
	CPU       time.Duration // of all
	PeakShare float64       // of one core, in the busiest window of any
}

// meter evaluates one process by the replies to its tasks.  The zero value ignores them until start is
// called.  It is safe for concurrent use.
type meter struct {
	mu        sync.Mutex // protects what follows
	isStarted bool

	from           time.Time // of the window; zero until the first reply
	cpuBefore      float64   // of the process, at that time
	tasks, delayed int       // in the window

	windows, saturatedWindows int
	stretch, longestStretch   int // of saturated windows
	cpu, peakShare            float64
}

func (m *meter) start() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.isStarted = true
}

// add notes a task whose reply has come now, after took.
func (m *meter) add(now time.Time, took time.Duration, r reply) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.isStarted {
		return
	}
	if m.from.IsZero() {
		m.from, m.cpuBefore = now, r.CPU
		return
	}
	m.tasks++
	delay := took.Seconds() - r.Seconds
	if delay >= minDelay.Seconds() && delay >= delayShare*took.Seconds() {
		m.delayed++
	}
	if now.Sub(m.from) >= window {
		m.endWindowLocked(now, r.CPU)
	}
}

func (m *meter) endWindowLocked(now time.Time, cpu float64) {
	used := cpu - m.cpuBefore
	share := used / now.Sub(m.from).Seconds()
	m.cpu += used
	m.peakShare = max(m.peakShare, share)

	m.windows++
	if share >= busyCPU || 2*m.delayed > m.tasks {
		m.saturatedWindows++
		m.stretch++
		m.longestStretch = max(m.longestStretch, m.stretch)
	} else {
		m.stretch = 0
	}
	m.from, m.cpuBefore = now, cpu
	m.tasks, m.delayed = 0, 0
}

func (m *meter) usage() Usage {
	m.mu.Lock()
	defer m.mu.Unlock()
	isOften := float64(m.saturatedWindows) > saturatedShare*float64(m.windows)
	return Usage{
		Saturated: isOften || m.longestStretch >= saturatedStretch,
		CPU:       time.Duration(m.cpu * float64(time.Second)),
		PeakShare: m.peakShare,
	}
}
