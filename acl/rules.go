package acl

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topic"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/glob"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/yamlfile"
	"github.com/pyro-cluster/pyro-cluster/internal/client/guard"
)

// Action is the verb of a permission.
type Action = string

// The actions, see the package comment.
const (
	Lookup    Action = "lookup"
	Register  Action = "register"
	Remove    Action = "remove"
	Call      Action = "call"
	Publish   Action = "publish"
	Subscribe Action = "subscribe"
	Lock      Action = "lock"
	Admin     Action = "admin"

	all Action = "all"
)

var actions = []Action{Lookup, Register, Remove, Call, Publish, Subscribe, Lock, Admin, all}

// Keywords in "who".
const (
	anyone = "anyone"
	local  = "local"
)

// Default is the ACL of a cluster that has none: everybody may do everything, except that only
// programs on a node's own machine may administer the cluster.
const Default = `rules:
  - who: anyone
    may: [lookup, register, remove, call, publish, subscribe, lock]
  - who: local
    may: admin
`

// MaxBytes bounds the text of rules.
const MaxBytes = 200 << 10

// Rules are a parsed ACL.  They are immutable and safe for concurrent use.
type Rules struct {
	rules []rule
	open  map[Action]bool // actions that anyone may perform on every name
}

type rule struct {
	line     int
	who      []string
	may, not []permission
	findings []finding
}

// permission allows or denies an action.
type permission struct {
	action Action
	name   string // a pattern; for Call, it matches the object's name
	method string // a pattern, for Call
	text   string // source text, for messages
}

// Parse parses rules.  Its errors give the line.  Before storing new rules, also call
// [Rules.Check].
func Parse(text string) (*Rules, error) {
	if len(text) > MaxBytes {
		return nil, fmt.Errorf("rules of %d bytes: want at most %d", len(text), MaxBytes)
	}
	var document yaml.Node
	if left := MaxBytes; yaml.Unmarshal([]byte(text), &document) == nil && !fits(&document, &left) {
		return nil, errors.New("aliases (*) repeat too much: write fewer names, or use a star in them")
	}
	d := yaml.NewDecoder(strings.NewReader(text))
	var file fileNode
	if err := d.Decode(&file); err != nil && err != io.EOF {
		return nil, yamlfile.OneLine(err)
	}
	if err := d.Decode(new(yaml.Node)); err != io.EOF {
		return nil, errors.New("want one document")
	}
	if len(file) == 0 {
		return nil, errors.New(`no rules: want a list under "rules"`)
	}
	r := &Rules{open: make(map[Action]bool)}
	for _, n := range file {
		r.rules = append(r.rules, rule(n))
	}
	for _, action := range actions {
		r.open[action] = action != Admin && r.isOpen(action)
	}
	return r, nil
}

// fits reports whether a document has at most left values.  Aliases count with their expansion,
// since a short text could otherwise exhaust memory.
func fits(n *yaml.Node, left *int) bool {
	*left--
	if *left < 0 {
		return false
	}
	if n.Kind == yaml.AliasNode {
		return fits(n.Alias, left)
	}
	return !slices.ContainsFunc(n.Content, func(part *yaml.Node) bool { return !fits(part, left) })
}

// isOpen reports whether anyone may perform an action on every name.
func (r *Rules) isOpen(action Action) bool {
	is := func(p permission) bool { return p.action == action || p.action == all }
	allowed := false
	for _, x := range r.rules {
		if slices.ContainsFunc(x.not, is) {
			return false
		}
		allowed = allowed || (slices.Contains(x.who, anyone) &&
			slices.ContainsFunc(x.may, func(p permission) bool { return is(p) && p.name == "*" && p.method == "*" }))
	}
	return allowed
}

// fileNode is the YAML form of a rules file.
type fileNode []ruleNode

// UnmarshalYAML implements yaml.Unmarshaler.
func (f *fileNode) UnmarshalYAML(n *yaml.Node) error {
	if n.Kind != yaml.MappingNode || len(n.Content) != 2 || n.Content[0].Value != "rules" || n.Content[1].Kind != yaml.SequenceNode {
		return fmt.Errorf(`line %d: want "rules:" and below it a list, and nothing else`, n.Line)
	}
	return n.Content[1].Decode((*[]ruleNode)(f))
}

// ruleNode is the YAML form of a rule.
type ruleNode rule

// UnmarshalYAML implements yaml.Unmarshaler.
func (r *ruleNode) UnmarshalYAML(n *yaml.Node) error {
	r.line = n.Line
	if n.Kind != yaml.MappingNode {
		return fmt.Errorf(`line %d: want a rule with "who" and "may" or "may not"`, n.Line)
	}
	seen := map[string]bool{}
	for i := 0; i < len(n.Content); i += 2 {
		key, value := n.Content[i], n.Content[i+1]
		if seen[key.Value] {
			return fmt.Errorf("line %d: %s is there twice: write one list, such as [lookup, lock]", key.Line, key.Value)
		}
		seen[key.Value] = true
		texts, err := textsOf(value)
		if err != nil {
			return fmt.Errorf("line %d: %s: %w", value.Line, key.Value, err)
		}
		switch key.Value {
		case "who":
			r.who, err = texts, checkWho(texts)
		case "may":
			r.may, err = parsePermissions(texts)
		case "may not":
			r.not, err = parsePermissions(texts)
		default:
			err = errors.New(`want "who", "may" or "may not"`)
		}
		if err != nil {
			return fmt.Errorf("line %d: %s: %w", key.Line, key.Value, err)
		}
		r.findings = append(r.findings, lint(key, value)...)
	}
	if len(r.who) == 0 || len(r.may)+len(r.not) == 0 {
		return fmt.Errorf(`line %d: want "who", and "may" or "may not"`, n.Line)
	}
	return nil
}

// checkWho refuses names that were meant to match everybody, but would match nobody.
func checkWho(names []string) error {
	for _, name := range names {
		if slices.Contains([]string{"all", "everybody", "everyone"}, name) {
			return fmt.Errorf("%q: want %q for everybody", name, anyone)
		}
	}
	return nil
}

// textsOf returns the strings of a scalar, or of a list of scalars.
func textsOf(n *yaml.Node) ([]string, error) {
	items := []*yaml.Node{n}
	if n.Kind == yaml.AliasNode {
		return textsOf(n.Alias)
	}
	if n.Kind == yaml.SequenceNode {
		items = n.Content
	}
	var texts []string
	for _, item := range items {
		if item.Kind == yaml.MappingNode {
			return nil, errors.New("want a text, or a list of texts, without a space after a colon, as in call:bank.close")
		}
		if item.Kind != yaml.ScalarNode || item.Value == "" || item.Tag == "!!null" {
			return nil, errors.New("want a text, or a list of texts")
		}
		texts = append(texts, item.Value)
	}
	return texts, nil
}

func parsePermissions(texts []string) (list []permission, err error) {
	for _, text := range texts {
		p, err := parsePermission(text)
		if err != nil {
			return nil, err
		}
		list = append(list, p)
	}
	return list, nil
}

func parsePermission(text string) (permission, error) {
	action, name, named := strings.Cut(text, ":")
	p := permission{action: action, name: "*", method: "*", text: text}
	switch {
	case !slices.Contains(actions, p.action) && len(splitPermissions(action)) > 1:
		return p, fmt.Errorf("%q is one permission: write a list in brackets, such as [lookup, lock]", text)
	case !slices.Contains(actions, p.action):
		return p, fmt.Errorf("%q: unknown action %q: want one of %s", text, action, strings.Join(actions, ", "))
	case !named:
		return p, nil
	case name == "" || p.action == Admin || p.action == all:
		return p, fmt.Errorf("%q: want the action alone, or a name after the colon", text)
	case p.action == Call && !strings.Contains(name, "."):
		return p, fmt.Errorf("%q: want call:NAME.METHOD, or call:%s.* for all methods", text, name)
	case p.action == Call:
		p.name, p.method = splitCall(name)
	default:
		p.name = folded(p.action, name)
	}
	return p, nil
}

// folded returns a resource name in the form in which it is compared: topics are case-insensitive.
func folded(do Action, name string) string {
	if do == Publish || do == Subscribe {
		return topic.Fold(name)
	}
	return name
}

// splitCall divides NAME.METHOD at its last dot.
func splitCall(text string) (name, method string) {
	if name, method, ok := strings.CutLast(text, "."); ok {
		return name, method
	}
	return text, "*"
}

// ParseAction parses an action with its resource, such as "call:bank.deposit" or "admin".
func ParseAction(text string) (do Action, name string, err error) {
	action, name, _ := strings.Cut(text, ":")
	do = action
	switch {
	case do == all || !slices.Contains(actions, do):
		return do, name, fmt.Errorf("unknown action %q: want one of %s", action, strings.Join(actions[:len(actions)-1], ", "))
	case (name == "") != (do == Admin):
		return do, name, fmt.Errorf("%q: want admin, or an action, a colon and a name", text)
	case do == Call && !strings.Contains(name, "."):
		return do, name, fmt.Errorf("%q: want call:NAME.METHOD", text)
	}
	return do, name, nil
}

// Decision is the result of evaluating the rules for an action.
type Decision struct {
	Allowed bool
	// Line is the first line of the deciding rule, and Permission its matching item.  Both are zero
	// if no rule matches.
	Line       int
	Permission string
	// Implied says that Permission is one to register a name, and allows the action because a server
	// of that name needs it.
	Implied bool
}

// String returns the reason, such as `line 3: may not call:bank.close`.
func (d Decision) String() string {
	switch {
	case d.Line == 0:
		return "no rule allows it"
	case d.Implied:
		return fmt.Sprintf("line %d: may %s, which implies the lookup of that name, and the use of its replicas' topics and its sidecars' lock", d.Line, d.Permission)
	case d.Allowed:
		return fmt.Sprintf("line %d: may %s", d.Line, d.Permission)
	}
	return fmt.Sprintf("line %d: may not %s", d.Line, d.Permission)
}

// Decide evaluates whether a caller may perform an action on a name, which is NAME.METHOD for Call
// and empty for Admin.
//
// The name may be a pattern: prices.* stands for all names that begin with "prices.".  The action
// is then allowed only if a single permission allows all of them, and none of them is denied.
func (r *Rules) Decide(c Caller, do Action, name string) Decision {
	d := r.decideStated(c, do, name)
	if d.Line != 0 {
		return d
	}
	return r.decideImplied(c, do, name)
}

// decideStated is Decide without the permissions that others imply.
func (r *Rules) decideStated(c Caller, do Action, name string) Decision {
	object, method := folded(do, name), ""
	if do == Call {
		object, method = splitCall(name)
	}
	var allowed Decision
	for _, x := range r.rules {
		if !x.isAbout(c) {
			continue
		}
		for _, p := range x.not {
			if p.isAbout(do) && overlaps(p.name, object) && (do != Call || overlaps(p.method, method)) {
				return Decision{Line: x.line, Permission: p.text}
			}
		}
		for _, p := range x.may {
			if allowed.Line == 0 && p.isAbout(do) && Matches(p.name, object) && (do != Call || Matches(p.method, method)) {
				allowed = Decision{Allowed: true, Line: x.line, Permission: p.text}
			}
		}
	}
	return allowed
}

func (r *rule) isAbout(c Caller) bool {
	return slices.ContainsFunc(r.who, func(who string) bool { return guard.IsWho(who, c.Name, c.IsLocal) })
}

func (p *permission) isAbout(do Action) bool { return p.action == do || p.action == all }

// Matches reports whether text matches a pattern, in which a star matches any text.  A star in text
// is matched only by a star, so a pattern matches another only if it covers all of its matches.
func Matches(pattern, text string) bool { return glob.Matches(pattern, text) }

// overlaps reports whether some text matches both patterns a and b.
func overlaps(a, b string) bool {
	if !strings.Contains(b, "*") {
		return Matches(a, b)
	}
	// Only the prefixes before the first star and the suffixes after the last can conflict.
	startA, endA := ends(a)
	startB, endB := ends(b)
	if !strings.Contains(a, "*") {
		return Matches(b, a)
	}
	return (strings.HasPrefix(startA, startB) || strings.HasPrefix(startB, startA)) &&
		(strings.HasSuffix(endA, endB) || strings.HasSuffix(endB, endA))
}

// ends returns what is before the first star of a pattern, and after the last one.
func ends(pattern string) (start, end string) {
	first, last := strings.IndexByte(pattern, '*'), strings.LastIndexByte(pattern, '*')
	if first < 0 {
		return pattern, pattern
	}
	return pattern[:first], pattern[last+1:]
}
