package parse

import (
	"errors"
	"math/big"
	"regexp"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
)

const (
	day  = 24 * time.Hour
	week = 7 * day
)

var durationUnits = map[string]time.Duration{
	"ns": time.Nanosecond, "us": time.Microsecond, "µs": time.Microsecond, "μs": time.Microsecond, "ms": time.Millisecond,
	"s": time.Second, "sec": time.Second, "secs": time.Second, "second": time.Second, "seconds": time.Second,
	"m": time.Minute, "min": time.Minute, "mins": time.Minute, "minute": time.Minute, "minutes": time.Minute,
	"h": time.Hour, "hr": time.Hour, "hrs": time.Hour, "hour": time.Hour, "hours": time.Hour,
	"d": day, "day": day, "days": day,
	"w": week, "week": week, "weeks": week,
}

var durationPart = regexp.MustCompile(`^(` + decimal + `)[\s\p{Zs}]*(\pL+)[\s\p{Zs}]*`)

// Duration parses what [time.ParseDuration] does, and also days (24 hours), weeks, spaces and unit
// names: 1d12h, 1w, "5 min".  The result may be negative.  A number other than 0 needs a unit.
func Duration(s string) (time.Duration, error) {
	s = textfile.Trim(s)
	if d, err := time.ParseDuration(s); err == nil {
		return d, nil
	}
	if decimalPattern.MatchString(s) {
		if exact(s).Sign() == 0 {
			return 0, nil
		}
		return 0, errors.New("want a unit after the number, as in 30s, 5m, 12h or 7d")
	}
	rest, negative := strings.CutPrefix(s, "-")
	if !negative {
		rest = strings.TrimPrefix(rest, "+")
	}
	sum := new(big.Rat)
	for first := true; first || rest != ""; first = false {
		m := durationPart.FindStringSubmatch(rest)
		if m != nil && m[2] == "M" {
			return 0, errors.New("the unit M could mean minutes or months: want m for minutes, or days as in 30d")
		}
		if m == nil || durationUnits[strings.ToLower(m[2])] == 0 {
			return 0, errors.New("want a duration such as 500ms, 1.5s, 5m, 12h, 1d12h or 2w")
		}
		n := exact(m[1])
		sum.Add(sum, n.Mul(n, big.NewRat(int64(durationUnits[strings.ToLower(m[2])]), 1)))
		rest = rest[len(m[0]):]
	}
	if negative {
		sum.Neg(sum)
	}
	d := new(big.Int).Quo(sum.Num(), sum.Denom())
	if !d.IsInt64() {
		return 0, errRange
	}
	return time.Duration(d.Int64()), nil
}

var timePattern = regexp.MustCompile(`^(\d{4})[-/](\d\d?)[-/](\d\d?)(?:(?:T| +)(\d\d?:\d\d)(:\d\d(?:[.,]\d+)?)? *(Z|UTC|GMT|[+-]\d\d(?::?\d\d)?)?)?$`)

// Time parses a date with the year first, optionally followed by a time and a UTC offset:
// 2026-12-01, 2026-12-01 10:00, 2026-12-01T10:00:00.5+01:00.  Without an offset it is a time in loc.
// Zone abbreviations other than UTC and GMT are ambiguous, and refused.
func Time(s string, loc *time.Location) (time.Time, error) {
	m := timePattern.FindStringSubmatch(strings.ToUpper(textfile.Trim(s)))
	if m == nil {
		return time.Time{}, errors.New("want a time such as 2026-12-01, 2026-12-01 10:00 or 2026-12-01T10:00:00+01:00")
	}
	layout, text := "2006-1-2", strings.Join(m[1:4], "-")
	if clock := m[4]; clock != "" {
		layout, text = layout+" 15:04", text+" "+clock
	}
	if seconds := m[5]; seconds != "" {
		layout, text = layout+":05", text+seconds
	}
	switch zone := strings.ReplaceAll(m[6], ":", ""); zone {
	case "":
	case "Z", "UTC", "GMT":
		loc = time.UTC
	default:
		layout, text = layout+"-0700"[:len(zone)], text+zone
	}
	t, err := time.ParseInLocation(layout, text, loc)
	if err != nil {
		return time.Time{}, errors.New("no such date or time: want year-month-day hour:minute:second")
	}
	return t, nil
}
