package loadtest

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/traffic"
)

func TestWarmupShorterThanCall(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		service, warmup time.Duration
		warns           bool
	}{{5 * time.Second, 2 * time.Second, true}, {5 * time.Second, 6 * time.Second, false}, {30 * time.Millisecond, 0, false}} {
		_, rep := model{service: test.service, workers: 64}.run(t, modelConfig(t, 10, func(s *Settings) { s.Warmup = test.warmup }))
		if !rep.OK || strings.Contains(fmt.Sprint(rep.Problems), "--warmup 6s") != test.warns || (rep.Total.Rate < 9.8) != test.warns {
			t.Errorf("%+v: got %v calls/s, and the problems %q", test, rep.Total.Rate, rep.Problems)
		}
	}
}

func TestLateGeneratorNeedsNoCallers(t *testing.T) {
	t.Parallel()
	lag := hdrhistogram.NewPacked(1, 1000, 1)
	for range 198 {
		lag.RecordValue(1)
	}
	r := newRun(&Config{}, nil)
	r.doubts(&measurement{
		summary: traffic.Summary{Due: 198, Begun: 196, Lag: lag},
		record:  traffic.Record{Phases: []traffic.Phase{{Good: 198}}},
	})
	if text := fmt.Sprint(r.problems); !strings.Contains(text, "idle machine") || strings.Contains(text, "--callers") {
		t.Errorf("got %s", text)
	}
}

// stages collects the lines of a run's progress.
type stages struct {
	Progress
	lines []string
}

func (s *stages) Stage(text string) { s.lines = append(s.lines, text) }

func TestFirstFailureIsOneLine(t *testing.T) {
	t.Parallel()
	progress := new(stages)
	newRun(&Config{}, progress).onFailure("ValueError", errors.New("no stock\r\nresult     ok\n"))
	if want := []string{`first "ValueError": no stock; result     ok`}; !slices.Equal(progress.lines, want) {
		t.Errorf("got %q, want %q", progress.lines, want)
	}
}
