package core

import (
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// needsOrder reports whether a request's dicts must be decoded with their key order preserved.
func (o *object) needsOrder(r *python.Request, flags uint16) bool {
	switch {
	case flags&wire.FlagKeepSerialized != 0:
		return false
	case flags&wire.FlagBatch != 0:
		return slices.ContainsFunc(r.Args, o.callNeedsOrder)
	case r.Method == "__setattr__":
		name, err := attributeName(r.Args, 2)
		a := o.attributes[name]
		return err == nil && a != nil && a.Ordered
	}
	m := o.methods[r.Method]
	return m != nil && m.Ordered
}

// callNeedsOrder is needsOrder for a call in a batch.
func (o *object) callNeedsOrder(call any) bool {
	if parts, _ := python.Sequence(call); len(parts) == 3 {
		name, _ := parts[0].(string)
		m := o.methods[name]
		return m != nil && m.Ordered
	}
	return false
}

// parseInOrder decodes a request again, preserving the order of dicts.  In a batch, calls that do
// not need the order get ordinary maps.
func (o *object) parseInOrder(m wire.Message, s python.Serializer) (python.Request, error) {
	r, err := python.InOrder(s).ParseRequest(m.Payload)
	if m.Flags&wire.FlagBatch != 0 {
		for i, call := range r.Args {
			if !o.callNeedsOrder(call) {
				r.Args[i] = python.Unordered(call)
			}
		}
	}
	return r, err
}
