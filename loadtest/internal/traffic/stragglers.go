package traffic

import "time"

// stragglerKey identifies the calls of one workload that were open at the end of one span.
type stragglerKey struct {
	spanEnd time.Duration
	work    int
}

// addStragglerLocked counts a call that ends now for each span that has ended since the call was due.
func (s *shard) addStragglerLocked(work int, due, latency time.Duration, o outcome) {
	for i := len(s.spanEnds) - 1; i >= 0 && due < s.spanEnds[i]; i-- {
		key := stragglerKey{s.spanEnds[i], work}
		if s.stragglers[key] == nil {
			s.stragglers[key] = &Counts{Hist: newPacked()}
		}
		counts := s.stragglers[key]
		if o.failure == "" {
			counts.Good++
		} else {
			counts.addErrors(map[string]int64{o.failure: 1})
		}
		if o.hasLatency() {
			recordIn(counts.Hist, latency)
		}
	}
}

// addOpenGapLocked notes a gap for each span that has ended since the gap began.
func (s *shard) addOpenGapLocked(end, gap time.Duration) {
	for i := len(s.spanEnds) - 1; i >= 0 && end-gap < s.spanEnds[i]; i-- {
		s.openGaps[i] = max(s.openGaps[i], gap)
	}
}

// endSpanLocked notes the end of a phase or another span.  Spans that end together share their stragglers.
func (s *shard) endSpanLocked(now time.Duration) {
	if len(s.spanEnds) == 0 || s.spanEnds[len(s.spanEnds)-1] < now {
		s.spanEnds = append(s.spanEnds, now)
		s.openGaps = append(s.openGaps, 0)
	}
}

// collectStragglers adds up the stragglers of all shards, and gives each phase its own.  It takes no shard
// locks, so all calls must have ended.
func (r *Recorder) collectStragglers() map[time.Duration]map[string]Counts {
	all := map[time.Duration]map[string]Counts{}
	for i := range r.shards {
		for key, counts := range r.shards[i].stragglers {
			if all[key.spanEnd] == nil {
				all[key.spanEnd] = map[string]Counts{}
			}
			ofSpan, work := all[key.spanEnd], r.opts.Works[key.work]
			if ofOtherShards, found := ofSpan[work]; found {
				counts.merge(&ofOtherShards)
			}
			ofSpan[work] = *counts
		}
	}
	for i, phase := range r.phases {
		r.phases[i].Stragglers = all[phase.To]
	}
	return all
}

// collectOpenGaps returns the longest gap of any shard for the end of each span.  All calls must have ended.
func (r *Recorder) collectOpenGaps() map[time.Duration]time.Duration {
	longest := map[time.Duration]time.Duration{}
	for i := range r.shards {
		s := &r.shards[i]
		for j, end := range s.spanEnds {
			longest[end] = max(longest[end], s.openGaps[j])
		}
	}
	return longest
}
