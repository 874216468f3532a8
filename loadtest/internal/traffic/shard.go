package traffic

import (
	"sync"
	"time"
)

// never stands for the time of something that has not happened.
const never = time.Duration(-1)

// shard holds the tallies of a subset of the callers.
type shard struct {
	mu      sync.Mutex
	end     time.Duration // end of the load
	tallies []tally       // one per workload
	spare   []tally       // swapped with tallies at each cut, and otherwise empty
	phases  []phaseStart  // one for each phase so far
	first   time.Duration // end of the first successful call, or never

	spanEnds   []time.Duration
	openGaps   []time.Duration // for each of spanEnds, the longest gap that was open then
	stragglers map[stragglerKey]*Counts

	_ [64]byte // padding against false sharing
}

// phaseStart is how a phase began.
type phaseStart struct {
	from      time.Duration
	firstGood time.Duration // end of the first successful call that began in the phase, or never
}

// outcome is how a call ended.
type outcome struct {
	failure  string // the kind of failure; empty if the call succeeded
	timedOut bool
}

// hasLatency reports whether the call counts in the latency.  Other failures would make a broken service look fast.
func (o outcome) hasLatency() bool { return o.failure == "" || o.timedOut }

func (s *shard) init(works int) {
	s.phases, s.first = []phaseStart{{firstGood: never}}, never
	s.stragglers = map[stragglerKey]*Counts{}
	for range works {
		s.tallies = append(s.tallies, newTally())
		s.spare = append(s.spare, newTally())
	}
}

// good records a successful call, and the length of the gap that its reply closed.
func (s *shard) good(work int, begin, end, latency, gap time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := &s.tallies[work]
	t.good++
	s.replyLocked(t, end)
	recordIn(t.hist, latency)
	s.addStragglerLocked(work, end-latency, latency, outcome{})
	s.gapLocked(t, end, gap)
	s.first = earlier(s.first, end)
	phase := len(s.phases) - 1
	for phase > 0 && begin < s.phases[phase].from {
		phase--
	}
	s.phases[phase].firstGood = earlier(s.phases[phase].firstGood, end)
}

// warm records a successful call that was due in the warm-up, and ended after it.
func (s *shard) warm(work int, end, gap time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := &s.tallies[work]
	s.replyLocked(t, end)
	s.gapLocked(t, end, gap)
}

func (s *shard) gapLocked(t *tally, end, gap time.Duration) {
	t.gap = max(t.gap, gap)
	s.addOpenGapLocked(end, gap)
}

func (s *shard) replyLocked(t *tally, end time.Duration) {
	t.replies.all++
	if end > s.end {
		t.replies.drained++
	}
}

// failed records a failed call.
func (s *shard) failed(work int, due, end time.Duration, o outcome) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := &s.tallies[work]
	t.errors[o.failure]++
	t.lastFailedDue = max(t.lastFailedDue, due)
	if o.hasLatency() {
		recordIn(t.hist, end-due)
	}
	s.addStragglerLocked(work, due, end-due, o)
}

// unanswered records a gap that is still open at the end of the run.
func (s *shard) unanswered(work int, end, gap time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.gapLocked(&s.tallies[work], end, gap)
}

// swapLocked moves the shard's data to spare, and leaves tallies empty.
func (s *shard) swapLocked() { s.tallies, s.spare = s.spare, s.tallies }

// earlier returns the earlier of two times, either of which may be never.
func earlier(a, b time.Duration) time.Duration {
	if a == never || (b != never && b < a) {
		return b
	}
	return a
}
