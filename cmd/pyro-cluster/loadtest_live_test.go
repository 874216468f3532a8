package main

import (
	"errors"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/fault"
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

// The report shows the log, so neither the progress nor the command's error repeats it.
func TestLogOfAFailedRolloutIsNotRepeated(t *testing.T) {
	t.Parallel()
	const reason = "replace bank1: bank1 exited by itself (exit code 3)"
	err := errors.New(reason + "; the log of bank1 ends with:\n    starting\n    out of luck")
	var out strings.Builder
	newLive(&out, &loadtest.Config{}, nil).Fault(fault.Event{Err: err})
	for _, text := range []string{out.String(), missed(&report.Report{Problems: []string{err.Error()}}).Error()} {
		if !strings.Contains(text, reason) || strings.Contains(text, "out of luck") {
			t.Errorf("got %q, want only %q", text, reason)
		}
	}
}
