package script

import (
	"slices"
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
	Saturated bool          // whether any process was saturated
	CPU       time.Duration // the total of all processes
	PeakShare float64       // the highest share of one core that a process used in a window

	saturatedAt []time.Time // the middle of each saturated window
}

// WasSaturated reports whether a process was saturated in a window that lies mostly between two times.
func (u Usage) WasSaturated(from, to time.Time) bool {
	if to.Sub(from) < window { // a shorter time may not contain the middle of any window
		from, to = from.Add(-window/2), to.Add(window/2)
	}
	return slices.ContainsFunc(u.saturatedAt, func(at time.Time) bool { return !at.Before(from) && !at.After(to) })
}

// meter evaluates one process by the replies to its tasks.  The zero value ignores them until start is
// called.  It is safe for concurrent use.
type meter struct {
	mu        sync.Mutex // protects what follows
	isStarted bool

	from           time.Time // the start of the window; zero until the first reply
	cpuBefore      float64   // the process's CPU seconds at the start of the window
	tasks, delayed int       // counts for the current window

	windows                 int
	saturatedAt             []time.Time // the middle of each saturated window
	stretch, longestStretch int         // numbers of consecutive saturated windows
	cpu, peakShare          float64
}

func (m *meter) start() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.isStarted = true
}

// add records a task whose reply arrived at now, with a latency of took.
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
		m.saturatedAt = append(m.saturatedAt, now.Add(-now.Sub(m.from)/2))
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
	isOften := float64(len(m.saturatedAt)) > saturatedShare*float64(m.windows)
	return Usage{
		Saturated: isOften || m.longestStretch >= saturatedStretch,
		CPU:       time.Duration(m.cpu * float64(time.Second)),
		PeakShare: m.peakShare,

		saturatedAt: slices.Clone(m.saturatedAt),
	}
}
