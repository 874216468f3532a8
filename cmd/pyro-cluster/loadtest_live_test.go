package main

import (
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
	"github.com/pyro-cluster/pyro-cluster/loadtest"
)

// TestLiveFailure: one failed call is shown as such, however long the interval, and stays in sight.
func TestLiveFailure(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	l := newLive(&out, &loadtest.Config{}, nil)
	l.Interval(report.Interval{To: 10, Good: 1_000_000, Errors: map[string]int64{"unknown: timed out": 1}}, "run")
	l.Interval(report.Interval{From: 10, To: 20, Good: 1_000_000}, "run")
	if n := strings.Count(out.String(), "failed so far 1\n"); n != 2 {
		t.Errorf("got %q, want one failed call in both lines", out.String())
	}
}
