package report

import "math"

// significance is the probability with which a test may take noise for a difference.
const significance = 0.01

// tally counts the trials in which something happened.  The numbers are weighted, so they need not be whole.
type tally struct{ hits, trials float64 }

func (t tally) plus(other tally) tally { return tally{t.hits + other.hits, t.trials + other.trials} }

func (t tally) share() float64 {
	if t.trials == 0 {
		return 0
	}
	return t.hits / t.trials
}

// dividedBy returns the equivalent tally of independent trials, if the hits of t come in bursts of
// the given size.
func (t tally) dividedBy(burst float64) tally { return tally{t.hits / burst, t.trials / burst} }

// chanceOfExcess returns the p-value of Fisher's exact test, one-sided: the probability that t
// would get at least its number of hits if the trials of both tallies were alike.
func (t tally) chanceOfExcess(normal tally) float64 {
	if t.share() <= normal.share() {
		return 1
	}
	trials, normalTrials := math.Round(t.trials), math.Round(normal.trials)
	hits := math.Round(t.hits)
	allHits := hits + math.Round(normal.hits)
	ways := logChoose(trials+normalTrials, allHits)
	chance := 0.0
	for k := hits; k <= min(allHits, trials); k++ {
		term := math.Exp(logChoose(trials, k) + logChoose(normalTrials, allHits-k) - ways)
		chance += term
		if term <= 1e-9*chance { // the terms only shrink from here on, and there may be millions
			break
		}
	}
	return chance
}

// logChoose returns the logarithm of the binomial coefficient.
func logChoose(n, k float64) float64 {
	logFactorial := func(n float64) float64 {
		value, _ := math.Lgamma(n + 1)
		return value
	}
	return logFactorial(n) - logFactorial(k) - logFactorial(n-k)
}

// burstSize estimates how many hits come together, from the tallies of successive spans of each of some
// runs.  One stall makes many calls slow, which are then only one piece of evidence.  It is the ratio of
// the variance between the spans to that of independent trials (the design effect), and at least 1.
func burstSize(runs ...[]tally) float64 {
	var observed, independent float64
	for _, spans := range runs {
		if len(spans) < 2 {
			continue
		}
		total := sumOf(spans)
		share, n := total.share(), float64(len(spans))
		for _, span := range spans {
			deviation := span.hits - share*span.trials
			observed += deviation * deviation * n / (n - 1)
		}
		independent += total.hits * (1 - share)
	}
	if independent == 0 {
		return 1
	}
	return max(1, observed/independent)
}

func sumOf(tallies []tally) tally {
	var sum tally
	for _, t := range tallies {
		sum = sum.plus(t)
	}
	return sum
}
