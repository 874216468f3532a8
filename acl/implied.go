package acl

import (
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/namerules"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topicrules"
)

// This file has what register:NAME implies, so that a replica needs no other permission.  Its
// functions are for actions about which no rule says anything, so deny rules win.

// decideImplied allows the lookup of a name, and the use of its object's topics, to whoever may register it.
// It allows the lock of an object's sidecars to whoever may register both the object and their group, as a
// sidecar that creates the object does.
func (r *Rules) decideImplied(c Caller, do Action, name string) Decision {
	switch do {
	case Lookup:
		return r.decideAsServer(c, name)
	case Publish, Subscribe:
		if object, ok := topicrules.Owner(name); ok {
			return r.decideAsServer(c, object)
		}
	case Lock:
		if object, ok := strings.CutSuffix(name, namerules.SidecarGroupSuffix); ok && r.decideAsServer(c, object).Allowed {
			return r.decideAsServer(c, name)
		}
	}
	return Decision{}
}

// decideUpkeep evaluates a request of [topicrules.WithUpkeep].  Register and Remove themselves are not
// implied, because they also cover names, and the removal of a topic.  A rule that denies publishing
// to the topic denies its upkeep too, so that one rule protects the object from all changes.
func (r *Rules) decideUpkeep(c Caller, topic string) Decision {
	if d := r.Decide(c, Publish, topic); !d.Allowed {
		return d
	}
	return r.decideImplied(c, Publish, topic)
}

// decideAsServer allows an action if the caller may register the object.
func (r *Rules) decideAsServer(c Caller, object string) Decision {
	d := r.decideStated(c, Register, object)
	if !d.Allowed {
		return Decision{}
	}
	d.Implied = true
	return d
}
