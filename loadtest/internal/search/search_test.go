package search

import (
	"errors"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
)

var options = Options{Start: 100, Min: 1, Max: 1e7, Precision: 0.05}

func find(opts Options, passes func(rate float64) bool) (s report.Search, err error) {
	err = Run(&s, opts, func(rate float64) (report.Trial, error) { return report.Trial{Rate: rate, OK: passes(rate)}, nil })
	return s, err
}

// The search must find a threshold, even if any one of its trials gives the wrong result.
func TestFindsThreshold(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 1))
	for range 50 {
		capacity, opts := math.Floor(math.Pow(10, 6*rng.Float64())), options
		opts.Precision = []float64{0.01, 0.05, 0.5}[rng.IntN(3)]
		for wrong := range 20 {
			n := 0
			s, err := find(opts, func(rate float64) bool { n++; return (rate <= capacity) != (n == wrong) })
			if err != nil || s.Rate > capacity || s.Rate*(1+opts.Precision) < capacity || s.Limit != report.LimitSLO {
				t.Fatalf("capacity %v, precision %v, trial %d wrong: got %v, %s, %v", capacity, opts.Precision, wrong, s.Rate, s.Limit, err)
			}
		}
	}
}

func TestEdges(t *testing.T) {
	t.Parallel()
	if s, err := find(options, func(float64) bool { return false }); err != nil || s.Rate != 0 {
		t.Errorf("nothing passes: got %v, %v", s.Rate, err)
	}
	for _, highest := range []float64{7, 1234} {
		opts := options
		opts.Max = highest
		if s, err := find(opts, func(rate float64) bool { return rate <= highest }); err != nil || s.Rate != highest || s.Limit != report.LimitMaxRate {
			t.Errorf("up to %v: got %v, %s, %v", highest, s.Rate, s.Limit, err)
		}
	}
	capacity := 1e6
	if s, err := find(options, func(rate float64) bool { capacity *= 0.97; return rate < capacity }); err == nil && s.Rate > capacity*1.2 {
		t.Errorf("degrading target: got %v, but it ended at %v", s.Rate, capacity)
	}
	var s report.Search
	broken := errors.New("broken")
	if err := Run(&s, options, func(float64) (report.Trial, error) { return report.Trial{}, broken }); err != broken || s.Limit != report.LimitUnfinished {
		t.Errorf("failing trial: got %s, %v", s.Limit, err)
	}
}

func TestGeneratorLimit(t *testing.T) {
	t.Parallel()
	for want, g := range map[string]report.Generator{"of its CPUs": {CPUFrac: 0.9}, "scheduling lag": {Lag: report.Latency{P99: 800}}} {
		got, detail := limit([]report.Trial{{Rate: 100, Generator: g, Latency: report.Latency{P99: 1000}}}, 100, options)
		if got != report.LimitGenerator || !strings.Contains(detail, want) {
			t.Errorf("got %s, %q; want %q", got, detail, want)
		}
	}
}
