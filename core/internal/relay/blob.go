package relay

import (
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// BlobTarget reads a blob's info, object id and method from its annotation.
func BlobTarget(m wire.Message) (info any, object, method string, err error) {
	data, ok := m.Annotation(wire.AnnotationBlob)
	if !ok {
		return nil, "", "", fmt.Errorf("a blob without annotation %s", wire.AnnotationBlob)
	}
	v, err := python.Marshal{}.ParseValue(data)
	if err != nil {
		return nil, "", "", fmt.Errorf("annotation %s: %v", wire.AnnotationBlob, err)
	}
	parts, ok := v.(python.Tuple)
	if !ok || len(parts) != 3 {
		return nil, "", "", fmt.Errorf("annotation %s is no tuple of 3", wire.AnnotationBlob)
	}
	object, ok1 := parts[1].(string)
	method, ok2 := parts[2].(string)
	if !ok1 || !ok2 {
		return nil, "", "", fmt.Errorf("annotation %s does not name an object and a method", wire.AnnotationBlob)
	}
	return parts[0], object, method, nil
}

// appendBlobTarget appends the annotation that BlobTarget reads.
func appendBlobTarget(dst []byte, info any, object, method string) ([]byte, error) {
	target, err := python.Marshal{}.AppendValue(nil, python.Tuple{info, object, method})
	if err != nil {
		return dst, err
	}
	return wire.AppendAnnotations(dst, map[string][]byte{wire.AnnotationBlob: target})
}
