package loadtest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

// spikeSettings are valid, and have enough callers.
func spikeSettings() Settings {
	s := Defaults()
	s.Target, s.Rate, s.Duration = "PYRONAME:shop", "200", 40*time.Second
	s.Callers, s.Timeout = 4000, 2*time.Second
	s.Spike, s.SLO = []string{"2000@10s+5s"}, "recovery<9s"
	return s
}

func TestBadSpikes(t *testing.T) {
	t.Parallel()
	spikes := func(texts ...string) func(*Settings) { return func(s *Settings) { s.Spike = texts } }
	for _, test := range []struct {
		change func(s *Settings)
		want   string
	}{
		{spikes("2000"), "write RATE@WHEN+DURATION"},
		{spikes("2000@10s"), "write RATE@WHEN+DURATION"},
		{spikes("2000@10s+5s,every=10s"), "repeat the flag"},
		{spikes("NaN@10s+5s"), "the rate must be"},
		{spikes("1e10@10s+5s"), "at most 1e+09"},
		{spikes("200@10s+5s"), "above that of --rate"},
		{spikes("2000@0s+5s"), "the start must be"},
		{spikes("2000@10s+0s"), "the duration must be"},
		{spikes("2000@33s+5s"), "run for longer"},
		{spikes("2000@30s+5001ms"), "must go on for 3s after the spike and the 2s of --settle"},
		{spikes("2000@2000000h+2000000h"), "run for longer"},
		{spikes("500@14s+2s", "2000@10s+5s"), "--spike 500@14s+2s overlaps --spike 2000@10s+5s"},
		{func(s *Settings) { s.Rate = "" }, "give the normal rate with --rate"},
		{func(s *Settings) { s.Rate = "fast" }, `--rate has "fast"`},
		{func(s *Settings) { s.Rate = "100:20s,200:20s" }, "steps in --rate"},
	} {
		s := spikeSettings()
		test.change(&s)
		_, err := s.Config(asText)
		if err == nil || !strings.Contains(err.Error(), test.want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%q: got %v, want one line with %q", s.Spike, err, test.want)
		}
	}
}

func TestCapacityRefusesSpikes(t *testing.T) {
	t.Parallel()
	c, err := spikeSettings().Config(asText)
	if err != nil {
		t.Fatal(err)
	}
	if err := new(CapacityOptions).Check(c); err == nil || !strings.Contains(err.Error(), "has no spikes") {
		t.Errorf("got %v", err)
	}
}

func TestSpikeNeedsThreeSecondsOfLoadAndNoSLO(t *testing.T) {
	t.Parallel()
	s := spikeSettings()
	s.Spike, s.SLO = []string{"2000@30s+5s"}, ""
	if _, err := s.Config(asText); err != nil {
		t.Error(err)
	}
}

// Whatever the order of the flags, the load keeps its length, and has each spike's rate at its time.
func TestRandomSpikesBecomeSteps(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(139, 1))
	for range 200 {
		s := spikeSettings()
		s.Spike = nil
		want := slices.Repeat([]float64{200}, 40) // the rate in each second
		for at := 1 + rng.IntN(10); at < 30; at += rng.IntN(5) {
			rate, length := 200.5+float64(rng.IntN(1e6)), 1+rng.IntN(4)
			s.Spike = append(s.Spike, fmt.Sprintf("%v@%ds+%dms", rate, at, 1000*length))
			copy(want[at:], slices.Repeat([]float64{rate}, length))
			at += length
		}
		rng.Shuffle(len(s.Spike), func(i, j int) { s.Spike[i], s.Spike[j] = s.Spike[j], s.Spike[i] })
		c, err := s.Config(asText)
		if err != nil {
			t.Fatal(err)
		}
		var got []float64
		for _, step := range c.load().Steps {
			got = append(got, slices.Repeat([]float64{step.Rate}, int(step.For/time.Second))...)
		}
		if !slices.Equal(got, want) || c.Length() != s.Duration {
			t.Fatalf("%q: got the rates %v in %v, want %v", s.Spike, got, c.Length(), want)
		}
	}
}

func TestDamagedSpikesAreRefusedOrRoundTrip(t *testing.T) {
	t.Parallel()
	const alphabet = "0159@+-.,e smhN"
	rng := rand.New(rand.NewPCG(139, 2))
	for range 5000 {
		text := []byte("2000@10s+500ms")
		for range 1 + rng.IntN(3) {
			text[rng.IntN(len(text))] = alphabet[rng.IntN(len(alphabet))]
		}
		got, err := parseSpike(string(text))
		if err != nil {
			continue
		}
		again, err := parseSpike(got.String())
		if err != nil || again != got || got.rate <= 0 || got.at <= 0 || got.length <= 0 {
			t.Fatalf("%q is read as %v, and that as %v, %v", text, got, again, err)
		}
	}
}

func TestSpikesInAScenario(t *testing.T) {
	t.Parallel()
	s, err := scenarioOf(t, "target: PYRONAME:shop\nrate: 20\nslo: errors[after]=0\nspike:\n- 200@2s+1s\n- 300@4s+1s\n")
	if err != nil {
		t.Fatal(err)
	}
	c, err := s.Config(asText)
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(c.load().Steps); got != "[{20 2s} {200 1s} {20 1s} {300 1s} {20 5s}]" {
		t.Errorf("got the steps %s", got)
	}
}

func TestSpikeWarnsOfTooFewCallers(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		callers int
		timeout time.Duration
		want    string
	}{
		{4000, 2 * time.Second, ""},
		{3999, 2 * time.Second, "give --callers 4000"},
		{4000, time.Minute, "give a shorter --timeout"},
	} {
		s := spikeSettings()
		s.Spike = append(s.Spike, "300@5s+1s")
		s.Callers, s.Timeout = test.callers, test.timeout
		c, err := s.Config(asText)
		if err != nil {
			t.Fatal(err)
		}
		var said stageTexts
		c.warn(&said)
		if !strings.Contains(said.text, test.want) || (said.text == "") != (test.want == "") {
			t.Errorf("%+v: got %q", test, said.text)
		}
	}
}
