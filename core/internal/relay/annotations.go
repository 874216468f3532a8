package relay

import (
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// annotationKey is once.Annotation, which carries an idempotency key.
const annotationKey = "PCSQ"

// EndToEnd returns a copy of annotations without the hop-by-hop ones.  Pyro copies the annotations
// of a request to the calls that its method makes, where an idempotency key would turn all but the
// first into duplicates.
func EndToEnd(annotations []byte) []byte {
	return Without(annotations, annotationKey, wire.AnnotationDeadline, wire.AnnotationCallID)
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
