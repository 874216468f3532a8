package console

import (
	"fmt"
	"html/template"
	"strconv"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
)

// whole converts any of the pages' integer types to int64.  Templates do not convert.
func whole(n any) int64 {
	switch n := n.(type) {
	case int:
		return int64(n)
	case uint64:
		return int64(n)
	}
	return n.(int64)
}

// number formats a number with thousands separators.
func number(n any) string { return display.Grouped(strconv.FormatInt(whole(n), 10)) }

// does returns the form of a verb that goes with n things.
func does(n int, one, several string) string {
	if n == 1 {
		return one
	}
	return several
}

// size formats a number of bytes with at most three digits.
func size(n any) string {
	v, unit := float64(whole(n)), "B"
	for _, next := range []string{"kB", "MB", "GB", "TB"} {
		if v < 999.5 {
			break
		}
		v, unit = v/1000, next
	}
	if v < 9.95 && unit != "B" {
		return fmt.Sprintf("%.1f %s", v, unit)
	}
	return fmt.Sprintf("%.0f %s", v, unit)
}

func rate(perSecond float64) string {
	if perSecond < 9.95 && perSecond > 0 {
		return fmt.Sprintf("%.1f", perSecond)
	}
	return number(int(perSecond + .5))
}

// duration formats d in its largest unit.
func duration(d time.Duration) string {
	switch {
	case d < time.Millisecond:
		return fmt.Sprintf("%.2g ms", float64(d)/1e6)
	case d < time.Second:
		return fmt.Sprintf("%d ms", d.Milliseconds())
	case d < 10*time.Second:
		return fmt.Sprintf("%.1f s", d.Seconds())
	case d < 2*time.Minute:
		return fmt.Sprintf("%d s", int(d.Seconds()))
	case d < 2*time.Hour:
		return fmt.Sprintf("%d min", int(d.Minutes()))
	case d < 48*time.Hour:
		return fmt.Sprintf("%d hours", int(d.Hours()))
	}
	return fmt.Sprintf("%d days", int(d.Hours()/24))
}

// lasted formats a duration without fractions of a second.
func lasted(d time.Duration) string {
	if d < 10*time.Second {
		return fmt.Sprintf("%d s", int(d.Seconds()))
	}
	return duration(d)
}

func ago(t time.Time) string {
	if t.IsZero() {
		return "never"
	}
	switch d := time.Since(t); {
	case d < time.Second:
		return "just now"
	case d < 10*time.Second:
		return fmt.Sprintf("%d s ago", int(d.Seconds()))
	default:
		return duration(d) + " ago"
	}
}

// until formats the time left until t.
func until(t time.Time) string {
	if d := time.Until(t); d > 0 {
		return "in " + duration(d)
	}
	return duration(time.Since(t)) + " ago"
}

func clock(t time.Time) string { return t.Format("15:04:05") }

// day formats a time, without the date if that is today.
func day(t time.Time) string {
	if now := time.Now().In(t.Location()); t.YearDay() == now.YearDay() && t.Year() == now.Year() {
		return clock(t)
	}
	return t.Format("2 Jan 15:04")
}

// commands marks up the commands in a text of advice.
func commands(text string) template.HTML {
	var b strings.Builder
	for i, part := range strings.Split(text, `"`) {
		part = template.HTMLEscapeString(part)
		if i%2 == 1 {
			part = "<code>" + part + "</code>"
		}
		b.WriteString(part)
	}
	return template.HTML(b.String())
}
