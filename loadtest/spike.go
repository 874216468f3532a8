package loadtest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/ledger"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/traffic"
)

// spikeSchedule gives each spike its phases, and an entry among the faults of the report.  The rate itself
// changes with the steps of the load.
type spikeSchedule struct {
	run     *run
	elapsed func() time.Duration
	// begin has a function for each spike.  The first call begins the spike, and every call returns its span.
	begin []func() *faultSpan
}

func newSpikeSchedule(r *run, rec *traffic.Recorder) *spikeSchedule {
	schedule := &spikeSchedule{run: r, elapsed: rec.Elapsed}
	for i, s := range r.cfg.spikes {
		schedule.begin = append(schedule.begin, sync.OnceValue(func() *faultSpan {
			span := new(faultSpan)
			entry := report.Fault{Spec: s.spec(), Round: i + 1}
			r.beginSpan(entry, func() time.Duration { return r.phases.open(span, spikeLabel(i)) })
			return span
		}))
	}
	return schedule
}

// spec names the spike among the faults of a report.  It leaves out the rate, which the report has in the
// steps of its load, where a merge adds it up.
func (s spike) spec() string { return fmt.Sprintf("spike@%v+%v", s.at, s.length) }

// follow begins and ends each spike at its time.  It returns early if the load ends.
func (sc *spikeSchedule) follow(load context.Context) {
	for i, s := range sc.run.cfg.spikes {
		if !deadline.Sleep(load, s.at-sc.elapsed()) {
			return
		}
		span := sc.begin[i]()
		if !deadline.Sleep(load, s.end()-sc.elapsed()) {
			return
		}
		sc.run.phases.over(span, spikeLabel(i))
		sc.run.noteEndOfSpike(s, sc.elapsed())
	}
}

// guard makes each call of a workload begin the spikes that are due.  The timer of follow may be late on a
// busy machine, and the first errors of a spike must not count as the normal service before it.
func (sc *spikeSchedule) guard(work traffic.Work) traffic.Work {
	if len(sc.begin) == 0 {
		return work
	}
	call := work.Call
	work.Call = func(ctx context.Context, id ledger.ID) traffic.Result {
		now := sc.elapsed()
		for i, s := range sc.run.cfg.spikes {
			if s.at <= now {
				sc.begin[i]()
			}
		}
		return call(ctx, id)
	}
	return work
}

func (r *run) noteEndOfSpike(s spike, at time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.faults[r.indexOfSpike(s)].Healed = at.Seconds()
}

// indexOfSpike returns the position of a spike in r.faults, or -1 if it has not begun.
func (r *run) indexOfSpike(s spike) int {
	return slices.IndexFunc(r.faults, func(f report.Fault) bool { return f.Spec == s.spec() })
}

// doubtSpikes notes the spikes that the generator has not offered as planned.
func (r *run) doubtSpikes(m *measurement) {
	var calls float64
	for _, s := range r.cfg.spikes {
		if r.indexOfSpike(s) < 0 {
			r.problem(false, "the spike %s never began, because the load was stopped before it", s)
			continue
		}
		calls += s.rate * s.length.Seconds()
		if r.isScriptSaturatedIn(s, m.started) {
			r.warnings = append(r.warnings, fmt.Sprintf("the generator lacked CPU in the spike %s, so the service may have got a lower rate, and for longer. "+
				"The tasks waited for their Python process: raise --processes, up to the number of idle cores", s))
		}
	}
	if lag := lagOfLatest(m.summary, lateShare*calls); lag > maxSpikeLag {
		r.warnings = append(r.warnings, fmt.Sprintf("the generator lacked CPU, so the service may not have got the spikes as planned. "+
			"Calls began %v late although callers were free: run it on a machine with idle cores", lag.Round(time.Millisecond)))
	}
}

// isScriptSaturatedIn reports whether a process of the script was saturated during a spike.  A spike can be too short
// for the whole run to count as saturated.  If the run does count as saturated, its report says so already.
func (r *run) isScriptSaturatedIn(s spike, started time.Time) bool {
	if r.script == nil {
		return false
	}
	usage := r.script.Usage()
	return !usage.Saturated && usage.WasSaturated(started.Add(s.at), started.Add(s.end()))
}

// The generator lacked CPU if lateShare of the spikes' calls began over maxSpikeLag late.
const (
	lateShare   = 0.01
	maxSpikeLag = 100 * time.Millisecond
)

// lagOfLatest returns the scheduling lag that this number of calls has reached or exceeded.
func lagOfLatest(s traffic.Summary, calls float64) time.Duration {
	if calls == 0 || s.Lag.TotalCount() == 0 {
		return 0
	}
	all := float64(s.Lag.TotalCount())
	return time.Duration(s.Lag.ValueAtPercentile(100 * max(0, 1-calls/all)))
}
