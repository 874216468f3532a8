package acl

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
)

// A finding is an item of a rule that is valid, but is unlikely to match what its author meant.
type finding struct {
	text string
	// doubtful marks an item that may also be meant as it stands, such as a name with a space.
	doubtful bool
}

// Check returns an error for the first item that cannot match what its author meant, such as a list
// without brackets, with its line and the right spelling.  New rules should be refused with it.
// [Parse] accepts such items, so that stored rules keep loading.
//
// An item that may be meant as it stands is an error only in a rule with "may not", where a miss
// would let somebody in.
func (r *Rules) Check() error {
	for _, x := range r.rules {
		for _, f := range x.findings {
			if !f.doubtful || len(x.not) > 0 {
				return errors.New(f.text)
			}
		}
	}
	return nil
}

// Warnings describes each item that is unlikely to match what its author meant, including those for
// which [Rules.Check] returns an error.
func (r *Rules) Warnings() []string {
	var texts []string
	for _, x := range r.rules {
		for _, f := range x.findings {
			texts = append(texts, f.text)
		}
	}
	return texts
}

// lint examines the value of a key of a rule, which has been parsed.
func lint(key, value *yaml.Node) (findings []finding) {
	if value.Kind == yaml.AliasNode {
		value = value.Alias
	}
	items := []*yaml.Node{value}
	inList := value.Kind == yaml.SequenceNode
	if inList {
		items = value.Content
	}
	for _, n := range items {
		it := item{text: n.Value, inList: inList, quoted: n.Style&(yaml.SingleQuotedStyle|yaml.DoubleQuotedStyle) != 0}
		examine := it.asPermission
		if key.Value == "who" {
			examine = it.asName
		}
		if f := examine(); f.text != "" {
			f.text = fmt.Sprintf("line %d: %s: %q %s", n.Line, key.Value, n.Value, f.text)
			findings = append(findings, f)
		}
	}
	return findings
}

// item is a name or a permission as it was written.
type item struct {
	text           string
	quoted, inList bool
}

func (it item) asName() finding {
	lower := strings.ToLower(it.text)
	switch {
	case textfile.Trim(it.text) != it.text:
		return respell(textfile.Trim(it.text))
	case it.quoted && it.inList:
	case lower != it.text && (lower == anyone || lower == local):
		return finding{fmt.Sprintf("is a name: write %s, or [%q] if it is meant as one", lower, it.text), true}
	case checkWho([]string{lower}) != nil:
		return finding{fmt.Sprintf("is a name: write %s for everybody, or [%q] if it is meant as one", anyone, it.text), true}
	default:
		return it.asList("name", "", it.text)
	}
	return finding{}
}

// nextAction matches the start of a further permission inside an item.
var nextAction = regexp.MustCompile(`([\s,;]+)(?:` + strings.Join(actions, "|") + `)(?::|[\s,;]*$)`)

func (it item) asPermission() finding {
	action, name, named := strings.Cut(it.text, ":")
	if !named {
		return finding{}
	}
	if parts := splitPermissions(it.text); len(parts) > 1 {
		// "lookup:door lock" may be about a name with a space.
		doubtful := action != Call && !strings.ContainsAny(name, ":,;\n")
		if !doubtful || !it.quoted || !it.inList {
			return finding{"is one permission: write a list, " + asYAML(parts), doubtful}
		}
	}
	if trimmed := textfile.Trim(name); trimmed != name {
		return respell(action + ":" + trimmed)
	}
	if bare, ok := strings.CutPrefix(name, "PYRONAME:"); ok {
		return respell(action + ":" + bare)
	}
	if object, method := splitCall(name); action == Call && (object == "" || method == "" || strings.ContainsAny(method, " \t\n,;(){}[]|?")) {
		return finding{text: `matches no method: write one call:NAME.METHOD for each, as in ["call:bank.open", "call:bank.close"], or call:NAME.* for all`}
	}
	if it.quoted && it.inList {
		return finding{}
	}
	return it.asList("permission", action+":", name)
}

func splitPermissions(text string) (parts []string) {
	for {
		start := strings.IndexByte(text, ':') + 1
		at := nextAction.FindStringSubmatchIndex(text[start:])
		if at == nil {
			return append(parts, strings.TrimRight(text, " \t\n,;"))
		}
		parts, text = append(parts, text[:start+at[2]]), text[start+at[3]:]
	}
}

// asList reports names that are separated by commas, or by spaces outside of quotes.
func (it item) asList(noun, prefix, names string) finding {
	separated := strings.ContainsAny(names, ",;\n")
	if !separated && (it.quoted || !strings.ContainsFunc(names, textfile.IsSpace)) {
		return finding{}
	}
	parts := strings.FieldsFunc(names, func(r rune) bool { return r == ',' || r == ';' || r == '\n' || (!separated && textfile.IsSpace(r)) })
	for i := range parts {
		parts[i] = prefix + textfile.Trim(parts[i])
	}
	return finding{fmt.Sprintf("is one %s: write a list, %s, or [%q] if it is meant as one", noun, asYAML(parts), it.text), !separated}
}

func respell(right string) finding {
	return finding{text: fmt.Sprintf("matches nothing: write %q", right)}
}

func asYAML(items []string) string {
	items = slices.Clone(items)
	for i := range items {
		items[i] = strconv.Quote(items[i])
	}
	return "[" + strings.Join(items, ", ") + "]"
}
