package main

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestBrake(t *testing.T) {
	t.Parallel()
	const untilHealed = time.Minute
	for _, test := range []struct {
		command, path string
		isSync        bool
		want          time.Duration
	}{
		{"heal", "log", true, 0},
		{"slow 2s", "log", true, 2 * time.Second},
		{"slow 2s", "log", false, 0},
		{"slow 1h", "log", true, untilHealed},
		{"hang .", "", false, untilHealed},
		{"hang topics", "topics", true, untilHealed},
		{"hang topics/", "topics/1/2", false, untilHealed},
		{"hang topics", "topics.old/1", true, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			delay, hung, err := parseBrake(strings.Fields(test.command))
			if err != nil {
				t.Fatal(err)
			}
			var b brake
			b.set(delay, hung)
			defer time.AfterFunc(untilHealed, func() { b.set(0, "") }).Stop()
			start := time.Now()
			b.wait(func() string { return test.path }, test.isSync)
			if got := time.Since(start); got != test.want {
				t.Errorf("%+v: waited %v", test, got)
			}
		})
	}
	for _, command := range []string{"", "slow", "slow 5", "slow -1s", "hang", "hang /topics", "heal now", "slwo 1s"} {
		if _, _, err := parseBrake(strings.Fields(command)); err == nil {
			t.Errorf("%q: got nil, want an error", command)
		}
	}
}
