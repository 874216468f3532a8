package report

import (
	"cmp"
	"math"
	"slices"
)

// The limits that separate normal service from degraded service.
const (
	slowFactor = 1.5 // multiple of a normal latency quantile
	// extremeFactor multiplies the normal slowest call, longest gap and error rate, and divides the
	// normal throughput.
	extremeFactor   = 2
	slowSlackMicros = 10_000 // scheduling noise that does not count as degradation
	gapSlackMillis  = 100
	manyCalls       = 10   // from this many calls in an interval, a single extreme call is noise
	minExpected     = 4    // replies that must be missing for a silence to count
	byChance        = 1e-6 // failures that are less likely than this count as abnormal
	// trialSeconds is the span that counts as one trial in a test of significance, however many calls
	// it has, since a single hiccup delays all of them.
	trialSeconds = 0.1
	// maxTrialsByChance limits the trials of an interval whose slow median may be a coincidence.  It is
	// the number that an interval has in a run of a minute.  With fewer, a brief slowdown would be missed.
	maxTrialsByChance  = 2.5
	minNormalIntervals = 10 // see canAllowForChance
)

// A degradation is a span in which service was not normal.
type degradation struct {
	began, ended float64 // began is the start of the affected calls
	evidence     evidence
}

// evidence is how a degradation differs from the noise of a service.
type evidence int

const (
	brief   evidence = iota // looks like noise, so only its timing links it to a fault
	lasting                 // significant and long enough
	failing                 // calls failed
)

// normalService describes the intervals before the first fault.
type normalService struct {
	load       Load
	hasSpikes  bool // all steps of the load that are higher than the first are spikes
	intervals  []Interval
	latency    Latency // latency over all these intervals
	errorRate  float64 // share of failed calls
	closedRate float64 // throughput of a closed loop
	gapLimit   float64 // in milliseconds

	isSumOfMix      bool // the calls are those of several workloads, each of which is also evaluated alone
	isDrawnAtRandom bool // the calls are those of one workload of a mix, so their number varies by chance
}

// normalService returns false if no call succeeded before the first fault.
func (r *Report) normalService() (normal normalService, known bool) {
	normal = normalService{load: r.Load, hasSpikes: r.hasSpikes(), intervals: r.intervalsEnding(math.Inf(-1), r.Faults[0].At)}
	var latencies []Latency
	var good, failed, replies, longestGap float64
	for _, v := range normal.intervals {
		good += float64(v.Good)
		failed += float64(v.Failed())
		replies += float64(v.replies())
		longestGap = max(longestGap, v.GapMS)
		latencies = append(latencies, v.Latency)
	}
	if good == 0 {
		return normal, false
	}
	normal.latency = sumLags(latencies)
	normal.errorRate = failed / (good + failed)
	normal.closedRate = replies / normal.intervals[len(normal.intervals)-1].To
	normal.gapLimit = normal.limitOfGaps(longestGap)
	return normal, true
}

// intervalsEnding returns the intervals that end after from, and by to.
func (r *Report) intervalsEnding(from, to float64) []Interval {
	firstAfter := func(at float64) int {
		if i := slices.IndexFunc(r.Intervals, func(v Interval) bool { return v.To > at }); i >= 0 {
			return i
		}
		return len(r.Intervals)
	}
	first := firstAfter(from)
	return r.Intervals[first:max(first, firstAfter(to))]
}

// limitOfGaps returns the longest gap that is normal, given the longest one before the first fault.
func (n normalService) limitOfGaps(longest float64) float64 {
	limit := max(longest*extremeFactor, longest+gapSlackMillis)
	spacing := n.latency.P99 / 1e3 // milliseconds between the calls of one caller
	if offered := n.load.asked(0); offered != nil && *offered > 0 {
		spacing = 1e3 / *offered
		// Uneven latency scatters the replies of an open loop, at worst as if they came at random.
		scatter := extremeFactor * (n.latency.Max - n.latency.P50) / 1e3
		limit = max(limit, min(scatter, -math.Log(byChance)*spacing))
	}
	if n.errorRate > 0 { // several calls in a row may fail by chance, and their gap is normal
		limit += spacing * math.Log(byChance) / math.Log(n.errorRate)
	}
	return limit
}

// expectedRate returns the successful calls a second that are normal at a time.
func (n normalService) expectedRate(at float64) float64 {
	offered := n.load.asked(at)
	if offered == nil {
		return n.closedRate
	}
	lowest := *offered
	if n.load.Generators > 1 { // those that began later or earlier may be in another step
		ofLatest, ofEarliest := n.load.asked(at-n.load.From), n.load.asked(at+n.load.DurationS-n.load.end())
		lowest = min(lowest, *ofLatest, *cmp.Or(ofEarliest, offered))
	}
	return lowest * (1 - n.errorRate)
}

// lastingSeconds returns how long a degradation must be to count as lasting.  In a closed loop with few
// callers that is longer, because there one slow call stops all replies.
func (n normalService) lastingSeconds() float64 {
	if n.load.asked(0) == nil && n.load.Callers > 0 {
		return stableSeconds * max(1, minExpected/float64(n.load.Callers))
	}
	return stableSeconds
}

// extremes returns the intervals with more failed calls than is normal, and those with a call or a gap
// that is far longer than any before the first fault.
func (n normalService) extremes(intervals []Interval) []degradation {
	var found []degradation
	for _, v := range intervals {
		d := degradation{began: v.waitBegan(), ended: v.To}
		switch {
		case !likely(float64(v.Failed()), float64(v.ended()), n.errorRate):
			d.evidence = failing
			found = append(found, d)
		case n.hasExtremeCalls(v) || n.hasExtremeGap(v):
			found = append(found, d)
		}
	}
	return found
}

// waitBegan returns when the callers of an interval began to wait, since a call is recorded when it ends.
func (v Interval) waitBegan() float64 { return min(v.From, v.To-max(v.GapMS/1e3, v.Latency.Max/1e6)) }

// hasExtremeCalls reports whether an interval has calls that are far slower than any normal one.  One
// among many does not count, since a long tail sets a new record now and then.
func (n normalService) hasExtremeCalls(v Interval) bool {
	limit := max(n.latency.Max*extremeFactor, n.latency.Max+slowSlackMicros)
	if v.Latency.Max <= limit {
		return false
	}
	if n.expectedRate(v.From)*(v.To-v.From) < manyCalls {
		return true
	}
	h, _ := v.Latency.Decode()
	if h == nil { // without a histogram, only the slowest call is known
		return true
	}
	return callsAbove(h, limit*nanosPerMicro).hits > 1
}

// hasExtremeGap reports whether an interval has a gap that is far longer than any normal one.  In a
// closed loop a gap is usually just the latency of a call, which hasExtremeCalls evaluates.
func (n normalService) hasExtremeGap(v Interval) bool {
	isOneCall := n.load.asked(0) == nil && v.GapMS <= v.Latency.Max/1e3
	return v.GapMS > n.gapLimit && !isOneCall
}

// likely reports whether some hits among calls are plausible if the normal probability of a hit is
// p.
func likely(some, calls, p float64) bool {
	share := some / calls
	if some == 0 || share <= extremeFactor*p {
		return true
	}
	return chanceOfShare(share, calls, p) > byChance
}

// chanceOfShare bounds the probability that at least a share of some calls are hits, if each is one with the
// probability p.  It is the Chernoff bound of the binomial distribution's tail.
func chanceOfShare(share, calls, p float64) float64 {
	if share <= p {
		return 1
	}
	divergence := share * math.Log(share/p)
	if share < 1 {
		divergence += (1 - share) * math.Log((1-share)/(1-p))
	}
	return math.Exp(-calls * divergence)
}

// silences returns the unusually long periods in which a closed loop got no reply.  For a slow method,
// intervals without a reply are too common for a row of them to be significant.
func (n normalService) silences(intervals []Interval) []degradation {
	if n.load.asked(0) != nil {
		return nil
	}
	var found []degradation
	usual, from := minExpected/n.closedRate, 0.0
	for i, v := range intervals {
		switch silence := v.To - from; {
		case v.replies() > 0:
			from = v.To
		case i < len(n.intervals):
			usual = max(usual, silence)
		case v.To <= n.load.end() && silence > extremeFactor*usual:
			d := degradation{began: from, ended: v.To}
			if silence >= n.lastingSeconds() {
				d.evidence = lasting
			}
			found = append(found, d)
		}
	}
	return found
}

// A symptom examines an interval.  It returns the trials that the interval counts as, all of which are
// hits if it has the symptom.
type symptom func(v Interval) tally

func (examine symptom) each(intervals []Interval) []tally {
	results := make([]tally, len(intervals))
	for i, v := range intervals {
		results[i] = examine(v)
	}
	return results
}

// symptoms returns the signs of degradation that need a test of significance, since normal intervals
// have them too.
func (n normalService) symptoms() []symptom {
	isSlow := func(micros, normal float64) bool { return micros > slowAbove(normal) }
	trials := func(v Interval) float64 {
		if v.From >= n.load.DurationS { // after the load only the slowest calls are left
			return 0
		}
		return min((v.To-v.From)/trialSeconds, float64(v.Good))
	}
	// A slow median affects most of a long interval, while a slow tail may be a single hiccup in it.  But if
	// many normal calls are slow, as in a mix with a slow task, a slow median may be a coincidence too.
	normalShare := n.shareOfSlowCalls(n.latency)
	trialsOfMedian := func(v Interval) float64 {
		share := 0.5
		if isSlow(v.Latency.P50, n.latency.P50) {
			share = max(share, n.shareOfSlowCalls(v.Latency))
		}
		mayBeChance := n.canAllowForChance() && normalShare > 0 && chanceOfShare(share, float64(v.Good), normalShare) > significance
		switch {
		case !mayBeChance:
			return trials(v)
		case n.isSumOfMix: // this hides nothing, since each workload is evaluated by itself too
			return min(trials(v), 1)
		}
		return min(trials(v), maxTrialsByChance)
	}
	return []symptom{
		func(v Interval) tally { return outcome(isSlow(v.Latency.P50, n.latency.P50), trialsOfMedian(v)) },
		func(v Interval) tally { return outcome(isSlow(v.Latency.P90, n.latency.P90), min(trials(v), 1)) },
		func(v Interval) tally { return outcome(isSlow(v.Latency.P99, n.latency.P99), min(trials(v), 1)) },
		n.starvation,
	}
}

// canAllowForChance reports whether the normal time has enough intervals for each to count as fewer trials.
// With too few normal trials, not even a clear degradation would be significant.
func (n normalService) canAllowForChance() bool { return len(n.intervals) >= minNormalIntervals }

// slowAbove returns the latency above which a quantile counts as slow.  Both are in microseconds.
func slowAbove(normal float64) float64 { return max(normal*slowFactor, normal+slowSlackMicros) }

// shareOfSlowCalls returns the share of some calls that would count as a slow median.
func (n normalService) shareOfSlowCalls(calls Latency) float64 {
	h, _ := calls.Decode()
	if h == nil {
		return 0
	}
	return callsAbove(h, slowAbove(n.latency.P50)*nanosPerMicro).share()
}

// starvation is the symptom of an interval with under half of the normal replies.
func (n normalService) starvation(v Interval) tally {
	length := max(0, min(v.To, n.load.end())-max(v.From, n.load.From))
	rate := n.expectedRate(v.From + length/2)
	if n.hasSpikes {
		// The replies follow a spike only after the latency of a call, which would make a slow method look starved.
		rate = min(rate, n.expectedRate(0))
	}
	expected := rate * length
	trials := min(length/trialSeconds, expected)
	if n.isDrawnAtRandom && n.canAllowForChance() && chanceOfHalf(expected) > significance {
		trials = min(trials, 1)
	}
	return outcome(float64(v.replies()) < expected/extremeFactor, trials)
}

// chanceOfHalf bounds the probability that at most half of the expected calls are made, if they come at random.
// It is the Chernoff bound of the Poisson distribution's tail.
func chanceOfHalf(expected float64) float64 {
	return math.Exp(-expected * (1 - math.Ln2) / 2)
}

func outcome(hit bool, trials float64) tally {
	if hit {
		return tally{hits: trials, trials: trials}
	}
	return tally{trials: trials}
}

// stretches returns the intervals that have a symptom, within stretches that have it significantly
// more often than the normal intervals.
func (n normalService) stretches(intervals []Interval) []degradation {
	symptoms := n.symptoms()
	var found []degradation
	for _, examine := range symptoms {
		normal, results := sumOf(examine.each(n.intervals)), examine.each(intervals)
		// Bonferroni's correction, since a stretch can have any of the symptoms, and begin at any trial.
		level := significance / (float64(len(symptoms)) * max(1, sumOf(results).trials))
		isSignificant := func(stretch tally) bool { return stretch.chanceOfExcess(normal) <= level }
		search := stretchSearch{normal: normal, rises: risesOfSymptoms, isSignificant: isSignificant}
		for _, stretch := range search.find(intervals, results) {
			found = append(found, n.degradationsOf(stretch)...)
		}
	}
	return found
}

// degradationsOf returns a degradation for each interval of a significant stretch.
func (n normalService) degradationsOf(stretch []Interval) []degradation {
	var seconds float64
	for _, v := range stretch {
		seconds += v.To - v.From
	}
	kind := brief
	if math.Round(seconds*1e3) >= n.lastingSeconds()*1e3 {
		kind = lasting
	}
	var found []degradation
	for _, v := range stretch {
		found = append(found, degradation{began: v.From - n.latency.P50/1e6, ended: v.To, evidence: kind})
	}
	return found
}

// failingStretches returns the intervals with failed calls, within stretches that have more of them than
// the normal error rate explains.  At a low rate, a single interval has too few calls to show that.
func (n normalService) failingStretches(intervals []Interval) []degradation {
	if n.errorRate == 0 {
		return nil // every failure is among the extremes
	}
	failures := symptom(func(v Interval) tally { return tally{hits: float64(v.Failed()), trials: float64(v.ended())} })
	before := failures.each(n.intervals)
	normal, burst := sumOf(before), burstSize(before)
	search := stretchSearch{normal: normal, rises: risesOfFailures, isSignificant: func(stretch tally) bool {
		stretch = stretch.dividedBy(burst)
		// The first test is strict enough for a stretch that may begin anywhere.  The second allows for a
		// normal error rate that is known only from a few failures.
		return !likely(stretch.hits, stretch.trials, n.errorRate) && stretch.chanceOfExcess(normal.dividedBy(burst)) <= significance
	}}
	var found []degradation
	for _, v := range slices.Concat(search.find(intervals, failures.each(intervals))...) {
		found = append(found, degradation{began: v.waitBegan(), ended: v.To, evidence: failing})
	}
	return found
}
