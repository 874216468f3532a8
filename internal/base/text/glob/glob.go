// Package glob matches the patterns of the ACL.
package glob

import "strings"

// Matches reports whether text matches a pattern, in which a star matches any text.  A star in text
// is matched only by a star, so a pattern matches another only if it covers all of its matches.
func Matches(pattern, text string) bool {
	start, rest, star := strings.Cut(pattern, "*")
	if !star {
		return pattern == text
	}
	if !strings.HasPrefix(text, start) {
		return false
	}
	text = text[len(start):]
	for {
		part, next, more := strings.Cut(rest, "*")
		if !more {
			return strings.HasSuffix(text, part)
		}
		i := strings.Index(text, part)
		if i < 0 {
			return false
		}
		text, rest = text[i+len(part):], next
	}
}
