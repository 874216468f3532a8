package topics

import (
	"errors"
	"fmt"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/parse"
)

const day = 24 * time.Hour

// parseAge reads a duration that is not negative, such as 90s, 36h, 7d or 0.
func parseAge(s string) (time.Duration, error) {
	d, err := parse.Duration(s)
	if err == nil && d < 0 {
		err = errors.New("it is negative")
	}
	if err != nil {
		return 0, fmt.Errorf("%q is no age: %w", s, err)
	}
	return d, nil
}

// formatAge writes an age as parseAge reads it; no limit is empty.
func formatAge(d time.Duration) string {
	switch {
	case d == 0:
		return ""
	case d%day == 0:
		return fmt.Sprintf("%dd", d/day)
	case d%time.Hour == 0:
		return fmt.Sprintf("%dh", d/time.Hour) // not 12h0m0s
	}
	return d.String()
}

// formatTime formats the time of an event, with the date if it is a day old or more.
func formatTime(t time.Time) string {
	if time.Since(t) < day {
		return t.Format("15:04:05.000")
	}
	return t.Format("2006-01-02 15:04:05.000")
}

// place is a position in a topic.
type place struct {
	number uint64
	last   bool
	at     time.Time
}

// parsePlace parses first, last, an offset, a time or an age.
func parsePlace(s string) (place, error) {
	switch word, _ := parse.Choice(s, "first", "last"); word {
	case "first":
		return place{number: 1}, nil
	case "last":
		return place{last: true}, nil
	}
	if n, err := parse.Int(s); err == nil && n >= 0 {
		return place{number: uint64(max(n, 1))}, nil
	}
	if t, err := parse.Time(s, time.Local); err == nil {
		return place{at: t}, nil
	}
	if d, err := parseAge(s); err == nil {
		return place{at: time.Now().Add(-d)}, nil
	}
	return place{}, fmt.Errorf("%q is no place in a topic", s)
}
