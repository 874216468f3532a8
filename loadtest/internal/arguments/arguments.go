// Package arguments expands the placeholders in the arguments of "loadtest run --call":
//
//	{{counter}}    0, 1, 2, …: the number of the call
//	{{uuid}}       a random UUID, which no other call or run has, whatever the seed
//	{{random:N}}   a uniformly distributed integer from 0 to N-1
//	{{line:FILE}}  the next line of FILE that is not blank; after the last one, the first
//
// Inside a JSON string a line is escaped, so that it arrives unchanged.  All trials of a capacity search
// share the counter.
package arguments

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"uuid"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/parse"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
)

const maxFileBytes = 256 << 20

var (
	placeholderPattern = regexp.MustCompile(`\{\{ *(?:counter|uuid|random|line) *(?::[^{}]*)?\}\}`)
	escapePattern      = regexp.MustCompile(`\\.`)
)

// List generates the arguments of successive calls.  It is safe for concurrent use.
type List struct {
	// Suspect are the arguments with a "{{" that begins no placeholder.  That may be a typo, but it is
	// no error: releases send such text as it is.
	Suspect []string

	mixed     []string // the arguments that are text for some lines of a file, and not for others
	constants []any    // nil in the place of each template
	templates []template
	value     func(string) any
	seed      uint64
	calls     atomic.Uint64
}

// template is an argument with placeholders.
type template struct {
	index        int
	literals     []string // text around the placeholders; one more element than placeholders
	placeholders []placeholder
	lines        int // line count of the longest file that it uses
}

type placeholder func(call uint64, rng *rand.Rand) string

// Parse parses arguments, and reads the files that they name.  value converts an expanded argument
// into the value that is sent.  The same seed gives the same sequence, except for UUIDs.
func Parse(words []string, seed uint64, value func(string) any) (*List, error) {
	l := &List{constants: make([]any, len(words)), value: value, seed: seed}
	for i, word := range words {
		t := template{index: i, literals: placeholderPattern.Split(word, -1)}
		for _, text := range placeholderPattern.FindAllString(word, -1) {
			p, lines, err := parsePlaceholder(strings.Trim(text, "{} "))
			if err != nil {
				return nil, fmt.Errorf("%s: %w", text, err)
			}
			t.placeholders = append(t.placeholders, p)
			t.lines = max(t.lines, lines)
		}
		if slices.ContainsFunc(t.literals, func(s string) bool { return strings.Contains(s, "{{") }) {
			l.Suspect = append(l.Suspect, word)
		}
		if len(t.placeholders) == 0 {
			l.constants[i] = value(word)
		} else {
			if value(`""`) == "" { // otherwise arguments are sent as text
				t = t.escaped()
			}
			l.templates = append(l.templates, t)
			if t.isMixed(value) {
				l.mixed = append(l.mixed, word)
			}
		}
	}
	return l, nil
}

// escaped returns the template with JSON escapes for the placeholders inside of strings.  If that
// does not give JSON, the argument is text, and the template is returned as it is.
func (t template) escaped() template {
	e := t
	e.placeholders = slices.Clone(t.placeholders)
	inString := false
	for i, p := range t.placeholders {
		if strings.Count(escapePattern.ReplaceAllString(t.literals[i], ""), `"`)%2 == 1 {
			inString = !inString
		}
		if inString {
			e.placeholders[i] = func(call uint64, rng *rand.Rand) string {
				quoted, _ := json.Marshal(p(call, rng)) // a string cannot fail
				return string(quoted[1 : len(quoted)-1])
			}
		}
	}
	if !json.Valid([]byte(e.expand(0, rand.New(rand.NewPCG(0, 0))))) {
		return t
	}
	return e
}

// maxCheckedLines keeps the start quick with a large file.
const maxCheckedLines = 100_000

// isMixed reports whether the argument is a string for some lines of its file, but not for all.
// That happens with postal codes: 10115 is a JSON number, and 01067 is not.
func (t template) isMixed(value func(string) any) bool {
	checked, texts := min(t.lines, maxCheckedLines), 0
	rng := rand.New(rand.NewPCG(0, 0))
	for call := range checked {
		if _, isText := value(t.expand(uint64(call), rng)).(string); isText {
			texts++
		}
	}
	return texts > 0 && texts < checked
}

func (t template) expand(call uint64, rng *rand.Rand) string {
	var text strings.Builder
	text.WriteString(t.literals[0])
	for i, p := range t.placeholders {
		text.WriteString(p(call, rng) + t.literals[i+1])
	}
	return text.String()
}

// parsePlaceholder also returns the number of lines, if the placeholder has a file.
func parsePlaceholder(text string) (placeholder, int, error) {
	name, option, _ := strings.Cut(text, ":")
	option = strings.TrimSpace(option)
	switch {
	case text == "counter":
		return func(call uint64, _ *rand.Rand) string { return strconv.FormatUint(call, 10) }, 0, nil
	case text == "uuid":
		return func(uint64, *rand.Rand) string { return uuid.NewV4().String() }, 0, nil
	case name == "random":
		n, err := parse.Uint(option)
		if err != nil || n == 0 {
			return nil, 0, errors.New("give the number of distinct values, such as {{random:1000}}")
		}
		return func(_ uint64, rng *rand.Rand) string { return strconv.FormatUint(rng.Uint64N(n), 10) }, 0, nil
	case name == "line" && option != "":
		b, err := textfile.ReadFile(option, maxFileBytes)
		if err != nil {
			return nil, 0, err
		}
		lines := slices.DeleteFunc(strings.Split(string(b), "\n"), func(line string) bool { return textfile.Trim(line) == "" })
		if len(lines) == 0 {
			return nil, 0, errors.New("the file is empty")
		}
		return func(call uint64, _ *rand.Rand) string { return lines[call%uint64(len(lines))] }, len(lines), nil
	}
	return nil, 0, errors.New("malformed placeholder: use {{counter}}, {{uuid}}, {{random:N}} or {{line:FILE}}")
}

// Warnings returns a sentence for each thing that is valid, but looks like a mistake.
func (l *List) Warnings() []string {
	var warnings []string
	if l.Suspect != nil {
		warnings = append(warnings, fmt.Sprintf("the {{ in %q is sent as text; placeholders are {{counter}}, {{uuid}}, {{random:N}} and {{line:FILE}}", l.Suspect))
	}
	for _, word := range l.mixed {
		warnings = append(warnings, fmt.Sprintf(`%s is sent as text for some lines, and as a number or other JSON for others: to send all as text, write "{{line:FILE}}" with the double quotes`, word))
	}
	return warnings
}

// Next returns the arguments of the next call.  The caller must not modify them.
func (l *List) Next() []any {
	if len(l.templates) == 0 {
		return l.constants
	}
	call := l.calls.Add(1) - 1
	rng := rand.New(rand.NewPCG(l.seed, call)) // one for each call, so that callers share no lock
	args := slices.Clone(l.constants)
	for _, t := range l.templates {
		args[t.index] = l.value(t.expand(call, rng))
	}
	return args
}
