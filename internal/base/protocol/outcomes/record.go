package outcomes

import (
	"math"
	"slices"
	"time"
)

const (
	slotLength = 2 * time.Second
	maxSlots   = 24 // older slots are folded into the baseline, record.usual

	// The recent outcomes are those of the last shortWindow that had any.  If they are too few to
	// evaluate, the window grows up to longWindow, or further for jobs.
	shortWindow = 12 * time.Second
	longWindow  = 10 * time.Minute

	// usualDecay is applied once per slot, so the baseline covers about half an hour of activity.
	// The baseline does not decay while the subject is idle.
	usualDecay = 0.999
	// namesHalfLife makes the classes and the callers of the latest failures outweigh earlier ones.
	namesHalfLife = 10 * time.Second

	// minEvidence is the log-likelihood ratio from which a drop in successes is significant.  Chance
	// reaches it in about one of a hundred million tests, and a busy subject is tested several times
	// a second.
	minEvidence = 16
)

// limits are the thresholds of fault detection for one kind of subject.
type limits struct {
	minFailures float64
	// memory is how long a fault is still reported after the last failure.
	memory time.Duration
	// window is how far back findFault may look.
	window time.Duration
	// mustSucceed is set if a failure is never a valid result.  A method's exception can be one.
	mustSucceed bool
}

var (
	serviceLimits = limits{minFailures: 5, memory: time.Minute, window: longWindow}
	// One bad job fails several times, with pauses of up to five minutes.
	jobLimits = limits{minFailures: 10, memory: 6 * time.Minute, window: time.Hour, mustSucceed: true}
)

// record is what a node knows about one subject.
type record struct {
	limits
	all     Update // the totals, with the classes and callers of the latest failures
	usual   Counts // the baseline: decayed outcomes from before the oldest slot
	slots   []slot // oldest first; a period without outcomes has no slot
	updated time.Time
	failed  time.Time // time of the latest failure

	jobs map[uint64]*followedJob // keyed by offset
}

type slot struct {
	Counts
	begun time.Time
	// isUnusual keeps the slot out of the baseline.  Otherwise a lasting fault would become the
	// baseline, and would no longer be reported.
	isUnusual bool
}

func (r *record) add(u Update) {
	for _, a := range u.LateAttempts {
		r.follow(a)
	}
	u.LateAttempts = nil // The totals have no use for them.

	now := time.Now()
	fading := math.Exp2(-now.Sub(r.updated).Seconds() / namesHalfLife.Seconds())
	for _, names := range []Tally{r.all.Classes, r.all.ReportedClasses, r.all.Callers} {
		names.scale(fading)
	}
	r.all.Merge(u)
	r.updated = now
	if u.Calls() == 0 {
		return
	}
	if u.Failures() > 0 {
		r.failed = now
	}

	if len(r.slots) == 0 || now.Sub(r.latest().begun) >= slotLength {
		r.beginSlot(now)
	}
	r.latest().Counts = r.latest().Plus(u.Counts)
	if first, isFailing := r.findFault(); isFailing {
		for i := first; i < len(r.slots); i++ {
			r.slots[i].isUnusual = r.slots[i].mostlyFails()
		}
	}
}

func (r *record) latest() *slot { return &r.slots[len(r.slots)-1] }

func (r *record) beginSlot(now time.Time) {
	if len(r.slots) == maxSlots {
		if oldest := r.slots[0]; !oldest.isUnusual {
			r.usual = oldest.plus(usualDecay, r.usual)
		}
		r.slots = slices.Delete(r.slots, 0, 1)
	}
	r.slots = append(r.slots, slot{begun: now})
}

// findFault reports whether the subject has begun to fail.  If so, first is the index of the oldest
// slot that shows the fault.
//
// More than half of the recent outcomes must be failures, and at least minFailures of them.  They must
// also be worse than the baseline, unless the subject is a consumer group that fails throughout.
func (r *record) findFault() (first int, isFailing bool) {
	var recent Counts
	for i, s := range slices.Backward(r.slots) {
		if r.latest().begun.Sub(s.begun) > r.window {
			break
		}
		recent = recent.Plus(s.Counts)
		isInsideWindow := i > 0 && r.latest().begun.Sub(r.slots[i-1].begun) < shortWindow
		if isInsideWindow || recent.Calls() < r.minFailures {
			continue
		}
		if !recent.mostlyFails() {
			break
		}
		if recent.Failures() < r.minFailures {
			continue
		}
		needsNoBetterPast := r.mustSucceed && r.failsThroughout()
		if needsNoBetterPast || isWorse(recent, r.usualBefore(i)) {
			return i, true
		}
	}
	return 0, false
}

// failsThroughout reports whether the failures clearly outnumber the successes in the whole window.
// Without the margin, a group in which a third of the attempts fail would be reported by chance.
// The slots cover the last 48 s of activity, and the margin is minFailures.
func (r *record) failsThroughout() bool {
	var all Counts
	for _, s := range r.slots {
		if r.latest().begun.Sub(s.begun) <= r.window {
			all = all.Plus(s.Counts)
		}
	}
	return all.Failures() >= all.successes()+r.minFailures
}

func (r *record) usualBefore(end int) Counts {
	usual := r.usual
	for _, s := range r.slots[:end] {
		if !s.isUnusual {
			usual = usual.Plus(s.Counts)
		}
	}
	return usual
}

// isWorse reports whether a subject used to succeed, and its success rate has fallen below half of
// the usual rate.  The drop must be significant in a G-test.
func isWorse(recent, usual Counts) bool {
	if usual.successes() <= usual.Failures() {
		return false
	}
	hasHalved := 2*recent.successes()/recent.Calls() < usual.successes()/usual.Calls()
	apart := logLikelihood(recent.successes(), recent.Failures()) + logLikelihood(usual.successes(), usual.Failures())
	together := logLikelihood(recent.successes()+usual.successes(), recent.Failures()+usual.Failures())
	return hasHalved && apart-together >= minEvidence
}

// logLikelihood returns the log-likelihood of the counts under their own observed success rate.
func logLikelihood(successes, failures float64) float64 {
	if successes <= 0 || failures <= 0 {
		return 0
	}
	all := successes + failures
	return successes*math.Log(successes/all) + failures*math.Log(failures/all)
}

// Fault describes a subject that has begun to fail.
type Fault struct {
	Subject
	Recent  Counts
	Class   string   // the most frequent error class; empty if none was reported
	Callers []string // the callers with the most failures, if their names are known
}

const maxCallersNamed = 3

func (r *record) fault() (f Fault, isFailing bool) {
	first, isFailing := r.findFault()
	if !isFailing || time.Since(r.failed) > r.memory {
		return Fault{}, false
	}
	for _, s := range r.slots[first:] {
		f.Recent = f.Recent.Plus(s.Counts)
	}

	// Name only callers with more than a tenth of the top class's weight.  Lower counts come from
	// earlier or routine failures.
	var weight float64
	for _, classes := range []Tally{r.all.Classes, r.all.ReportedClasses} {
		if ranked := classes.ranked(); len(ranked) > 0 && classes[ranked[0]] > weight {
			f.Class, weight = ranked[0], classes[ranked[0]]
		}
	}
	for _, caller := range r.all.Callers.ranked() {
		if r.all.Callers[caller] > weight/10 && len(f.Callers) < maxCallersNamed {
			f.Callers = append(f.Callers, caller)
		}
	}
	return f, true
}
