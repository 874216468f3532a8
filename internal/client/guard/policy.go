package guard

import (
	"maps"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/glob"
)

// anyMember is the member name under which the nodes evaluate a call of every method at once.  The
// result applies to the methods that an instance has beyond those of its factory's prototype.
const anyMember = "*"

// Answer is what the nodes require of the callers of one object.
type Answer struct {
	Rules       []Rule `pyro:"rules"`
	Secret      bool   `pyro:"secret"`
	Certificate bool   `pyro:"certificate"`
	// Version changes with the ACL.  Nodes of 0.10 leave it empty.
	Version string `pyro:"version"`
}

// Rule is what one rule of the ACL says about the members of an object.
type Rule struct {
	Who   []string          `pyro:"who"`
	Allow []string          `pyro:"allow"`
	Deny  map[string]string `pyro:"deny"` // the reason, by member
}

func (r Rule) isAbout(name string, isLocal func() bool) bool {
	return slices.ContainsFunc(r.Who, func(who string) bool { return IsWho(who, name, isLocal) })
}

// IsWho reports whether an item of a rule's "who" matches a caller.
func IsWho(who, name string, isLocal func() bool) bool {
	switch who {
	case "anyone":
		return true
	case "local":
		return isLocal()
	}
	return name != "" && glob.Matches(who, name)
}

// policy is what the nodes require of the callers of all objects of a server.  It is immutable.
type policy struct {
	required Credentials
	version  string
	objects  map[string]*objectPolicy
	isOpen   bool // everybody may call everything
}

type objectPolicy struct {
	members []string
	rules   []Rule
}

// isOpen reports whether the rules allow every call to everybody.
func (o *objectPolicy) isOpen() bool {
	if slices.ContainsFunc(o.rules, func(r Rule) bool { return len(r.Deny) > 0 }) {
		return false
	}
	for _, reason := range o.denials("", func() bool { return false }) {
		if reason != "" {
			return false
		}
	}
	return true
}

// denials returns for each member why a caller may not use it, or "".
func (o *objectPolicy) denials(name string, isLocal func() bool) map[string]string {
	rules := slices.DeleteFunc(slices.Clone(o.rules), func(r Rule) bool { return !r.isAbout(name, isLocal) })
	reasons := make(map[string]string, len(o.members))
	for _, member := range o.members {
		reasons[member] = "no rule allows it"
	}
	for _, r := range rules {
		for _, member := range r.Allow {
			reasons[member] = ""
		}
	}
	for _, r := range slices.Backward(rules) { // the first denial is the one that the nodes name
		maps.Copy(reasons, r.Deny)
	}
	return reasons
}
