package display

import (
	"strconv"
	"strings"
)

// Count returns "1 name" or "2000 names".
func Count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return strconv.Itoa(n) + " " + noun + "s"
}

// GroupedCount returns "1 name" or "2,000 names".
func GroupedCount(n int, noun string) string { return Grouped(Count(n, noun)) }

// Grouped puts commas between the thousands of the number with which text begins.
func Grouped(text string) string {
	unsigned := strings.TrimPrefix(text, "-")
	start := len(text) - len(unsigned)
	end := len(text) - len(strings.TrimLeft(unsigned, "0123456789"))
	for i := end - 3; i > start; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}
