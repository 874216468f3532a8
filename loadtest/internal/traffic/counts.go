package traffic

import (
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// The histograms have three significant figures and, at the low end, steps of 64 ns.  A value above
// maxLatency counts as maxLatency.
const (
	minLatency = 100 * time.Nanosecond
	maxLatency = 10 * time.Minute
	figures    = 3
)

func newDense() *hdrhistogram.Histogram {
	return hdrhistogram.New(int64(minLatency), int64(maxLatency), figures)
}

func newPacked() *hdrhistogram.PackedHistogram {
	return hdrhistogram.NewPacked(int64(minLatency), int64(maxLatency), figures)
}

// recordIn adds d to a histogram, clamped to the range from 0 to maxLatency.
func recordIn(h interface{ RecordValue(int64) error }, d time.Duration) {
	h.RecordValue(int64(min(max(d, 0), maxLatency)))
}

// Counts are the calls that ended in a span of time, and their latency.
type Counts struct {
	// Rate is the throughput: the successful calls that ended in the span, per second.  Unlike the
	// other fields it includes calls that were due in the warm-up.  For a phase, a workload and the
	// total it leaves out the time after the load, in which the last calls drain.
	Rate   float64
	Good   int64
	Errors map[string]int64 // failed calls by kind; nil if there were none; at most 33 kinds, the last of which is "other"
	// LastFailedDue is the latest time at which one of the failed calls was due; 0 if there is none.
	LastFailedDue time.Duration
	// Hist is the latency in nanoseconds of the calls that succeeded or timed out, capped at 10 minutes.
	// It is never nil.  It is packed, so it takes only a few kilobytes, unlike a
	// [hdrhistogram.Histogram].  All have the same geometry.
	Hist *hdrhistogram.PackedHistogram
	// Gap is the longest outage that ended in this span.  An outage begins when a call is due,
	// continues across failed calls, and ends with the next successful reply.  A closed loop
	// measures it for each caller, so Gap is at least the latency of each successful call.  An open
	// loop measures it for all callers together, so any successful reply ends it.  An outage that
	// never ended belongs to the last span.
	Gap time.Duration

	replies replies
}

// replies are the successful calls that ended in a span, whenever they were due.
type replies struct {
	all     int64
	drained int64 // replies that came after the end of the load
}

func (r *replies) add(other replies) {
	r.all += other.all
	r.drained += other.drained
}

// rate returns the replies per second of a span.  If the load ended within the span, only the part
// before that counts.
func (r replies) rate(from, to, loadEnd time.Duration) float64 {
	if from < loadEnd && loadEnd < to {
		return perSecond(r.all-r.drained, loadEnd-from)
	}
	return perSecond(r.all, to-from)
}

func perSecond(n int64, d time.Duration) float64 {
	if d <= 0 {
		return 0
	}
	return float64(n) / d.Seconds()
}

// Interval is a short span of a run.  Intervals have equal lengths, except that a new phase cuts
// one short, and the last one lasts until the last call has ended.
type Interval struct {
	From, To  time.Duration // times since the start of recording
	Phase     int           // index into Record.Phases
	PhaseName string
	Counts
	// Works breaks Counts down by workload name.  It is nil if the run has only one workload.
	Works map[string]Counts
}

// Phase is a span of a run with a name: before, during or after a fault.
type Phase struct {
	Name     string
	From, To time.Duration // times since the start of recording; equal if two phases began at once
	Counts
	// FirstGood is the time from the start of the phase to the end of the first successful call that was
	// begun in it; negative if there was none.  In a [Record], that call may have outlasted the phase.
	FirstGood time.Duration
	// Stragglers are the calls that were due before the phase ended, and ended after it, by
	// workload name.  Only the phases of a [Record] have them, and they have no rate and no gap.
	Stragglers map[string]Counts
}

// Record is the final result of a Recorder.
type Record struct {
	Phases    []Phase
	Intervals []Interval
	Total     Phase // the whole run; Name is empty
	Works     map[string]Counts
	// Stragglers has the calls of each workload that were open when a phase or a span ended, by the time of
	// that end.  See [Recorder.EndSpan].
	Stragglers map[time.Duration]map[string]Counts
	// OpenGaps has, for the end of each phase or span, the whole length of the longest gap that was open then.
	OpenGaps map[time.Duration]time.Duration
}

// tally is the mutable form of Counts, with a dense histogram.
type tally struct {
	good    int64
	errors  map[string]int64
	hist    *hdrhistogram.Histogram
	gap     time.Duration
	replies replies

	lastFailedDue time.Duration
}

func newTally() tally { return tally{errors: make(map[string]int64), hist: newDense()} }

func (t *tally) empty() bool { return t.replies.all == 0 && len(t.errors) == 0 && t.gap == 0 }

// counts returns the contents in compact form, for keeping.
func (t *tally) counts() Counts {
	c := Counts{Hist: newPacked()}
	c.addTally(t, c.Hist)
	c.Hist.Compact()
	return c
}

// clear empties the tally, and keeps its memory.
func (t *tally) clear() {
	if t.hist.TotalCount() > 0 {
		t.hist.Reset()
	}
	clear(t.errors)
	t.good, t.gap, t.replies, t.lastFailedDue = 0, 0, replies{}, 0
}

// add adds c to the tally.
func (t *tally) add(c *Counts) {
	t.good += c.Good
	t.replies.add(c.replies)
	t.gap = max(t.gap, c.Gap)
	t.lastFailedDue = max(t.lastFailedDue, c.LastFailedDue)
	for kind, n := range c.Errors {
		t.errors[kind] += n
	}
	c.Hist.MergeInto(t.hist) // drops nothing: the geometry is the same
}

// addTally adds t to c, and overwrites scratch.  scratch may be c.Hist if that is still empty.
func (c *Counts) addTally(t *tally, scratch *hdrhistogram.PackedHistogram) {
	if t.empty() {
		return
	}
	c.Good += t.good
	c.replies.add(t.replies)
	c.Gap = max(c.Gap, t.gap)
	c.addErrors(t.errors)
	c.LastFailedDue = max(c.LastFailedDue, t.lastFailedDue)
	if t.hist.TotalCount() == 0 {
		return
	}
	// Go through scratch: merging into a packed histogram is fast only if the destination is empty
	// or the source is packed too.
	scratch.Reset()
	scratch.MergeFrom(t.hist)
	if scratch != c.Hist {
		c.Hist.Merge(scratch)
	}
}

// merge adds other to c.
func (c *Counts) merge(other *Counts) {
	c.Good += other.Good
	c.replies.add(other.replies)
	c.Gap = max(c.Gap, other.Gap)
	c.addErrors(other.Errors)
	c.LastFailedDue = max(c.LastFailedDue, other.LastFailedDue)
	c.Hist.Merge(other.Hist)
}

func (c *Counts) addErrors(errors map[string]int64) {
	if len(errors) > 0 && c.Errors == nil {
		c.Errors = make(map[string]int64)
	}
	for kind, n := range errors {
		c.Errors[kind] += n
	}
}
