package topics

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestParse(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]time.Duration{"0": 0, "90s": 90 * time.Second, "7d": 7 * day, "0.5d": 12 * time.Hour, "1w": 7 * day, "d": -1, "-1h": -1, "7": -1, "": -1, "1e99d": -1, "NaNd": -1} {
		if got, err := parseAge(text); got != max(want, 0) || (err != nil) != (want < 0) {
			t.Errorf("age %q: got %v, %v, want %v", text, got, err, want)
		}
	}
	for text, want := range map[string]place{
		"first": {number: 1}, "last": {last: true}, "0": {number: 1}, "120": {number: 120},
		"2026-01-31T12:00:00Z": {at: time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC)}, "2026-01-31": {at: time.Date(2026, 1, 31, 0, 0, 0, 0, time.Local)},
		"2026-01-31 12:30": {at: time.Date(2026, 1, 31, 12, 30, 0, 0, time.Local)},
	} {
		if got, err := parsePlace(text); err != nil || got.number != want.number || got.last != want.last || !got.at.Equal(want.at) {
			t.Errorf("place %q: got %+v, %v, want %+v", text, got, err, want)
		}
	}
	if got, err := parsePlace("2h"); err != nil || time.Since(got.at) < 2*time.Hour {
		t.Errorf("place 2h: got %+v, %v", got, err)
	}
	if got, err := parsePlace("soon"); err == nil {
		t.Errorf("place soon: got %+v", got)
	}
	for d, want := range map[time.Duration]string{0: "", 7 * day: "7d", 36 * time.Hour: "36h", 90 * time.Minute: "1h30m0s"} {
		if got := formatAge(d); got != want {
			t.Errorf("age %v: written %q, want %q", d, got, want)
		}
		if got, err := parseAge(want); want != "" && (got != d || err != nil) {
			t.Errorf("age %v: written %q, read %v, %v", d, want, got, err)
		}
	}
}

func TestFormatTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { // where it is midnight, 2000-01-01 UTC
		for age, want := range map[time.Duration]string{0: "00:00:00.000", 23 * time.Hour: "01:00:00.000", day: "1999-12-31 00:00:00.000"} {
			if got := formatTime(time.Now().UTC().Add(-age)); got != want {
				t.Errorf("event of %v ago: got %q, want %q", age, got, want)
			}
		}
	})
}
