package loadtest

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/parse"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/traffic"
)

// spike is a time in which the load has a higher rate, which the service need not sustain.
type spike struct {
	rate   float64
	at     time.Duration // time since the start of recording
	length time.Duration
}

func (s spike) end() time.Duration { return s.at + s.length }

// String returns the text that parseSpike reads.
func (s spike) String() string {
	return fmt.Sprintf("%s@%v+%v", strconv.FormatFloat(s.rate, 'f', -1, 64), s.at, s.length)
}

// spikeLabel names the spike with this index in the names of phases.
func spikeLabel(index int) string { return withRound("spike", index+1) }

// parseSpike parses RATE@WHEN+DURATION.
func parseSpike(text string) (spike, error) {
	rate, times, _ := strings.Cut(text, "@")
	at, length, hasLength := strings.Cut(times, "+")
	if !hasLength || strings.Contains(text, ",") {
		return spike{}, errors.New("write RATE@WHEN+DURATION, such as 2000@10s+5s, and repeat the flag for each spike")
	}
	var s spike
	var err error
	s.rate, err = strconv.ParseFloat(strings.TrimSpace(rate), 64)
	if err != nil || !(s.rate > 0) || math.IsInf(s.rate, 0) {
		return spike{}, errors.New("the rate must be calls per second above 0, as in 2000@10s+5s")
	}
	s.at, err = parse.Duration(at)
	if err != nil || s.at <= 0 {
		return spike{}, errors.New("the start must be a time above 0, as in 2000@10s+5s, because the calls before it define what is normal")
	}
	s.length, err = parse.Duration(length)
	if err != nil || s.length <= 0 {
		return spike{}, errors.New("the duration must be a time above 0, as in 2000@10s+5s")
	}
	return s, nil
}

// parseSpikes parses --spike.  It needs the steps of --rate.
func (c *Config) parseSpikes() error {
	if len(c.Spike) == 0 {
		return nil
	}
	if c.Rate == "" {
		return errors.New("--spike raises the rate of an open loop: give the normal rate with --rate")
	}
	if len(c.steps) > 1 {
		return errors.New("--spike cannot be combined with steps in --rate: give one rate")
	}
	var errs []error
	var spikes []spike
	for _, text := range c.Spike {
		s, err := parseSpike(text)
		if err == nil {
			err = c.checkSpike(s)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("--spike %q: %w", text, err))
			continue
		}
		spikes = append(spikes, s)
	}
	slices.SortStableFunc(spikes, func(a, b spike) int { return cmp.Compare(a.at, b.at) })
	for i := 1; i < len(spikes); i++ {
		if spikes[i].at < spikes[i-1].end() {
			errs = append(errs, fmt.Errorf("--spike %s overlaps --spike %s: let one end before the other begins", spikes[i], spikes[i-1]))
		}
	}
	if len(errs) == 0 && len(c.steps) == 1 {
		c.spikes = spikes
	}
	return errors.Join(errs...)
}

// minLoadAfterSpike is how long the load must go on after a spike has settled.  With less, one slow call at the
// end could pass for a service that has not recovered.
const minLoadAfterSpike = 3 * time.Second

// checkSpike refuses a spike that does not fit the load.
func (c *Config) checkSpike(s spike) error {
	if len(c.steps) == 0 {
		return nil // --rate has an error of its own
	}
	normal := c.steps[0]
	if s.rate <= normal.Rate {
		return fmt.Errorf("its rate must be above that of --rate, which is %g", normal.Rate)
	}
	// Huge times would overflow a sum, so these are differences.
	leavesLoadAfter := s.at < normal.For && s.length <= normal.For-s.at-c.Settle-minLoadAfterSpike
	if !leavesLoadAfter {
		return fmt.Errorf("the load of %v must go on for %v after the spike and the %v of --settle, or no recovery can show: run for longer",
			normal.For, minLoadAfterSpike, c.Settle)
	}
	return nil
}

// offeredSteps returns the steps of --rate, with the spikes as steps of their own.
func (c *Config) offeredSteps() []traffic.Step {
	if len(c.spikes) == 0 {
		return c.steps
	}
	normal := c.steps[0]
	var steps []traffic.Step
	var from time.Duration
	for _, s := range c.spikes {
		if s.at > from {
			steps = append(steps, traffic.Step{Rate: normal.Rate, For: s.at - from})
		}
		steps = append(steps, traffic.Step{Rate: s.rate, For: s.length})
		from = s.end()
	}
	return append(steps, traffic.Step{Rate: normal.Rate, For: normal.For - from})
}

// isInSpanOfSpike reports whether a time lies between the start of a spike and --settle after its end.
func (c *Config) isInSpanOfSpike(at time.Duration) bool {
	return slices.ContainsFunc(c.spikes, func(s spike) bool { return s.at <= at && at < s.end()+c.Settle })
}

// doubtCallersForSpikes returns a warning if the calls of a spike can occupy all callers.
func (c *Config) doubtCallersForSpikes() []string {
	if len(c.spikes) == 0 {
		return nil
	}
	highest := slices.MaxFunc(c.spikes, func(a, b spike) int { return cmp.Compare(a.rate, b.rate) })
	needed := math.Ceil(highest.rate * float64(c.Timeout) / float64(time.Second))
	if float64(c.Callers) >= needed {
		return nil
	}
	remedy := fmt.Sprintf("give --callers %.0f, or a shorter --timeout", needed)
	if needed > maxCallers {
		remedy = fmt.Sprintf("give a shorter --timeout, because --callers can be %d at most", maxCallers)
	}
	return []string{fmt.Sprintf("--callers is %d, but --spike %s can have %.0f calls in flight with a --timeout of %v. "+
		"Calls that find no free caller are sent later, which prolongs the spike: %s", c.Callers, highest, needed, c.Timeout, remedy)}
}
