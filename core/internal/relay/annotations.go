package relay

import (
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/callmeta"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/once"
)

// EndToEnd returns a copy of annotations without the hop-by-hop ones.  Pyro copies the annotations
// of a request to the calls that its method makes, where an idempotency key would turn all but the
// first into duplicates.
func EndToEnd(annotations []byte) []byte {
	return Without(annotations, once.Annotation, callmeta.IDAnnotation, wire.AnnotationDeadline, wire.AnnotationCallID)
}

// StableID returns a call's id, given the data of its annotations for the id and for the idempotency
// key.  It is zero if the call has neither.
func StableID(id, key []byte) callmeta.ID {
	if len(id) == len(callmeta.ID{}) {
		return callmeta.ID(id)
	}
	if key != nil {
		if n, err := once.Parse(key); err == nil {
			return callmeta.IDOfKey(n.Session, n.Sequence)
		}
	}
	return callmeta.ID{}
}

// AppendStableID appends the annotation for an id, unless that is zero.
func AppendStableID(annotations []byte, id callmeta.ID) []byte {
	if id.IsZero() {
		return annotations
	}
	return wire.AppendAnnotation(annotations, callmeta.IDAnnotation, id[:])
}

// Without returns a copy of annotations that has none with these ids.
func Without(annotations []byte, ids ...string) (others []byte) {
	for len(annotations) > 0 {
		id, _, rest, err := wire.NextAnnotation(annotations)
		if err != nil {
			break
		}
		if !slices.Contains(ids, string(id)) {
			others = append(others, annotations[:len(annotations)-len(rest)]...)
		}
		annotations = rest
	}
	return others
}
