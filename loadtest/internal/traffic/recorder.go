package traffic

import (
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// RecorderOptions configure a Recorder.
type RecorderOptions struct {
	// Interval is at least 10 ms; less counts as 10 ms, and 0 is one second.  Each interval is
	// kept, with a few kilobytes.
	Interval time.Duration
	Works    []string // names of all workloads of the run
	First    string   // the name of the first phase; "before" if empty
	// OnInterval, if not nil, gets every interval when it is over, in order, one at a time.  While
	// it blocks no interval ends.
	OnInterval func(Interval)
	// TimedOut, if not nil, reports whether a call has timed out that failed in this way after this time.
	// Such a call counts in the latency.  It is called concurrently.
	TimedOut func(kind string, took time.Duration) bool
}

const (
	minInterval = 10 * time.Millisecond
	maxShards   = 16 // a shard takes half a megabyte per workload
)

// Recorder records calls: by interval, by phase, by work and in total.  Recording a successful call
// allocates nothing, unless the call has outlasted a phase.  A call belongs to the interval and the
// phase in which it ended.  It is safe for concurrent use.
//
// Callers record into a few shards, each with its own lock.  At the end of an interval or phase all
// shards are emptied at once, by swapping their tallies for empty ones.  The sums are computed
// outside the shards' locks.
type Recorder struct {
	opts    RecorderOptions
	shards  []shard                   // made by open, before anyone records
	start   atomic.Pointer[time.Time] // start of recording; nil until begin
	end     time.Duration             // end of the load
	begun   chan struct{}             // closed when recording begins
	ready   chan struct{}             // capacity 1; tells the collector that intervals may be ready
	stop    chan struct{}             // closed when the last call has ended
	stopped chan struct{}             // closed when the collector has ended

	kindsMu sync.Mutex
	kinds   map[string]bool // failure kinds seen so far; guarded by kindsMu

	// mu guards what follows.  The lock order is mu first, then the shards by index.
	mu        sync.Mutex
	over      bool
	from      time.Duration // start of the interval
	phaseFrom time.Duration
	phaseName string
	phase     tally
	total     tally
	works     []tally
	scratch   *hdrhistogram.PackedHistogram
	phases    []Phase
	intervals []Interval
	handedOut int // number of intervals passed to OnInterval
	record    Record
}

// NewRecorder returns a recorder for one Run, which starts and stops it.
func NewRecorder(opts RecorderOptions) *Recorder {
	if opts.Interval == 0 {
		opts.Interval = time.Second
	}
	if opts.First == "" {
		opts.First = "before"
	}
	opts.Interval = max(opts.Interval, minInterval)
	r := &Recorder{
		opts:      opts,
		begun:     make(chan struct{}),
		ready:     make(chan struct{}, 1),
		stop:      make(chan struct{}),
		stopped:   make(chan struct{}),
		kinds:     make(map[string]bool),
		phaseName: opts.First,
		phase:     newTally(),
		total:     newTally(),
		scratch:   newPacked(),
	}
	for range opts.Works {
		r.works = append(r.works, newTally())
	}
	return r
}

// open allocates the shards for the given number of callers.  A second call is an error.
func (r *Recorder) open(callers int) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.shards != nil {
		return errors.New("traffic: recorder: got one of another run: make a new one for each")
	}
	r.shards = make([]shard, min(callers, 2*runtime.GOMAXPROCS(0), maxShards))
	for i := range r.shards {
		r.shards[i].init(len(r.works))
	}
	return nil
}

// begin schedules recording from start, which may be in the future.  The load ends at end, but
// recording continues until close.
func (r *Recorder) begin(start time.Time, end time.Duration) {
	r.end = end
	for i := range r.shards {
		r.shards[i].end = end
	}
	r.start.Store(&start)
	go r.collect()
}

// close ends recording.
func (r *Recorder) close() {
	close(r.stop)
	<-r.stopped
}

// Started returns a channel that is closed when recording begins.  If the run ends before that, it
// is never closed.
func (r *Recorder) Started() <-chan struct{} { return r.begun }

// Elapsed is the time since the start of recording.  It is negative before then; during the
// warm-up, it is minus the remaining time.
func (r *Recorder) Elapsed() time.Duration {
	start := r.start.Load()
	if start == nil {
		return never
	}
	return time.Since(*start)
}

// Begin starts a new phase, and returns the previous one.  Calls that end from now on belong to the
// new phase.  It is an error during the warm-up, and after recording has ended.
func (r *Recorder) Begin(phase string) (ended Phase, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.Elapsed() < 0:
		return Phase{}, fmt.Errorf("traffic: phase %q: recording has not begun: wait for its start", phase)
	case r.over:
		return Phase{}, fmt.Errorf("traffic: phase %q: recording has ended: begin it before that", phase)
	}
	r.cutLocked(phaseCut)
	r.phaseName = phase
	select {
	case r.ready <- struct{}{}:
	default: // a signal is already pending
	}
	return r.phases[len(r.phases)-1], nil
}

// EndSpan marks the end of a span that does not end with a phase, and returns its time.  It ends the
// current interval, and the calls that are open now become stragglers.  It does nothing outside of the
// recording.
func (r *Recorder) EndSpan() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now := r.Elapsed(); now < 0 || r.over {
		return now
	}
	return r.cutLocked(spanCut)
}

// Record returns the result of the recording.  It is empty until Run has returned.
func (r *Recorder) Record() Record {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.record
}

// collect ends the intervals, and hands them out.  It runs until close.
func (r *Recorder) collect() {
	defer close(r.stopped)
	timer := time.NewTimer(-r.Elapsed())
	defer timer.Stop()
	select {
	case <-timer.C:
		close(r.begun)
	case <-r.stop:
		r.finish()
		r.handOut()
		return
	}
	timer.Reset(r.untilNext())
	for {
		select {
		case <-timer.C:
			r.endInterval()
			timer.Reset(r.untilNext())
		case <-r.ready:
		case <-r.stop:
			r.finish()
			r.handOut()
			return
		}
		r.handOut()
	}
}

// untilNext returns the time until the current interval ends.  Boundaries are multiples of the
// interval, so they do not drift.  The boundary at or just after the end of the load is skipped, or
// the last few calls would form a tiny interval of their own.
func (r *Recorder) untilNext() time.Duration {
	now := r.Elapsed()
	next := (now/r.opts.Interval + 1) * r.opts.Interval
	if next >= r.end && next < r.end+r.opts.Interval {
		next += r.opts.Interval
	}
	return next - now
}

func (r *Recorder) endInterval() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cutLocked(intervalCut)
}

func (r *Recorder) finish() {
	r.mu.Lock()
	defer r.mu.Unlock()
	first := never
	for i := range r.shards {
		first = earlier(first, r.shards[i].first)
	}
	now := max(0, r.cutLocked(lastCut))
	r.over = true
	r.collectFirstGoods()
	stragglers := r.collectStragglers()
	total := Phase{To: now, Counts: r.total.counts(), FirstGood: first}
	total.Rate = total.replies.rate(0, now, r.end)
	r.record = Record{Phases: r.phases, Intervals: r.intervals, Total: total, Works: make(map[string]Counts), Stragglers: stragglers}
	r.record.OpenGaps = r.collectOpenGaps()
	for i, name := range r.opts.Works {
		work := r.works[i].counts()
		work.Rate = work.replies.rate(0, now, r.end)
		r.record.Works[name] = work
	}
}

// collectFirstGoods gives each phase its first successful call, which may have outlasted it.  All calls must have ended.
func (r *Recorder) collectFirstGoods() {
	for i := range r.phases {
		first := never
		for j := range r.shards {
			first = earlier(first, r.shards[j].phases[i].firstGood)
		}
		r.phases[i].setFirstGood(first)
	}
}

// handOut passes the completed intervals to OnInterval.  It releases the lock first, or a slow
// OnInterval would block Begin.
func (r *Recorder) handOut() {
	r.mu.Lock()
	over := r.intervals[r.handedOut:]
	r.handedOut = len(r.intervals)
	r.mu.Unlock()
	if r.opts.OnInterval == nil {
		return
	}
	for _, i := range over {
		r.opts.OnInterval(i)
	}
}

// cut says what cutLocked ends: the interval, a span, the phase, or the recording.  Each ends those before it too.
type cut int

const (
	intervalCut cut = iota
	spanCut
	phaseCut
	lastCut
)

// cutLocked ends the current interval, and whatever else the cut includes.  It returns
// the time of the cut.
func (r *Recorder) cutLocked(what cut) time.Duration {
	now, swapped, first := r.emptyShardsLocked(what)
	if swapped {
		r.intervals = append(r.intervals, r.addUpLocked(max(0, now)))
		r.from = now
	}
	if what >= phaseCut {
		r.endPhaseLocked(max(0, now), first)
	}
	return now
}

// emptyShardsLocked swaps each shard's tallies with its spares.  It holds all shard locks together,
// so that the cut has the same time, now, in every shard.  If the phase ends, first is the earliest
// end of a successful call that began in it.  An interval of zero length is not swapped, and its
// calls go to the next interval, unless this is the last cut.
func (r *Recorder) emptyShardsLocked(what cut) (now time.Duration, swapped bool, first time.Duration) {
	for i := range r.shards {
		r.shards[i].mu.Lock()
		defer r.shards[i].mu.Unlock()
	}
	now = r.Elapsed()
	first = never
	swapped = now > r.from || (what == lastCut && r.leftoverLocked())
	for i := range r.shards {
		s := &r.shards[i]
		if swapped {
			s.swapLocked()
		}
		if what >= phaseCut {
			first = earlier(first, s.phases[len(s.phases)-1].firstGood)
			s.phases = append(s.phases, phaseStart{from: now, firstGood: never})
		}
		if what >= spanCut {
			s.endSpanLocked(now)
		}
	}
	return now, swapped, first
}

// leftoverLocked reports whether any shard has data.  All shards must be locked.
func (r *Recorder) leftoverLocked() bool {
	for i := range r.shards {
		for j := range r.shards[i].tallies {
			if !r.shards[i].tallies[j].empty() {
				return true
			}
		}
	}
	return false
}

// addUpLocked sums the shards' spares into the interval that ends at now, and clears them.  It also
// adds the interval to the tallies of the workloads, the phase and the run.
func (r *Recorder) addUpLocked(now time.Duration) Interval {
	in := Interval{From: r.from, To: now, Phase: len(r.phases), PhaseName: r.phaseName, Hist: newPacked()}
	if len(r.works) > 1 {
		in.Works = make(map[string]Counts)
	}
	for w := range r.works {
		work := Counts{Hist: newPacked()}
		for i := range r.shards {
			spare := &r.shards[i].spare[w]
			work.addTally(spare, r.scratch)
			spare.clear()
		}
		r.works[w].add(&work)
		in.merge(&work)
		if in.Works != nil {
			work.Hist.Compact()
			work.Rate = perSecond(work.replies.all, in.To-in.From)
			in.Works[r.opts.Works[w]] = work
		}
	}
	in.Hist.Compact()
	in.Rate = perSecond(in.replies.all, in.To-in.From)
	r.phase.add(&in.Counts)
	r.total.add(&in.Counts)
	return in
}

// endPhaseLocked ends the phase at now; first is when its first successful call ended.
func (r *Recorder) endPhaseLocked(now, first time.Duration) {
	p := Phase{Name: r.phaseName, From: r.phaseFrom, To: now, Counts: r.phase.counts(), FirstGood: never}
	p.Rate = p.replies.rate(p.From, p.To, r.end)
	p.setFirstGood(first)
	r.phases = append(r.phases, p)
	r.phase.clear()
	r.phaseFrom = now
}

// setFirstGood takes the time at which the phase's first successful call ended, or never.
func (p *Phase) setFirstGood(end time.Duration) {
	if end != never {
		p.FirstGood = end - p.From
	}
}

// failure returns the outcome of a call that has failed after some time.
func (r *Recorder) failure(kind string, took time.Duration) outcome {
	return outcome{failure: r.kind(kind), timedOut: r.opts.TimedOut != nil && r.opts.TimedOut(kind, took)}
}

// maxKinds limits the distinct kinds of failures, since a kind may contain text from a peer.
const (
	maxKinds  = 32
	otherKind = "other"
)

// kind returns the name by which a kind of failure is recorded, the same for all shards.
func (r *Recorder) kind(name string) string {
	r.kindsMu.Lock()
	defer r.kindsMu.Unlock()
	if r.kinds[name] {
		return name
	}
	if len(r.kinds) == maxKinds {
		return otherKind
	}
	r.kinds[name] = true
	return name
}
