package report

import (
	"cmp"
	"math"
	"slices"
)

// The thresholds of [Report.MeasureRecovery].
const (
	degradedFactor = 2
	p99SlackMicros = 10_000 // scheduling noise that does not count as degradation
	gapSlackMillis = 100
	stableSeconds  = 1
	minExpected    = 4    // calls that an interval must expect for its throughput to count
	byChance       = 1e-6 // probability below which failed or slow calls are not the normal ones
	inFlight       = 0.05 // seconds; a fault also delays calls that began just before it
)

// MeasureRecovery sets the RecoveryMS of each fault: the time from its injection until the end of the
// last degraded interval that belongs to it.  Those are the ones until the fault is healed and has
// settled, since a restarted server may be cold; all that follow until service has been normal for a
// second; and all with errors up to the next fault.  Its resolution is one interval.
//
// The intervals before the first fault define what is normal; without a successful call in them,
// recovery is not measured.  An interval is degraded if its p99, longest gap or error rate is over
// twice the normal one, or its throughput under half.  If some calls normally fail or are slow, what
// they can cause by chance does not count.  An open loop counts latency from when a call was due, so
// intervals stay degraded until the backlog is gone.
func (r *Report) MeasureRecovery() {
	limits, known := r.normalLimits()
	degraded := slices.DeleteFunc(limits.withoutTail(r.Intervals), func(v Interval) bool { return limits.hold(v, r.Load) })
	degraded = append(degraded, r.silences(limits)...)
	slices.SortStableFunc(degraded, func(a, b Interval) int { return cmp.Compare(a.To, b.To) })
	for i, f := range r.Faults {
		r.Faults[i].RecoveryMS = nil
		if known {
			r.Faults[i].RecoveryMS = new(r.recovery(f, degraded, limits))
		}
	}
}

// silences returns the unusually long periods in which a closed loop got no reply.  For a slow method,
// no single interval expects enough replies to be starved.
func (r *Report) silences(limits serviceLimits) (long []Interval) {
	if len(r.Faults) == 0 || r.Load.asked(0) != nil || limits.closedRate == 0 {
		return nil
	}
	normal, from := minExpected/limits.closedRate, 0.0
	for _, v := range r.Intervals {
		switch {
		case v.replies() > 0:
			from = v.To
		case v.To <= r.Faults[0].At:
			normal = max(normal, v.To-from)
		case v.To <= r.Load.DurationS && v.To-from > degradedFactor*normal:
			long = append(long, Interval{From: from, To: v.To})
		}
	}
	return long
}

// serviceLimits separate normal intervals from degraded ones.
type serviceLimits struct {
	p99Micros, gapMillis float64
	errorRate            float64 // normal share of failed calls
	closedRate           float64 // normal throughput of a closed loop
	slowShare            float64 // normal share of the successful calls that take longer than p99Micros
	tailMicros           float64 // limit for those
}

func (r *Report) normalLimits() (limits serviceLimits, known bool) {
	var normal []Interval
	var p50s, p99s, gaps []float64
	var good, failed, replies, length, slowest float64
	for _, v := range r.Intervals {
		if len(r.Faults) == 0 || v.To > r.Faults[0].At {
			break
		}
		good, failed, replies, length = good+float64(v.Good), failed+float64(v.Failed()), replies+float64(v.replies()), v.To
		if v.Good > 0 {
			p99s, gaps = append(p99s, v.Latency.P99), append(gaps, v.GapMS)
			normal, p50s, slowest = append(normal, v), append(p50s, v.Latency.P50), max(slowest, v.Latency.Max)
		}
	}
	if good == 0 {
		return limits, false
	}
	limit := func(values []float64, slack float64) float64 {
		slices.Sort(values)
		normal := quantile(values, 0.9) // not the maximum, which one outlier would set
		return max(normal*degradedFactor, normal+slack)
	}
	limits = serviceLimits{
		p99Micros: limit(p99s, p99SlackMicros), gapMillis: limit(gaps, gapSlackMillis),
		errorRate: failed / (good + failed), closedRate: replies / length, tailMicros: slowest * degradedFactor,
	}
	for _, v := range normal {
		limits.slowShare += limits.slowCalls(v) / good
	}
	if offered := r.Load.asked(0); offered != nil && *offered > 0 {
		// Uneven latency scatters the replies of an open loop, at worst as if they came at random.
		slices.Sort(p50s)
		scatter := degradedFactor * (slowest - quantile(p50s, 0.5)) / 1e3
		limits.gapMillis = max(limits.gapMillis, min(scatter, -math.Log(byChance)*1e3 / *offered))
	}
	if failed > 0 { // several calls in a row may fail by chance, and their gap is normal
		spacing := quantile(p99s, 0.5) / 1e3
		if offered := r.Load.asked(0); offered != nil && *offered > 0 {
			spacing = 1e3 / *offered
		}
		limits.gapMillis += spacing * math.Log(byChance) / math.Log(limits.errorRate)
	}
	return limits, true
}

func (l serviceLimits) hold(v Interval, load Load) bool {
	rate := l.closedRate
	if offered := load.asked((v.From + v.To) / 2); offered != nil {
		rate = *offered * (1 - l.errorRate)
	}
	length := min(v.To, load.DurationS) - v.From
	// A new phase can cut off a sliver, in which no call needs to end.
	starved := length*1e6 > l.p99Micros && rate*length >= minExpected && float64(v.replies()+l.normalFailures(v)) < rate*length/degradedFactor
	return !starved && v.Latency.P99 <= l.p99Micros && v.GapMS <= l.gapMillis && l.normalFailures(v) == v.Failed()
}

// normalFailures returns the failed calls of an interval if the normal error rate explains them, and
// otherwise 0.
func (l serviceLimits) normalFailures(v Interval) int64 {
	if likely(float64(v.Failed()), float64(v.ended()), l.errorRate) {
		return v.Failed()
	}
	return 0
}

// likely reports whether it is normal that some of the calls do what a share p of all calls does.
func likely(some, calls, p float64) bool {
	share := some / calls
	if some == 0 || share <= degradedFactor*p {
		return true
	}
	// The Chernoff bound of the binomial distribution's tail.
	divergence := share * math.Log(share/p)
	if share < 1 {
		divergence += (1 - share) * math.Log((1-share)/(1-p))
	}
	return math.Exp(-calls*divergence) > byChance
}

// slowCalls returns how many successful calls of an interval took longer than the limit of the p99.
func (l serviceLimits) slowCalls(v Interval) (n float64) {
	if v.Latency.Max <= l.p99Micros {
		return 0
	}
	h, _ := v.Latency.Decode()
	if h == nil { // without a histogram, only the slowest call is known
		return 1
	}
	for nanos, count := range h.ForEachBucket {
		if micros(nanos) > l.p99Micros {
			n += float64(count)
		}
	}
	return n
}

// withoutTail returns a copy of the intervals, without the p99 and gaps that the normal share of slow calls
// explains.  Slow intervals in a row are also tested together, since one alone may have too few calls to tell.
func (l serviceLimits) withoutTail(intervals []Interval) []Interval {
	intervals = slices.Clone(intervals)
	if l.slowShare == 0 {
		return intervals
	}
	for rest := intervals; len(rest) > 0; {
		n := slices.IndexFunc(rest, func(v Interval) bool { return v.Good > 0 && v.Latency.P99 <= l.p99Micros })
		if n < 0 {
			n = len(rest)
		}
		row := rest[:max(n, 1)]
		rest = rest[len(row):]
		var slow, calls float64
		for _, v := range row {
			slow, calls = slow+l.slowCalls(v), calls+float64(v.Good)
		}
		if !likely(slow, calls, l.slowShare) {
			continue
		}
		for i, v := range row {
			if v.Latency.Max <= l.p99Micros || v.Latency.Max > l.tailMicros || !likely(l.slowCalls(v), float64(v.Good), l.slowShare) {
				continue
			}
			if row[i].Latency.P99 = 0; v.GapMS <= v.Latency.Max/1e3 {
				row[i].GapMS = 0
			}
		}
	}
	return intervals
}

// recovery follows the chain of degraded intervals that starts at a fault.
func (r *Report) recovery(f Fault, degraded []Interval, limits serviceLimits) float64 {
	over := max(f.At+f.TookMS/1e3, f.Healed)
	next := math.Inf(1) // from when on trouble may be that of a later fault
	for _, other := range r.Faults {
		if other.At-inFlight > f.At && other.At >= over {
			next = min(next, other.At-inFlight)
		}
	}
	end, stable := f.At, min(over+max(r.Load.SettleS, stableSeconds), next)
	for _, v := range degraded {
		// A call is recorded when it ends, so the degradation began when its caller began to wait.
		began := min(v.From, v.To-max(v.GapMS/1e3, v.Latency.Max/1e6))
		// Clients avoid a failing member, so its errors may be seconds apart.  Unlike latency, they are no noise.
		failing := v.To <= next && limits.normalFailures(v) < v.Failed()
		if v.To > end && (began < stable || failing) {
			end, stable = v.To, max(stable, r.stableAt(v.To))
		}
	}
	if end > f.At && end >= min(r.Total.To, r.Load.DurationS) {
		return -1
	}
	return math.Round((end - f.At) * 1e3)
}

// stableAt returns the time up to which service that is normal at from must stay so.
func (r *Report) stableAt(from float64) float64 {
	for _, next := range r.Faults {
		if at := next.At - inFlight; at > from {
			return min(at, from+stableSeconds)
		}
	}
	return from + stableSeconds
}

// slowestRecovery returns the longest recovery time in microseconds, or why there is none.
func (r *Report) slowestRecovery() (us float64, unknown string) {
	if len(r.Faults) == 0 {
		return 0, "no fault was injected"
	}
	for _, f := range r.Faults {
		switch {
		case f.RecoveryMS == nil:
			return 0, "not measured: no call succeeded before the first fault"
		case *f.RecoveryMS < 0:
			return 0, "not recovered from " + f.label()
		}
		us = max(us, *f.RecoveryMS*1e3)
	}
	return us, ""
}

func (f Fault) recoveryCell() string {
	switch {
	case f.RecoveryMS == nil:
		return "-"
	case *f.RecoveryMS < 0:
		return "not recovered"
	}
	return formatMillis(*f.RecoveryMS)
}
