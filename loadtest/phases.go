package loadtest

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/loadtest/fault"
	"github.com/pyro-cluster/pyro-cluster/loadtest/traffic"
)

// phases names the phases of a run.  A name combines the step of the load, the mark set through the
// control object, and "before", "during" or "after" a fault.
type phases struct {
	begin  func(name string) (traffic.Phase, error)
	settle time.Duration // how long a fault that is over still counts as active
	faulty bool          // true if the run has faults
	marked bool          // true if the control object may begin phases

	mu     sync.Mutex // protects what follows
	step   string     // empty if the load has only one step
	mark   string
	marks  int
	fault  string
	active int // faults in effect
	timer  *time.Timer
	ended  bool
}

// nameLocked returns the name of the current phase.
func (p *phases) nameLocked() string { return phaseName(p.step, p.mark, p.fault) }

func phaseName(step, mark, fault string) string {
	parts := slices.DeleteFunc([]string{step, mark, fault}, func(part string) bool { return part == "" })
	return cmp.Or(strings.Join(parts, ", "), "run")
}

// first is the name of the phase with which recording begins.
func (p *phases) first(step string) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.step = step
	switch {
	case p.faulty:
		p.fault = "before"
	case p.marked:
		p.mark = "before"
	}
	return p.nameLocked()
}

// nextStep is called when the load changes.
func (p *phases) nextStep(step string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.step = step
	p.beginLocked()
}

// begun begins a phase for the control object, and returns the phase that has ended.
func (p *phases) begun(mark string) (traffic.Phase, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.marks == maxMarks {
		return traffic.Phase{}, fmt.Errorf("loadtest: phase %q: there were %d already", mark, maxMarks)
	}
	before := p.mark
	p.mark = mark
	ended, err := p.begin(p.nameLocked())
	if err != nil {
		p.mark = before
		return traffic.Phase{}, err
	}
	p.marks++
	return ended, nil
}

// begins starts the phase of a fault.  It must run before the injection, because callers may notice
// the fault before it is fully in effect.
func (p *phases) begins(label string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.active++
	p.stopTimerLocked()
	p.fault = "during " + label
	p.beginLocked()
}

// onFault is called when a fault has been injected or undone.
func (p *phases) onFault(e fault.Event) {
	if e.Err != nil || (!e.Healed && e.Spec.Duration > 0) {
		return
	}
	// The fault is over, or is permanent.
	p.mu.Lock()
	defer p.mu.Unlock()
	p.active--
	p.settleLocked(label(e.Spec, e.Round))
}

// settleLocked schedules the "after" phase to begin in p.settle, unless a fault is still active.
func (p *phases) settleLocked(label string) {
	if p.active > 0 {
		return
	}
	p.stopTimerLocked()
	p.timer = time.AfterFunc(p.settle, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.active == 0 {
			p.fault = "after " + label
			p.beginLocked()
		}
	})
}

func (p *phases) beginLocked() {
	if !p.ended {
		_, _ = p.begin(p.nameLocked()) // an error only says that recording is over
	}
}

// end stops the timer: no phase begins any more.
func (p *phases) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.ended = true
	p.stopTimerLocked()
}

func (p *phases) stopTimerLocked() {
	if p.timer != nil {
		p.timer.Stop()
	}
}

// label names a fault: the same in every run of the same schedule.
func label(s fault.Spec, round int) string {
	text := string(s.Kind) + ":" + s.Target
	if round > 1 {
		text += fmt.Sprintf(" #%d", round)
	}
	return text
}

// watched is an injector that calls begins just before each fault is injected.
type watched struct {
	fault.Injector
	begins func(s fault.Spec, round int, targets []string)

	mu     sync.Mutex         // protects what follows
	rounds map[fault.Spec]int // number of rounds so far
}

// Resolve implements [fault.Injector].  It is called once per round, just before the injection.
func (w *watched) Resolve(ctx context.Context, s fault.Spec, rng *rand.Rand) ([]string, error) {
	targets, err := w.Injector.Resolve(ctx, s, rng)
	if err != nil {
		return nil, err
	}
	w.mu.Lock()
	w.rounds[s]++
	round := w.rounds[s]
	w.mu.Unlock()
	w.begins(s, round, targets)
	return targets, nil
}
