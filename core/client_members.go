package core

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/internal/dial"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// members is a remote object's metadata, indexed for lookups.
type members struct {
	Metadata
	methods          methodTable
	hasTimeouts      bool // some method's contract has a deadline
	supportsPushback bool // the server supports pushback
	isPythonPackage  bool // it is served by pc.serve, which withholds the methods of libraries

	agrees atomic.Pointer[members] // metadata that is known to have the same contracts, see Pinned.check
}

// newMembers reads the metadata in an answer to CONNECT.
func newMembers(v any, object string) (*members, error) {
	m := new(members)
	var err error
	if m.Methods, m.Oneway, m.Attrs, err = dial.ParseMetadata(v); err != nil {
		return nil, err
	}
	m.methods.set(object, m.Methods, m.Oneway)
	return m, nil
}

// declare records the contracts of the methods.
func (m *members) declare(contracts map[string]expose.Contract) {
	m.Contracts = contracts
	for name, c := range contracts {
		if known := m.methods.named(name); known != nil {
			known.readOnly = c.Repeat() == expose.ReadOnly
		}
		m.hasTimeouts = m.hasTimeouts || c.Deadline() > 0
	}
}

// timeout returns the timeout that the server declares for a method, or 0 if there is none or ctx
// expires sooner.
func (m *members) timeout(ctx context.Context, method string) time.Duration {
	if !m.hasTimeouts {
		return 0
	}
	limit := m.Contracts[method].Deadline()
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) <= limit {
		return 0
	}
	return limit
}

// copied returns a copy of the metadata that the caller may modify.
func (m *members) copied() Metadata {
	return Metadata{slices.Clone(m.Methods), slices.Clone(m.Oneway), slices.Clone(m.Attrs), maps.Clone(m.Contracts)}
}

func (m *members) isEmpty() bool { return len(m.Methods)+len(m.Attrs) == 0 }

// check returns an error if the object lacks the member that v calls.
func (m *members) check(v *Invocation, uri *python.URI) error {
	switch v.kind {
	case isMethod:
		return m.checkMethod(v.method, uri)
	case isBatch:
		for _, name := range v.names {
			if err := m.checkMethod(name, uri); err != nil {
				return err
			}
		}
	case isAttribute:
		name, _ := v.args[0].(string)
		if _, ok := slices.BinarySearch(m.Attrs, name); !ok {
			return python.AttributeError.New("remote object '%s' has no exposed attribute '%s'", uri, name)
		}
	}
	return nil
}

func (m *members) checkMethod(name string, uri *python.URI) error {
	if m.methods.find(name) != nil {
		return nil
	}
	if _, ok := slices.BinarySearch(m.Attrs, name); ok {
		return python.AttributeError.New("'%s' of remote object '%s' is an attribute, not a method", name, uri)
	}
	advice := ""
	if m.isPythonPackage {
		advice = ": if its class inherits that from a library, override it to expose it"
	}
	return python.AttributeError.New("remote object '%s' has no exposed attribute or method '%s'%s", uri, name, advice)
}

// isStale reports whether the server has closed a pooled connection, and then marks it as broken.
func (c *clientConn) isStale() bool {
	c.broken = c.broken || (c.reused && !c.isQuiet())
	return c.broken && c.reused
}

// isOutdated reports whether a new connection offers the member that v calls while this pooled one
// does not, and then marks it as broken.  A connection through a node outlives the object's servers.
func (c *clientConn) isOutdated(ctx context.Context, v *Invocation) bool {
	p := c.proxy
	if !c.reused || !c.goServer || c.members.check(v, &p.uri) == nil {
		return false
	}
	fresh, err := p.connect(ctx, true)
	if err != nil {
		return false
	}
	defer p.drop(fresh)
	fresh.confirmReplies()
	c.broken = fresh.members.check(v, &p.uri) == nil
	return c.broken
}
