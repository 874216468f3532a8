package gen

import (
	"cmp"
	"fmt"
	"go/ast"
	"slices"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/parse"
)

// marks are the //pyro: directives above a method.
type marks struct {
	name     string // the name that callers use; empty means derived from the Go name
	oneway   bool
	keywords bool   // the proxy sends arguments as keywords
	repeat   string // ReadOnly, Idempotent, Once or none
	hedged   bool
	within   time.Duration // 0: no deadline
}

// contract returns the contract as a Go expression without the package name.  It is empty if no
// directive sets a contract.
func (m *marks) contract() string {
	c := m.repeat
	if m.hedged {
		c += ".Hedged()"
	}
	if m.within > 0 {
		c = cmp.Or(c, "Plain") + fmt.Sprintf(".Within(%d /* %v */)", m.within, m.within)
	}
	return c
}

const markPrefix = "//pyro:"

// markNames are the directives, as in //pyro:readonly.
var markNames = []string{"oneway", "readonly", "idempotent", "once", "hedged", "within", "keywords", "name"}

// parseMarks finds the directives in the comment above a method, which may be nil.
func parseMarks(doc *ast.CommentGroup) (m marks, err error) {
	if doc == nil {
		return m, nil
	}
	for _, c := range doc.List {
		if directive, ok := strings.CutPrefix(c.Text, markPrefix); ok {
			err = m.add(directive)
		} else if almost := misspelt(c.Text); almost != "" {
			err = fmt.Errorf("%q is a comment like any other: write %s%s, with nothing in front", c.Text, markPrefix, almost)
		}
		if err != nil {
			return m, err
		}
	}
	if m.hedged && m.repeat != "Idempotent" {
		return m, fmt.Errorf("%shedged is for idempotent methods (readonly implies it)", markPrefix)
	}
	return m, nil
}

func (m *marks) add(directive string) error {
	word, argument, _ := strings.Cut(directive, " ")
	argument = strings.TrimSpace(argument)
	if word != "name" && word != "within" && argument != "" {
		return fmt.Errorf("%s%s takes no argument, got %q", markPrefix, word, argument)
	}
	switch word {
	case "name":
		return m.setName(argument)
	case "oneway":
		m.oneway = true
	case "keywords":
		m.keywords = true
	case "readonly":
		return m.setRepeat("ReadOnly")
	case "idempotent":
		return m.setRepeat("Idempotent")
	case "once":
		return m.setRepeat("Once")
	case "hedged":
		m.hedged = true
	case "within":
		var err error
		if m.within, err = parse.Duration(argument); err != nil || m.within <= 0 {
			return fmt.Errorf("%swithin %q is no time such as 200ms", markPrefix, argument)
		}
	default:
		return fmt.Errorf("unknown mark %s%s, want one of %s", markPrefix, word, strings.Join(markNames, ", "))
	}
	return nil
}

func (m *marks) setRepeat(repeat string) error {
	if m.repeat != "" {
		return fmt.Errorf("two marks about repeating it: keep one (readonly implies idempotent)")
	}
	m.repeat = repeat
	return nil
}

func (m *marks) setName(name string) error {
	dunder := len(name) > 4 && strings.HasPrefix(name, "__") && strings.HasSuffix(name, "__")
	switch {
	case m.name != "":
		return fmt.Errorf("two names, %s and %s", m.name, name)
	case !isPythonName(name):
		return fmt.Errorf("%sname %q is no name in Python", markPrefix, name)
	case strings.HasPrefix(name, "_") && !dunder:
		return fmt.Errorf("%sname %s is private, which Pyro does not expose", markPrefix, name)
	}
	m.name = name
	return nil
}

// misspelt detects a comment that was meant as a directive but is malformed, as by a leading space.
// It returns the intended directive, or "".
func misspelt(comment string) string {
	text := strings.TrimSuffix(strings.TrimPrefix(strings.TrimPrefix(comment, "//"), "/*"), "*/")
	rest, ok := strings.CutPrefix(strings.TrimSpace(text), "pyro:")
	word, _, _ := strings.Cut(rest, " ")
	if ok && slices.Contains(markNames, word) {
		return rest
	}
	return ""
}
