// Package topic has the names that events are published to, the patterns by which programs
// subscribe to them, and an index that finds the subscribers of a topic.
//
// A topic is any text without control characters, such as "prices.bonds.eur". The case of letters
// makes no difference ([Fold]). A [Pattern] stands for one topic, or for all that have some tokens
// in common, as in "prices.*.eur", or that match a regular expression.
//
//	var subscribers topic.Index[string]
//	p, err := topic.Parse("prices.>")
//	subscribers.Add(p, "joe")
//	subscribers.Match(topic.Fold("prices.bonds.EUR"), func(who string) { fmt.Println(who) }) // joe
//
// Topics that begin with "$" are the cluster's own. Programs cannot publish to them. A wildcard
// matches them only if the pattern begins with "$", too, and a regular expression never does.
package topic

import (
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/re"
)

// For wildcards, a topic is split at the dots into tokens, which may be empty.
const (
	separator     = '.'
	anyToken      = "*" // in a pattern: exactly one token
	restTokens    = ">" // in a pattern, at its end: one token or more
	clusterPrefix = "$"
)

// MaxBytes bounds a topic, and the text of a pattern.
const MaxBytes = 255

// MaxPatternBytes bounds what [Pattern.String] returns.
const MaxPatternBytes = len(Exact) + MaxBytes

// maxInstructions bounds the size of a compiled expression. A match takes time proportional to that
// size and to the topic's length: about a millisecond at worst.
const maxInstructions = 500

// Check returns an error that says why nobody may publish to topic, or nil. A topic is 1 to
// 255 bytes of UTF-8, as written and in lower case, without control characters; none of its tokens
// is a wildcard, and it does not begin with "$".
func Check(topic string) error {
	if strings.HasPrefix(topic, clusterPrefix) {
		return fmt.Errorf("topic %s: topics that begin with %q are the cluster's own: choose another name", Quote(topic), clusterPrefix)
	}
	return checkAny(topic)
}

// checkAny is like Check, but also accepts the cluster's own topics.
func checkAny(topic string) error {
	if isPlain(topic) {
		return nil
	}
	if err := CheckText("topic", topic); err != nil {
		return err
	}
	for token := range strings.SplitSeq(topic, string(separator)) {
		if isWildcard(token) {
			return fmt.Errorf("topic %s: %q is a wildcard, for subscriptions only: publish to a topic without it", Quote(topic), token)
		}
	}
	return nil
}

// isPlain is the fast path of validation: most topics are ASCII letters, digits and dots.
func isPlain(topic string) bool {
	if len(topic) == 0 || len(topic) > MaxBytes {
		return false
	}
	for i := range len(topic) {
		if c := topic[i]; c < ' ' || c >= 0x7f || c == anyToken[0] || c == restTokens[0] {
			return false
		}
	}
	return true
}

// CheckText returns an error unless text has the length and the characters that a topic may have. It
// is for other names, such as those of subscriptions. The argument what names the text in the error.
func CheckText(what, text string) error {
	switch {
	case text == "":
		return fmt.Errorf("%s %q: want 1 to %d bytes", what, text, MaxBytes)
	case len(text) > MaxBytes:
		return fmt.Errorf("%s %s: %d bytes, want at most %d", what, Quote(text), len(text), MaxBytes)
	case !utf8.ValidString(text):
		return fmt.Errorf("%s %s: not valid UTF-8", what, Quote(text))
	}
	for i, r := range text {
		if unicode.IsControl(r) {
			return fmt.Errorf("%s %s: control character %q at byte %d: leave it out", what, Quote(text), r, i)
		}
	}
	if n := len(Fold(text)); n > MaxBytes {
		return fmt.Errorf("%s %s: %d bytes in lower case, want at most %d", what, Quote(text), n, MaxBytes)
	}
	return nil
}

// Quote returns the start of a text as a quoted single line, for error messages.
func Quote(text string) string {
	const most = 60
	if len(text) <= most {
		return fmt.Sprintf("%q", text)
	}
	return fmt.Sprintf("%.*q…", most, text)
}

func isWildcard(token string) bool { return token == anyToken || token == restTokens }

// IsCluster reports whether a topic is one of the cluster's own.
func IsCluster(topic string) bool { return strings.HasPrefix(topic, clusterPrefix) }

// Fold returns the case-folded form in which topics are compared: two topics have the same one if
// and only if simple case folding of Unicode 15 makes them equal. It may be up to half as long again
// as the topic. Fold does not allocate if the topic is already folded.
func Fold(topic string) string {
	for i := range len(topic) {
		if c := topic[i]; c >= utf8.RuneSelf || ('A' <= c && c <= 'Z') {
			return strings.Map(foldRune, topic)
		}
	}
	return topic
}

// foldRune maps all runes that differ only by case to one. Going through the upper case also unites
// those that share it, such as the two small sigmas. The dotted I and the dotless i are exceptions:
// Unicode does not fold them, although their other case is a plain letter.
func foldRune(r rune) rune {
	if r == 'İ' || r == 'ı' || unicode.Is(laterCapitals, r) {
		return r
	}
	return unicode.ToLower(unicode.ToUpper(r))
}

// IsUpper reports whether r is a capital letter in Unicode 15, which [Fold] follows.
func IsUpper(r rune) bool { return unicode.IsUpper(r) && !unicode.Is(laterCapitals, r) }

// Stored data: topics are stored under their folded names, and nodes of different releases must agree
// on those. So the capital letters that Unicode has gained since version 15 have no case in a topic.
var laterCapitals = &unicode.RangeTable{
	R16: []unicode.Range16{
		{Lo: 0x1c89, Hi: 0x1c89, Stride: 1},
		{Lo: 0xa7cb, Hi: 0xa7cc, Stride: 1},
		{Lo: 0xa7ce, Hi: 0xa7ce, Stride: 1},
		{Lo: 0xa7d2, Hi: 0xa7d4, Stride: 2},
		{Lo: 0xa7da, Hi: 0xa7dc, Stride: 2},
	},
	R32: []unicode.Range32{
		{Lo: 0x10d50, Hi: 0x10d65, Stride: 1}, // Garay
		{Lo: 0x16ea0, Hi: 0x16eb8, Stride: 1}, // Beria Erfe
	},
}

// Kind says how a [Pattern] matches topics. [Pattern.String] begins with it.
type Kind string

// The kinds of patterns.
const (
	Exact      Kind = "t:" // one topic
	Wildcard   Kind = "w:" // topics that have some tokens in common
	Expression Kind = "r:" // topics that match a regular expression
)

// Pattern selects topics: by name, by wildcards, or by a regular expression. The zero value matches
// nothing. Compare patterns by their String.
type Pattern struct {
	_    [0]func() // forbids ==, which would differ for two compilations of one expression
	text string    // the result of String
	expr *re.Pattern
}

// Parse returns the pattern for a topic, or for topics by wildcards: in "prices.*.eur" the
// token "*" is exactly one token, in "prices.>" the last token ">" is one or more. The case of
// letters makes no difference.
//
// To match topics of the cluster the pattern must begin with "$". Other rules are those of
// [Check]; the error is one line.
func Parse(s string) (Pattern, error) {
	if err := CheckText("pattern", s); err != nil {
		return Pattern{}, err
	}
	kind := Exact
	for rest, more := s, true; more; {
		var token string
		token, rest, more = cutToken(rest)
		if token == restTokens && more {
			return Pattern{}, fmt.Errorf("pattern %s: %q stands for all tokens that follow: put it at the end", Quote(s), restTokens)
		}
		if isWildcard(token) {
			kind = Wildcard
		}
	}
	return Pattern{text: string(kind) + Fold(s)}, nil
}

// cutToken returns the first token of a topic, and the rest if there is more.
func cutToken(s string) (token, rest string, more bool) {
	return strings.Cut(s, string(separator))
}

// ParseExpression returns the pattern for all topics that a regular expression of Python matches at
// their beginning, the case of letters ignored (Pyro3's subscribeMatch). It matches the topics in
// lower case, which matters to a group that does not ignore case. It never matches topics of the
// cluster.
//
// It returns a one-line error for invalid syntax, for unsupported features of Python such as
// look-around, for an expression of more than 255 bytes, and for repetitions that would make a match
// too slow.
func ParseExpression(s string) (Pattern, error) {
	if len(s) > MaxBytes {
		return Pattern{}, fmt.Errorf("expression %s: %d bytes, want at most %d", Quote(s), len(s), MaxBytes)
	}
	expr, err := re.Options{IgnoreCase: true, MaxInstructions: maxInstructions}.Compile(s)
	if err != nil {
		return Pattern{}, fmt.Errorf("expression %s: %w", Quote(s), err)
	}
	return Pattern{text: string(Expression) + s, expr: expr}, nil
}

// String returns the pattern with its kind: "t:news", "w:prices.*.eur", "r:^abc". Patterns that are
// the same have the same String. It has at most 257 bytes, and is empty for the zero value.
func (p Pattern) String() string { return p.text }

// errPattern reports a text that [Pattern.String] cannot have returned.
var errPattern = errors.New(`want "t:", "w:" or "r:" and a topic in lower case, one with wildcards, or an expression`)

// FromString is the inverse of [Pattern.String]; other texts are errors.
func FromString(s string) (Pattern, error) {
	if len(s) < len(Exact) {
		return Pattern{}, fmt.Errorf("pattern %q: %w", s, errPattern)
	}
	parse := Parse
	if Kind(s[:len(Exact)]) == Expression {
		parse = ParseExpression
	}
	p, err := parse(s[len(Exact):])
	if err != nil {
		return Pattern{}, err
	}
	if p.text != s {
		return Pattern{}, fmt.Errorf("pattern %s: %w", Quote(s), errPattern)
	}
	return p, nil
}

// Kind returns the kind of the pattern, which is empty for the zero value.
func (p Pattern) Kind() Kind { return Kind(p.text[:min(len(p.text), len(Exact))]) }

// Text returns the pattern without its kind: a topic or wildcards in lower case, or an expression.
func (p Pattern) Text() string { return p.text[len(p.Kind()):] }

// Glob returns a text in which a star stands for any text, dots included: "prices.*" for "prices.>".
// It stands for all topics that the pattern matches, and perhaps for others. The glob of an
// expression is "*".
func (p Pattern) Glob() string {
	text := p.Text()
	switch {
	case p.Kind() == Expression:
		return "*"
	case p.Kind() == Wildcard && (text == restTokens || strings.HasSuffix(text, string(separator)+restTokens)):
		return strings.TrimSuffix(text, restTokens) + "*"
	}
	return text
}

// Match reports whether the pattern matches a topic in the form of [Fold].
func (p Pattern) Match(topic string) bool {
	switch p.Kind() {
	case Exact:
		return p.Text() == topic
	case Wildcard:
		return matchTokens(p.Text(), topic)
	case Expression:
		return !IsCluster(topic) && p.expr.Match(topic)
	}
	return false
}

// matchTokens compares a pattern with wildcards, token by token.
func matchTokens(pattern, topic string) bool {
	if IsCluster(topic) && !IsCluster(pattern) {
		return false
	}
	for {
		want, pattern2, moreWant := cutToken(pattern)
		if want == restTokens {
			return true
		}
		token, topic2, moreTopic := cutToken(topic)
		if (want != anyToken && want != token) || moreWant != moreTopic {
			return false
		}
		if !moreWant {
			return true
		}
		pattern, topic = pattern2, topic2
	}
}
