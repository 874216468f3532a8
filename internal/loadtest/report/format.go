package report

import (
	"math"
	"strconv"
	"strings"
	"unicode"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
)

// formatMicros formats a time with three digits: "6.10 ms".
func formatMicros(us float64) string {
	switch {
	case us <= 0:
		return "0 s"
	case us < 1:
		return digits(us*1e3) + " ns"
	case us < 999.5:
		return digits(us) + " µs"
	case us < 999.5e3:
		return digits(us/1e3) + " ms"
	}
	return digits(us/1e6) + " s"
}

func formatMillis(ms float64) string { return formatMicros(ms * 1e3) }

// formatSeconds writes an instant or a length within a run: "12.35 s".
func formatSeconds(s float64) string { return strconv.FormatFloat(s, 'f', 2, 64) + " s" }

// digits formats a non-negative number with three digits, or more if its integer part is longer.
func digits(f float64) string {
	decimals := 0
	switch {
	case f < 9.995:
		decimals = 2
	case f < 99.95:
		decimals = 1
	}
	return display.Grouped(strconv.FormatFloat(f, 'f', decimals, 64))
}

// formatRate writes calls per second, without the unit.
func formatRate(f float64) string { return digits(f) }

func formatInt(n int64) string { return display.Grouped(strconv.FormatInt(n, 10)) }

// formatNumber formats an integer in full, and any other number as digits does.
func formatNumber(f float64) string {
	if f == math.Trunc(f) {
		return display.Grouped(strconv.FormatFloat(f, 'f', -1, 64))
	}
	return digits(f)
}

// formatShare formats a fraction as a percentage with three significant digits.
func formatShare(share float64) string {
	percent := share * 100
	switch {
	case percent == 0:
		return "0%"
	case percent < 0.0001:
		return "<0.0001%"
	}
	return strconv.FormatFloat(percent, 'g', 3, 64) + "%"
}

// formatRatio formats a ratio, as in "1.50×".  A ratio of 0 is unknown.
func formatRatio(r float64) string {
	if r == 0 {
		return "-"
	}
	return digits(r) + "×"
}

// plain makes untrusted text safe for a terminal.  Unprintable characters, including ESC, become
// U+FFFD.
func plain(s string) string {
	return strings.Map(func(c rune) rune {
		if unicode.IsPrint(c) {
			return c
		}
		return unicode.ReplacementChar
	}, s)
}

// shorten cuts a text to a number of characters.
func shorten(s string, length int) string {
	r := []rune(s)
	if len(r) <= length {
		return s
	}
	return string(r[:length-1]) + "…"
}
