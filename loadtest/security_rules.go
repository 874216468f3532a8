package loadtest

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
)

// testerRule lets the run see the servers and workers of the programs.
const testerRule = "{who: " + testerIdentity + ", may: [lookup, subscribe]}"

// rules are the ACL of the spawned nodes.
type rules struct {
	text     string // the user's rules, and testerRule
	warnings []string
}

// readRules reads the user's ACL.  It refuses what a node would refuse.
func readRules(path string) (rules, error) {
	text, err := textfile.ReadFile(path, acl.MaxBytes)
	if err != nil {
		return rules{}, err
	}
	parsed, err := acl.Parse(string(text))
	if err == nil {
		err = parsed.Check()
	}
	var file struct{ Rules []yaml.Node }
	if err == nil {
		err = yaml.Unmarshal(text, &file)
	}
	if err != nil {
		return rules{}, fmt.Errorf("%s: %w", path, err)
	}
	r := rules{text: withTesterRule(file.Rules)}
	for _, warning := range parsed.Warnings() {
		r.warnings = append(r.warnings, path+": "+warning)
	}
	for _, rule := range file.Rules {
		if allowsLocalPrograms(&rule) {
			r.warnings = append(r.warnings, fmt.Sprintf("%s: line %d: on one machine every caller is local, so this rule applies to the load and to all programs", path, rule.Line))
		}
	}
	return r, nil
}

// withTesterRule returns an ACL with the given rules and testerRule.  The user's text may have any layout, so
// it is written anew.  Each rule stays in its line, which a denial cites.
func withTesterRule(given []yaml.Node) string {
	var text strings.Builder
	text.WriteString("{rules: [")
	line := 1
	for _, rule := range given {
		for ; line < rule.Line; line++ {
			text.WriteString("\n")
		}
		text.WriteString(inOneLine(&rule) + ", ")
	}
	return text.String() + "\n" + testerRule + "]}\n"
}

// inOneLine returns a value in YAML's flow style, without aliases.
func inOneLine(n *yaml.Node) string {
	var parts []string
	switch n.Kind {
	case yaml.AliasNode:
		return inOneLine(n.Alias)
	case yaml.SequenceNode:
		for _, item := range n.Content {
			parts = append(parts, inOneLine(item))
		}
		return "[" + strings.Join(parts, ", ") + "]"
	case yaml.MappingNode:
		for pair := range slices.Chunk(n.Content, 2) {
			parts = append(parts, inOneLine(pair[0])+": "+inOneLine(pair[1]))
		}
		return "{" + strings.Join(parts, ", ") + "}"
	}
	return strconv.Quote(n.Value) // YAML has all of Go's escapes
}

// allowsLocalPrograms reports whether a rule gives the keyword local more than the usual admin.
func allowsLocalPrograms(rule *yaml.Node) bool {
	var fields struct{ Who, May any }
	_ = rule.Decode(&fields) // acl.Parse has accepted the rule
	items := func(field any) []any {
		if list, isList := field.([]any); isList || field == nil {
			return list
		}
		return []any{field}
	}
	isMoreThanAdmin := func(permission any) bool { return permission != acl.Admin }
	return slices.Contains(items(fields.Who), "local") && slices.ContainsFunc(items(fields.May), isMoreThanAdmin)
}
