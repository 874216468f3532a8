package topics

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

const day = 24 * time.Hour

// parseAge reads a time as 90s, 36h, 7d or 0.
func parseAge(s string) (time.Duration, error) {
	if days, ok := strings.CutSuffix(s, "d"); ok {
		n, err := strconv.ParseFloat(days, 64)
		if err != nil || !(n >= 0 && n < float64(math.MaxInt64/day)) {
			return 0, fmt.Errorf("%q is no number of days", s)
		}
		return time.Duration(n * float64(day)), nil
	}
	d, err := time.ParseDuration(s)
	if err != nil || d < 0 {
		return 0, fmt.Errorf("%q is no age", s)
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

// formatTime writes the time of an event, with the date if the time alone could be that of another
// day.
func formatTime(t time.Time) string {
	if time.Since(t) < day {
		return t.Format("15:04:05.000")
	}
	return t.Format("2006-01-02 15:04:05.000")
}

// units of sizes, the longest first.
var units = []struct {
	name  string
	bytes float64
}{
	{"KiB", 1 << 10}, {"MiB", 1 << 20}, {"GiB", 1 << 30}, {"TiB", 1 << 40},
	{"KB", 1e3}, {"MB", 1e6}, {"GB", 1e9}, {"TB", 1e12}, {"B", 1}, {"", 1},
}

// ParseSize reads bytes as 500MB, 10GiB or 0.
func ParseSize(s string) (int64, error) {
	for _, u := range units {
		number, ok := strings.CutSuffix(strings.ToUpper(s), strings.ToUpper(u.name))
		if !ok {
			continue
		}
		n, err := strconv.ParseFloat(number, 64)
		if err != nil || !(n >= 0 && n*u.bytes < math.MaxInt64) {
			break
		}
		return int64(n * u.bytes), nil
	}
	return 0, fmt.Errorf("%q is no size", s)
}

// place is where in a topic something begins.
type place struct {
	number uint64
	last   bool
	at     time.Time
}

// parsePlace reads first, last, a number, a time, or an age, which is a time before now.
func parsePlace(s string) (place, error) {
	switch s {
	case "first":
		return place{number: 1}, nil
	case "last":
		return place{last: true}, nil
	}
	if n, err := strconv.ParseUint(s, 10, 63); err == nil {
		return place{number: max(n, 1)}, nil
	}
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05", "2006-01-02 15:04:05", "2006-01-02T15:04", "2006-01-02 15:04", time.DateOnly} {
		if t, err := time.ParseInLocation(layout, s, time.Local); err == nil {
			return place{at: t}, nil
		}
	}
	if d, err := parseAge(s); err == nil {
		return place{at: time.Now().Add(-d)}, nil
	}
	return place{}, fmt.Errorf("%q is no place in a topic", s)
}
