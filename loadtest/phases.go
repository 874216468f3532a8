package loadtest

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/fault"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/traffic"
)

// phases names the phases of a run.  A name combines the step of the load, the mark set through the
// control object, and "before", "during" or "after" a fault.
type phases struct {
	begin   func(name string) (traffic.Phase, error)
	endSpan func() time.Duration
	settle  time.Duration // how long a fault that is over still counts as active
	faulty  bool          // true if the run has faults or spikes
	marked  bool          // true if the control object may begin phases

	mu       sync.Mutex // protects what follows
	step     string     // empty if the load has only one step
	mark     string
	marks    int
	fault    string
	spans    []*faultSpan // in the order in which the faults began
	active   int          // faults that have not settled
	lastOver string       // the label of the fault that was over last
	ended    bool
}

// faultSpan is the time of one fault or spike, from its start until it has settled.
type faultSpan struct {
	spec  fault.Spec    // the zero value for a spike
	to    time.Duration // 0 until the fault has settled
	timer *time.Timer   // nil until the fault is over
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

// begins starts the phase and the span of a fault, and returns their start.  It must run before the
// injection, because callers may notice the fault before it is fully in effect.
func (p *phases) begins(s fault.Spec, round int) time.Duration {
	return p.open(&faultSpan{spec: s}, label(s, round))
}

// open starts the phase and the span of a fault or spike, and returns their start.
func (p *phases) open(span *faultSpan, label string) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.active++
	p.spans = append(p.spans, span)
	p.fault = "during " + label
	return p.beginLocked()
}

// onFault is called when a fault has been injected or undone.
func (p *phases) onFault(e fault.Event) {
	if e.Err != nil || (!e.Healed && e.Spec.Duration > 0) {
		return
	}
	// The fault is over, or is permanent.
	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.IndexFunc(p.spans, func(s *faultSpan) bool { return s.spec == e.Spec && s.timer == nil })
	if i >= 0 {
		p.overLocked(p.spans[i], label(e.Spec, e.Round))
	}
}

// over is called when a spike has ended.
func (p *phases) over(span *faultSpan, label string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.overLocked(span, label)
}

// overLocked starts the time in which a fault or spike settles.
func (p *phases) overLocked(span *faultSpan, label string) {
	if p.ended {
		return
	}
	p.lastOver = label
	span.timer = time.AfterFunc(p.settle, func() { p.onSettled(span) })
}

// onSettled ends the span of a fault.  The phase "after" begins unless another fault is still active.
func (p *phases) onSettled(span *faultSpan) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ended {
		return
	}
	p.active--
	if p.active > 0 {
		span.to = p.endSpan()
		return
	}
	p.fault = "after " + p.lastOver
	span.to = p.beginLocked()
}

// beginLocked begins a phase, and returns the time of that.
func (p *phases) beginLocked() time.Duration {
	ended, err := p.begin(p.nameLocked())
	if err != nil { // the recording is over
		return p.endSpan()
	}
	return ended.To
}

// end is called when the recording is over.  No span changes any more.
func (p *phases) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.ended = true
	for _, span := range p.spans {
		if span.timer != nil {
			span.timer.Stop()
		}
	}
}

// label names a fault: the same in every run of the same schedule.
func label(s fault.Spec, round int) string {
	return withRound(string(s.Kind)+":"+s.Target, round)
}

// withRound numbers a label from its second round on.
func withRound(label string, round int) string {
	if round > 1 {
		return fmt.Sprintf("%s #%d", label, round)
	}
	return label
}
