package report

// A point of a plot over time joins intervals until it has pointCalls calls, or covers pointSeconds.
// In a short run it covers less, so that there are about minPoints.
const (
	pointCalls   = 20
	pointSeconds = 2
	minPoints    = 10
)

// joinedIntervals returns the intervals, with those joined that have too few calls for a point of their own.
// share is the part of the offered rate that the report covers, which is below 1 for one workload of a mix.
func (r *Report) joinedIntervals(share float64) []Interval {
	var joined []Interval
	for rest := r.Intervals; len(rest) > 0; {
		end := 1
		for end < len(rest) && r.canJoin(rest[0], rest[end]) {
			end++
		}
		for _, group := range r.groupIntoPoints(rest[:end], share) {
			joined = append(joined, joinIntervals(group))
		}
		rest = rest[end:]
	}
	return joined
}

// canJoin reports whether two intervals belong to the same phase, and have the same offered rate.
func (r *Report) canJoin(a, b Interval) bool {
	return a.Phase == b.Phase && r.offeredIn(a) == r.offeredIn(b)
}

// offeredIn returns the offered rate of an interval.  It is 0 in a closed loop, and after the load.
func (r *Report) offeredIn(v Interval) float64 {
	if rate := r.Load.asked(v.middle()); rate != nil {
		return *rate
	}
	return 0
}

// groupIntoPoints divides successive intervals into the groups that each make one point.
func (r *Report) groupIntoPoints(intervals []Interval, share float64) [][]Interval {
	const full = 1 - 1e-6 // allows for rounding
	var groups [][]Interval
	first := 0
	for i := range intervals {
		if r.fullness(intervals[first:i+1], share) >= full {
			groups = append(groups, intervals[first:i+1])
			first = i + 1
		}
	}
	remainder := intervals[first:]
	if len(remainder) == 0 {
		return groups
	}
	if len(groups) == 0 || r.fullness(remainder, share) >= 0.5 {
		return append(groups, remainder)
	}
	last := len(groups) - 1
	groups[last] = intervals[first-len(groups[last]):]
	return groups
}

// fullness returns how much of a point some intervals make, where 1 is enough.  It also counts the calls that
// should have ended in them.  Otherwise the empty intervals of an outage would be joined with the burst of
// replies that follows, and the outage would vanish from the plot.
func (r *Report) fullness(group []Interval, share float64) float64 {
	length := group[len(group)-1].To - group[0].From
	rate := share * r.offeredIn(group[0])
	if rate == 0 {
		rate = perSecond(r.Total.ended(), r.Total.To)
	}
	var calls float64
	for _, v := range group {
		calls += float64(v.ended())
	}
	longest := min(pointSeconds, r.Total.To/minPoints)
	if length >= longest {
		return 1
	}
	return max(calls/pointCalls, rate*length/pointCalls, length/longest)
}

// joinIntervals adds up successive intervals.
func joinIntervals(group []Interval) Interval {
	if len(group) == 1 {
		return group[0]
	}
	sum := Interval{From: group[0].From, To: group[len(group)-1].To, Phase: group[0].Phase}
	sum.Errors = map[string]int64{}
	var replies float64
	var latencies []Latency
	for _, v := range group {
		replies += float64(v.replies())
		sum.Good += v.Good
		for kind, n := range v.Errors {
			sum.Errors[kind] += n
		}
		latencies = append(latencies, v.Latency)
	}
	sum.Latency = sumLags(latencies) // a report without histograms can still be plotted
	if length := sum.To - sum.From; length > 0 {
		sum.Rate = min(replies/length, maxNumber)
	}
	return sum
}
