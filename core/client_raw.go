package core

import (
	"bytes"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Raw receives the result of a call without decoding it, for programs that forward it.  An HTTP
// gateway, for example, calls with the serializer "json" and sends Data on (Pyro5:
// _pyroRawWireResponse).  Exceptions are still returned as errors; a [python.Serializer] can encode
// them again.
type Raw struct {
	Serializer string
	Data       []byte // decompressed
	// Stream is set in place of Data if the result is an item stream.  The caller closes it.
	Stream *Stream
}

// storeRaw stores payload in out if out is a *Raw, and reports whether it did.
func storeRaw(out any, s python.Serializer, payload []byte) bool {
	raw, ok := out.(*Raw)
	if ok {
		raw.Serializer, raw.Data = s.Name(), bytes.Clone(payload)
	}
	return ok
}
