package traffic

import "time"

// stragglerKey identifies the calls of one workload that were open at the end of one phase.
type stragglerKey struct{ phase, work int }

// addStragglerLocked counts a call that ends now for each phase that has ended since the call was due.
// failure is empty if the call succeeded.
func (s *shard) addStragglerLocked(work int, due, latency time.Duration, failure string) {
	for phase := len(s.phaseEnds) - 1; phase >= 0 && due < s.phaseEnds[phase]; phase-- {
		key := stragglerKey{phase, work}
		if s.stragglers[key] == nil {
			s.stragglers[key] = &Counts{Hist: newPacked()}
		}
		counts := s.stragglers[key]
		if failure != "" {
			counts.addErrors(map[string]int64{failure: 1})
			continue
		}
		counts.Good++
		recordIn(counts.Hist, latency)
	}
}

// collectStragglers gives each phase the stragglers of all shards.  It takes no shard locks, so all
// calls must have ended.
func (r *Recorder) collectStragglers() {
	for i := range r.shards {
		for key, counts := range r.shards[i].stragglers {
			phase, work := &r.phases[key.phase], r.opts.Works[key.work]
			if phase.Stragglers == nil {
				phase.Stragglers = map[string]Counts{}
			}
			if ofOtherShards, found := phase.Stragglers[work]; found {
				counts.merge(&ofOtherShards)
			}
			phase.Stragglers[work] = *counts
		}
	}
}
