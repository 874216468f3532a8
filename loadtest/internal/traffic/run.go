package traffic

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/ledger"
)

// Summary reports how well the generator kept up during the recording.
type Summary struct {
	Due    int64 // calls due before the load or ctx ended; equals Begun in a closed loop
	Begun  int64 // due calls that began by the end of the load, Drain excluded
	Unsent int64 // due calls that never began, even while draining
	// Lag is how late calls began although a caller was free, in nanoseconds.  It measures the
	// generator's own delay, as from an overloaded machine or a coarse timer.  It is never nil, and
	// empty for a closed loop.
	Lag *hdrhistogram.PackedHistogram
	// Growth is how fast the backlog of an open loop grew, in seconds of latency per second of load.
	// It is 0 unless latency rose steadily, by more than 0.02, over the load, its second half or a step.
	Growth float64
	// GrowingWork names a workload of a mix whose latency grew in that way although Growth is 0.
	// That happens if only a rare workload waits for a queue of the target.
	GrowingWork string
	// Waited counts the calls of an open loop that found no free caller when they were due.
	Waited int64
	// NeededCallers is a number of callers with which no call would have waited.  It is 0 if none
	// did.
	NeededCallers int
}

// Kept reports whether the offered rate was sustained: at least 99 % of the calls that were due had
// begun when the load ended, and the backlog did not grow.
func (s Summary) Kept() bool { return float64(s.Begun) >= 0.99*float64(s.Due) && s.Growth == 0 }

// Run generates the load and records it; rec and journal may be nil.  The options of rec must name
// all works.
//
// Calls that were due in the warm-up count only for the throughput, and only if they end later.  In a
// closed loop those that fail later count as errors too.
//
// The end of the load cancels no call: Run returns when both the load and every call have ended.  If
// ctx ends first, Run returns its cause, and rec keeps what was recorded, without the calls that the
// cancellation failed.  A panic of a Work is not recovered.
func Run(ctx context.Context, load Load, works []Work, rec *Recorder, journal *ledger.Journal) (Summary, error) {
	if err := validate(load, works, rec); err != nil {
		return Summary{Lag: newPacked()}, err
	}
	if rec != nil {
		if err := rec.open(load.Callers); err != nil {
			return Summary{Lag: newPacked()}, err
		}
	}
	g := newGenerator(load, works, rec, journal)
	var s Summary
	if len(load.Steps) > 0 {
		s = g.openLoop(ctx)
	} else {
		s = g.closedLoop(ctx)
	}
	if rec != nil {
		rec.close()
	}
	return s, context.Cause(ctx)
}

func validate(load Load, works []Work, rec *Recorder) error {
	if err := load.Validate(); err != nil {
		return err
	}
	if err := validateWorks(works); err != nil {
		return err
	}
	if rec == nil {
		return nil
	}
	for _, w := range works {
		if !slices.Contains(rec.opts.Works, w.Name) {
			return fmt.Errorf("traffic: work %q: got a recorder that does not know it: name it in the recorder's options", w.Name)
		}
	}
	return nil
}

// generator is one Run.  All times are since the start of recording.
type generator struct {
	load         Load
	start        time.Time     // start of recording
	end          time.Duration // end of the load
	works        []Work
	picker       picker
	rec          *Recorder
	names        []int // each workload's index in the recorder
	journal      *ledger.Journal
	run          uint64 // the run id in call ids
	callers      []caller
	backlog      *backlogs   // nil in a closed loop
	workBacklogs []*backlogs // one per workload; nil unless an open loop has several
}

func newGenerator(load Load, works []Work, rec *Recorder, journal *ledger.Journal) *generator {
	g := &generator{
		load:    load,
		end:     load.Duration(),
		works:   works,
		picker:  newPicker(load.Seed, works),
		rec:     rec,
		journal: journal,
		callers: make([]caller, load.Callers),
	}
	if rec != nil {
		for _, w := range works {
			g.names = append(g.names, slices.Index(rec.opts.Works, w.Name))
		}
	}
	if journal != nil {
		g.run = journal.Run()
	}
	return g
}

func (g *generator) now() time.Duration { return time.Since(g.start) }

// begin starts the clock.  All setup must come before it, or the first calls would be late.
func (g *generator) begin() {
	g.start = time.Now().Add(g.load.Warmup)
	if g.rec != nil {
		g.rec.begin(g.start, g.end)
	}
}

// each runs f for each caller at the same time, and waits for all.
func (g *generator) each(f func(c *caller)) {
	var wg sync.WaitGroup
	for i := range g.callers {
		wg.Go(func() {
			c := &g.callers[i]
			f(c)
			c.finish()
		})
	}
	wg.Wait()
}

func (g *generator) closedLoop(ctx context.Context) Summary {
	for i := range g.callers {
		g.callers[i].init(g, i, new(gap))
	}
	g.begin()
	g.each(func(c *caller) { c.closedLoop(ctx) })
	s := Summary{Lag: newPacked()}
	for i := range g.callers {
		s.Due += g.callers[i].recorded
	}
	s.Begun = s.Due
	return s
}

func (g *generator) openLoop(ctx context.Context) Summary {
	shared := new(gap)
	for i := range g.callers {
		g.callers[i].init(g, i, shared)
	}
	p := newPacer(ctx, g)
	defer p.close()
	g.backlog = newBacklogs(g.load)
	if len(g.works) > 1 {
		for range g.works {
			g.workBacklogs = append(g.workBacklogs, newBacklogs(g.load))
		}
	}
	g.begin()
	g.each(func(c *caller) { c.openLoop(ctx, p) })
	// At a low rate the last call ends well before the load does.  Stopping then would inflate the
	// throughput.
	g.sleepUntil(ctx, g.end)
	s := p.summary(g.now())
	s.Growth = g.backlog.growth()
	for work, backlog := range g.workBacklogs {
		if s.Growth == 0 && backlog.growth() > 0 {
			s.GrowingWork = g.works[work].Name
		}
	}
	if s.Waited > 0 {
		s.NeededCallers = g.neededCallers(p.longestQueue)
	}
	return s
}

// watchesBacklog reports whether a call that is due at this time counts in the test for a growing backlog.
func (g *generator) watchesBacklog(due time.Duration) bool {
	mayQueue := g.load.MayQueue != nil && g.load.MayQueue(due)
	return g.backlog != nil && !mayQueue
}

// neededCallers returns the lower of two upper bounds.  The queue gives a close one after a stall, and
// Little's law if the callers were too few all along.
func (g *generator) neededCallers(longestQueue int64) int {
	var longestCall time.Duration
	for i := range g.callers {
		longestCall = max(longestCall, g.callers[i].longestCall)
	}
	var highestRate float64
	for _, step := range g.load.Steps {
		highestRate = max(highestRate, step.Rate)
	}
	byQueue := float64(g.load.Callers) + float64(longestQueue)
	byLittle := math.Ceil(highestRate * longestCall.Seconds())
	return max(int(min(byQueue, byLittle, maxCallers)), g.load.Callers+1)
}

// sleepUntil returns at the given time, or when ctx ends.
func (g *generator) sleepUntil(ctx context.Context, at time.Duration) {
	if d := at - g.now(); d > 0 {
		w := newTimerWaiter(ctx)
		defer w.close()
		w.sleep(d)
	}
}

// caller makes one call at a time.
type caller struct {
	g        *generator
	index    uint32
	calls    uint32 // calls so far; an id has room for 2^32, or seven weeks at 1,000 per second
	shard    *shard // nil if nothing is recorded
	gap      *gap
	recorded int64 // calls that were due since the start of recording
	lastWork int   // the recorder's index for the workload of the last recorded call
	lastEnd  time.Duration

	longestCall time.Duration // open loop only; excludes the wait for a caller

	_ [64]byte // padding against false sharing
}

func (c *caller) init(g *generator, index int, gap *gap) {
	c.g, c.index, c.gap = g, uint32(index), gap
	if g.rec != nil {
		c.shard = &g.rec.shards[index%len(g.rec.shards)]
	}
}

// closedLoop makes calls until the end of the load or of ctx.
func (c *caller) closedLoop(ctx context.Context) {
	// Callers that start together get the replies of a slow target in bursts, and the throughput
	// would depend on whether the last burst falls within the load.
	warmup := c.g.load.Warmup
	c.g.sleepUntil(ctx, warmup/time.Duration(len(c.g.callers))*time.Duration(c.index)-warmup)
	for c.again(ctx) {
	}
}

// again makes the next call of a closed loop, and returns false once the load or ctx has ended.
func (c *caller) again(ctx context.Context) bool {
	begin := c.g.now()
	if begin >= c.g.end || ctx.Err() != nil {
		return false
	}
	c.call(ctx, c.g.picker.pick(uint64(c.index)+1, uint64(c.calls)), begin, begin)
	return true
}

// openLoop makes calls that p hands out, until there are no more.
func (c *caller) openLoop(ctx context.Context, p *pacer) {
	free := -c.g.load.Warmup
	for {
		t, ok := p.next(ctx, free)
		if !ok {
			return
		}
		free = c.call(ctx, c.g.picker.pick(0, t.n), t.due, t.begin)
		c.longestCall = max(c.longestCall, free-t.begin)
	}
}

// call makes a call that was due at due and begins at begin, records it, and returns its end time.
func (c *caller) call(ctx context.Context, work int, due, begin time.Duration) time.Duration {
	id := ledger.NewID(c.g.run, c.index, c.calls)
	c.calls++
	if due < 0 {
		ctx = context.WithValue(ctx, warmupKey{}, true)
	} else if c.g.works[work].NeedsDue {
		ctx = context.WithValue(ctx, dueKey{}, c.g.start.Add(due))
	}
	if due >= 0 && c.shard != nil {
		c.gap.begin(due)
	}
	res := c.g.works[work].Call(ctx, id)
	end := c.g.now()
	if c.g.journal != nil {
		c.g.journal.Note(id, res.Fate)
	}
	if due < 0 {
		c.recordWarmup(ctx, work, res.failure(), begin, end)
		return end
	}
	if c.g.watchesBacklog(due) && ctx.Err() == nil {
		c.g.backlog.add(due, end)
		if c.g.workBacklogs != nil {
			c.g.workBacklogs[work].add(due, end)
		}
	}
	c.recorded++
	if c.shard != nil {
		c.record(ctx, c.g.names[work], res.failure(), due, begin, end)
	}
	return end
}

// recordWarmup records a call that was due in the warm-up, if it ended after it.
func (c *caller) recordWarmup(ctx context.Context, work int, failure string, begin, end time.Duration) {
	if end <= 0 || c.shard == nil {
		return
	}
	// In a closed loop this caller has made no later call, which would have noted its wait or its failure.
	isClosedLoop := c.g.backlog == nil
	if isClosedLoop {
		c.gap.begin(0)
		if failure != "" {
			c.recorded++
			c.record(ctx, c.g.names[work], failure, begin, begin, end)
			return
		}
		c.gap.failed()
	}
	if failure == "" {
		c.shard.warm(c.g.names[work], end, c.gap.warm(end))
	}
}

func (c *caller) record(ctx context.Context, work int, failure string, due, begin, end time.Duration) {
	c.lastWork, c.lastEnd = work, end
	if failure == "" {
		c.shard.good(work, begin, end, end-due, c.gap.good(due, end))
		return
	}
	c.gap.failed()
	if ctx.Err() == nil { // a canceled call says nothing about the target
		c.shard.failed(work, due, end, c.g.rec.failure(failure, end-begin))
	}
}

// finish records the gap that is still open when the caller stops.  In an open loop, another
// caller's reply may close the gap later, and then records its full length.
func (c *caller) finish() {
	if c.shard == nil {
		return
	}
	if open := c.gap.open(c.lastEnd); open > 0 {
		c.shard.unanswered(c.lastWork, c.lastEnd, open)
	}
}
