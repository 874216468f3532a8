package traffic

import (
	"context"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// pacer hands out the calls of an open loop in the order in which they are due.  One free caller
// holds the gate, sleeps until the next call is due, and then makes the call itself.  The other
// free callers queue at the gate.  So one timer is enough, and no call is handed between
// goroutines.
type pacer struct {
	now   func() time.Duration
	end   time.Duration // end of the load
	last  time.Duration // end of the drain; no call begins later
	whole schedule
	// gate holds one token.  The goroutine that takes it owns the fields below.  It is a channel
	// since waiting for a mutex holds up virtual time.
	gate   chan struct{}
	waiter waiter
	rest   schedule // remaining segments; the first holds the next call
	k      int64    // number of the next call in its segment
	n      uint64   // number of the next call
	begun  int64    // calls begun, excluding the warm-up
	inTime int64    // the part of begun that began by the end of the load
	lag    *hdrhistogram.Histogram

	waited       int64 // recorded calls that found no free caller
	longestQueue int64 // the most calls that waited at once
	hasGivenUp   bool  // the time for draining has ended before the schedule
}

func newPacer(ctx context.Context, g *generator) *pacer {
	p := &pacer{
		now:    g.now,
		end:    g.end,
		last:   g.end + g.load.Drain,
		whole:  g.load.schedule(),
		gate:   make(chan struct{}, 1),
		waiter: newWaiter(ctx),
		lag:    newDense(),
	}
	p.rest = p.whole
	p.gate <- struct{}{}
	return p
}

func (p *pacer) close() { p.waiter.close() }

// turn is a call to make.
type turn struct {
	n          uint64 // position in the schedule
	due, begin time.Duration
}

// next waits until the next call is due, and returns it.  free is when the caller became free.  The
// result is false once the schedule, the drain time or ctx has ended.
func (p *pacer) next(ctx context.Context, free time.Duration) (turn, bool) {
	<-p.gate // needs no select: the holder returns the token soon after ctx ends
	defer func() { p.gate <- struct{}{} }()
	due, ok := p.due()
	if !ok {
		return turn{}, false
	}
	begin := p.now()
	for begin < due && ctx.Err() == nil {
		p.waiter.sleep(due - begin)
		begin = p.now()
	}
	if ctx.Err() != nil || p.hasGivenUp {
		return turn{}, false
	}
	p.hasGivenUp = begin > p.last
	if free > due {
		p.noteWait(due, begin)
	}
	if p.hasGivenUp {
		return turn{}, false
	}
	return p.take(free, due, begin), true
}

// noteWait notes that no caller was free when the next call was due.
func (p *pacer) noteWait(due, now time.Duration) {
	queue := p.whole.recorded(now) - p.begun
	p.longestQueue = max(p.longestQueue, queue)
	switch {
	case p.hasGivenUp:
		p.waited += queue
	case due >= 0:
		p.waited++
	}
}

// due returns when the next call is due, and false if there is none.
func (p *pacer) due() (time.Duration, bool) {
	for len(p.rest) > 0 && p.k == p.rest[0].n {
		p.rest, p.k = p.rest[1:], 0
	}
	if len(p.rest) == 0 {
		return 0, false
	}
	return p.rest[0].due(p.k), true
}

// take counts the next call, which was due at due and begins at begin.
func (p *pacer) take(free, due, begin time.Duration) turn {
	t := turn{n: p.n, due: due, begin: begin}
	p.k++
	p.n++
	if due < 0 {
		return t
	}
	p.begun++
	if begin <= p.end {
		p.inTime++
	}
	if free <= due {
		recordIn(p.lag, begin-due)
	}
	return t
}

// summary is called when all callers have ended.
func (p *pacer) summary(now time.Duration) Summary {
	s := Summary{Due: max(p.begun, p.whole.recorded(now)), Begun: p.inTime, Waited: p.waited, Lag: newPacked()}
	s.Unsent = s.Due - p.begun
	s.Lag.MergeFrom(p.lag)
	return s
}
