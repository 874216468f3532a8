package arguments

import (
	"encoding/json"
	"regexp"
	"strings"
)

const space = `[\s\pZ]`

var (
	spacePattern  = regexp.MustCompile(space)
	leadingSpace  = regexp.MustCompile(`^` + space + `*`)
	wordEnd       = regexp.MustCompile(`^(?:` + space + `|$)`)
	quotedPattern = regexp.MustCompile(`(?s)^('.*?')(?:` + space + `|$)`)
)

// Split splits text into arguments at white space, except inside a placeholder, a JSON value or
// single quotes.  Single quotes are removed only if they enclose white space.  Those around a single
// word are part of the argument.
func Split(text string) []string {
	// Digits in place of a placeholder hide its spaces, and are valid JSON inside a string and outside.
	masked := placeholderPattern.ReplaceAllStringFunc(text, func(p string) string { return strings.Repeat("1", len(p)) })
	var words []string
	for at := 0; ; {
		at += len(leadingSpace.FindString(masked[at:]))
		if at == len(masked) {
			return words
		}
		length, isQuoted := firstWord(masked[at:])
		word := text[at : at+length]
		if isQuoted {
			word = word[1 : length-1]
		}
		words = append(words, word)
		at += length
	}
}

// firstWord returns the length of the argument that text begins with, and whether it has quotes to remove.
func firstWord(text string) (length int, isQuoted bool) {
	if length := jsonLength(text); length > 0 && wordEnd.MatchString(text[length:]) {
		return length, false
	}
	if match := quotedPattern.FindStringSubmatch(text); match != nil {
		return len(match[1]), spacePattern.MatchString(match[1])
	}
	if end := spacePattern.FindStringIndex(text); end != nil {
		return end[0], false
	}
	return len(text), false
}

// jsonLength returns the length of the JSON value that text begins with, or 0.
func jsonLength(text string) int {
	var value json.RawMessage
	if json.NewDecoder(strings.NewReader(text)).Decode(&value) != nil {
		return 0
	}
	return len(value)
}
