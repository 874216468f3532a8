package acl

import (
	"slices"
	"strings"
)

// ObjectRule is what one rule says about the methods and attributes of one object.
type ObjectRule struct {
	Who   []string
	Allow []string
	Deny  map[string]string // the reason, by member
}

// ForObject evaluates the call permissions of each rule for the methods and attributes of an object.
// A server in another language then only has to match its callers against Who.
func (r *Rules) ForObject(object string, members []string) (list []ObjectRule) {
	for _, x := range r.rules {
		o := ObjectRule{Who: slices.Clone(x.who), Allow: []string{}, Deny: map[string]string{}}
		x.who = []string{anyone}
		alone := Rules{rules: []rule{x}}
		for _, member := range members {
			if d := alone.Decide(Caller{}, Call, object+"."+member); d.Allowed {
				o.Allow = append(o.Allow, member)
			} else if d.Line != 0 {
				o.Deny[member] = d.String()
			}
		}
		if len(o.Allow)+len(o.Deny) > 0 {
			list = append(list, o)
		}
	}
	return list
}

// Restricts reports whether any caller is denied some method of an object, and whether a call
// permission names the object.
func (r *Rules) Restricts(object string) (restricted, named bool) {
	covers := func(p permission) bool { return p.isAbout(Call) && Matches(p.name, object) }
	names := func(p permission) bool { return covers(p) && strings.Contains(p.text, ":") }
	restricted = !r.Decide(Caller{}, Call, object+".*").Allowed
	for _, x := range r.rules {
		restricted = restricted || slices.ContainsFunc(x.not, covers)
		named = named || slices.ContainsFunc(x.may, names) || slices.ContainsFunc(x.not, names)
	}
	return restricted, named
}
