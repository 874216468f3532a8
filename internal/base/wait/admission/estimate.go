package admission

import (
	"slices"
	"strings"
	"time"
)

const (
	maxSamples = 8    // latest service times that are kept for each method
	minSamples = 3    // a method with fewer samples does not count in the backlog
	maxMethods = 1024 // bounds memory, because callers choose the method names

	// A method that is always shed gets no new samples.  So its estimate expires after staleAfter
	// plus staleFactor times its mean.
	staleAfter  = 5 * time.Second
	staleFactor = 4
)

// estimate summarizes the latest service times of a method.
type estimate struct{ shortest, mean, longest time.Duration }

type samples struct {
	estimate
	ring    [maxSamples]time.Duration
	count   uint64
	expires time.Time
}

// serviceTimes has the samples of each method.
type serviceTimes map[string]*samples

// of returns the estimate for a method, which is zero if there is none or it has expired.
func (times serviceTimes) of(method string, now time.Time) estimate {
	if s := times[method]; s != nil && now.Before(s.expires) {
		return s.estimate
	}
	return estimate{}
}

// cost returns the method's longest sample, or unknown if there is none.  Expired samples count too,
// because the cost never sheds a call.
func (times serviceTimes) cost(method string, unknown time.Duration) time.Duration {
	if s := times[method]; s != nil {
		return s.longest
	}
	return unknown
}

func (times *serviceTimes) add(method string, took time.Duration, now time.Time) {
	s := (*times)[method]
	if s == nil {
		if *times == nil || len(*times) >= maxMethods {
			*times = make(serviceTimes)
		}
		s = new(samples)
		(*times)[strings.Clone(method)] = s
	}
	// Test for expiry at the call's start.  Otherwise the samples could expire during one slow call,
	// which would then be the only sample.
	if began := now.Add(-took); !began.Before(s.expires) {
		s.count = 0
	}
	s.ring[s.count%maxSamples] = took
	s.count++
	latest := s.ring[:min(s.count, maxSamples)]
	var sum time.Duration
	for _, d := range latest {
		sum += d
	}
	s.estimate = estimate{mean: sum / time.Duration(len(latest)), longest: slices.Max(latest)}
	if len(latest) >= minSamples {
		s.shortest = slices.Min(latest)
	}
	s.expires = now.Add(staleAfter + staleFactor*s.mean)
}
