package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/measure"
)

// bench measures the rows of the table.
type bench struct {
	measure.Settings
	python    string
	halfRates map[language]float64 // the results of rate for the half load
}

func (b *bench) measureRow(ctx context.Context, s scenario) (row, error) {
	rate, err := b.rate(ctx, s)
	if err != nil {
		return row{}, err
	}
	rounds := 1
	if s.isRepeated() {
		rounds = b.Rounds
	}
	// The light load leaves the machine mostly idle, so the systems run side by side to save time.
	turns := [][]system{systems}
	if s.load == half {
		turns = [][]system{{pyroCluster}, {pyroTuned}, {grpcPlain}, {grpcTuned}}
	}

	r := row{scenario: s, rate: rate, cells: map[system]cell{}}
	for round := range rounds {
		due := schedule(rate, warmUp+b.Duration, uint64(round))
		for _, turn := range turns {
			tallies, err := b.runTogether(ctx, s, turn, due)
			if err != nil {
				return row{}, err
			}
			for i, name := range turn {
				fmt.Fprintf(os.Stderr, "%s: %s: %s\n", s, name, tallies[i])
				r.cells[name] = append(r.cells[name], tallies[i])
			}
		}
	}
	return r, nil
}

// schedule returns when each call is due, in seconds from the start.  The arrivals are random (Poisson),
// because at fixed intervals the fault would always meet round robin at the same point of its cycle.
func schedule(rate float64, length time.Duration, seed uint64) []float64 {
	random := rand.New(rand.NewPCG(seed, 0))
	var due []float64
	for at := 0.0; at < length.Seconds(); at += random.ExpFloat64() / rate {
		due = append(due, at)
	}
	return due
}

// runTogether runs a scenario on new deployments of some systems at the same time.  No load begins
// until all servers are up, since starting a process takes CPU time from the others.
func (b *bench) runTogether(ctx context.Context, s scenario, turn []system, due []float64) ([]tally, error) {
	deployments := make([]deployment, len(turn))
	for i, name := range turn {
		defer deployments[i].stop()
		if err := deployments[i].start(ctx, b, s, name); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}

	tallies := make([]tally, len(turn))
	failures := make([]error, len(turn))
	var running sync.WaitGroup
	for i, name := range turn {
		running.Go(func() {
			calls, err := deployments[i].runLoad(ctx, due, s.fault)
			if err == nil {
				tallies[i], err = count(calls, s.method)
			}
			if _, hitsAll := s.fault.ofServer(); hitsAll && err == nil {
				tallies[i].runs, err = deployments[i].countRuns(ctx)
			}
			if err != nil {
				failures[i] = fmt.Errorf("%s: %w", name, err)
			}
		})
	}
	running.Wait()
	return tallies, errors.Join(failures...)
}

// rate returns the calls per second of a row.  It measures the capacities once for each language.
func (b *bench) rate(ctx context.Context, s scenario) (float64, error) {
	if s.load == light {
		return lightRate, nil
	}
	if rate, isKnown := b.halfRates[s.language]; isKnown {
		return rate, nil
	}
	// The tuned gRPC is left out, because the queues of a saturated grpcio exceed its timeout for an attempt.
	lowest := math.Inf(1)
	for _, name := range []system{pyroCluster, grpcPlain} {
		capacity, err := b.capacity(ctx, s, name)
		if err != nil {
			return 0, fmt.Errorf("capacity of %s: %w", name, err)
		}
		fmt.Fprintf(os.Stderr, "%s: %s: capacity of %.0f calls/s\n", s.language, name, capacity)
		lowest = min(lowest, capacity)
	}
	b.halfRates[s.language] = math.Ceil(lowest / 2)
	return b.halfRates[s.language], nil
}

func (b *bench) capacity(ctx context.Context, s scenario, name system) (float64, error) {
	var d deployment
	defer d.stop()
	if err := d.start(ctx, b, s, name); err != nil {
		return 0, err
	}
	return d.measureCapacity(ctx)
}
