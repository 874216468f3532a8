package conductor

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/once"
)

// errKeyExpired answers a duplicate whose reply is no longer cached.
var errKeyExpired = errcode.ErrKeyExpired

// keyOf returns the idempotency key of a request, if it has one.  The error is an exception for the
// client.
func keyOf(r *pipeline.Request) (k once.Number, ok bool, err error) {
	data, ok := r.Annotation(once.Annotation)
	if !ok {
		return k, false, nil
	}
	k, err = once.Parse(data)
	return k, err == nil, err
}

// isKeyed reports whether a request's message has an idempotency key.
func isKeyed(message []byte) bool {
	r, err := pipeline.ParseRequest(message)
	if err != nil {
		return false
	}
	_, keyed, _ := keyOf(r)
	return keyed
}

// withKey returns a copy of a request's message, annotated with the key.
func withKey(message []byte, k once.Number) ([]byte, error) {
	data := binary.BigEndian.AppendUint64(k.Session[:], k.Sequence)
	return pipeline.Annotate(message, once.Annotation, binary.BigEndian.AppendUint64(data, k.Floor))
}

// announce returns the metadata that clients get for an object whose members offer meta.  Reads
// become idempotent, so proxies may retry them.  The other methods become [expose.Numbered], so
// proxies retry those too; so do attributes, for their assignment.
// Deadlines are preserved.
func (d *Definition) announce(meta core.Metadata) core.Metadata {
	contracts := make(map[string]expose.Contract, len(meta.Methods))
	maps.Copy(contracts, meta.Contracts)
	for _, method := range slices.Concat(meta.Methods, meta.Attrs) {
		own := meta.Contracts[method]
		switch {
		case own.Repeat() == expose.ReadOnly:
		case d.reads([]string{method}, nil): // not ReadOnly: proxies would hedge it, and a slow read would run twice
			contracts[method] = expose.Idempotent.Within(own.Deadline())
		case !slices.Contains(meta.Oneway, method):
			contracts[method] = expose.Numbered.Within(own.Deadline())
		case own.Repeat() == expose.Once: // the nodes cannot query a member for the outcome of a call
			contracts[method] = expose.Plain.Within(own.Deadline())
		}
	}
	meta.Contracts = contracts
	return meta
}
