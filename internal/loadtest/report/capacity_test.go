package report

import (
	"fmt"
	"io"
	"strings"
	"testing"
)

func TestSLOForCapacity(t *testing.T) {
	t.Parallel()
	slo, _ := ParseSLO("p99[before]<1ms,errors[before]=0,gap[during]<1s,recovery<2s")
	for faults, want := range map[bool]string{
		false: "[p99<1ms errors=0]",
		true:  "[p99[before]<1ms errors[before]=0 gap[during]<1s recovery<2s errors<1%]",
	} {
		if got, err := slo.ForCapacity(faults); err != nil || fmt.Sprint(got) != want {
			t.Errorf("faults %v: got %v, %v; want %s", faults, got, err, want)
		}
	}
}

func TestTrialSaysWhyItFailed(t *testing.T) {
	t.Parallel()
	const want = "MISSED gap[during]<1s: 1.40 s in during pause:leader, most frequent error: connection lost"
	if got := fullSample(t).Trial(2000).String(); !strings.HasSuffix(got, want) {
		t.Errorf("got %q, want %q at its end", got, want)
	}
}

func TestCapacityHeadline(t *testing.T) {
	t.Parallel()
	c := &Capacity{Searches: []Search{
		{Rate: 48000, Limit: LimitGenerator, Trials: []Trial{{Rate: 48000, OK: true}}},
		{Rate: 31000, Limit: LimitSLO, Faults: []string{"kill:node1@5s"}},
	}}
	const want = "at least 48,000 calls/s without faults (limited by the generator); 31,000 calls/s with kill:node1@5s"
	for _, write := range []func(io.Writer) error{c.WriteText, c.WriteHTML} {
		var b strings.Builder
		if err := write(&b); err != nil || !strings.Contains(b.String(), want) {
			t.Errorf("got %.1000s, %v; want %q in it", b.String(), err, want)
		}
	}
}

func TestLagIsNoLackOfCallers(t *testing.T) {
	t.Parallel()
	for foundCaller, want := range map[int64]float64{198: 0, 150: 33} {
		g := Generator{Due: 198, Begun: 196, Lag: Latency{Count: foundCaller}}
		c := &Capacity{Searches: []Search{{Rate: 31, Trials: []Trial{{Rate: 33, Generator: g}}}}}
		if got, _ := c.firstQueued(); got.Rate != want {
			t.Errorf("%d of 198 calls found a free caller: queued from %v, want %v", foundCaller, got.Rate, want)
		}
	}
}

func TestCapacityShowsTheWarningsOfItsResult(t *testing.T) {
	t.Parallel()
	low, best := &Report{OK: true, Warnings: []string{"pay never ran"}}, &Report{OK: true, Warnings: []string{"pay never returned"}}
	c := &Capacity{Searches: []Search{{Rate: 20, Trials: []Trial{low.Trial(1), best.Trial(20)}}}}
	var text strings.Builder
	if err := c.WriteText(&text); err != nil || !strings.Contains(text.String(), "never returned") || strings.Contains(text.String(), "never ran") {
		t.Errorf("got %v:\n%s", err, &text)
	}
}
