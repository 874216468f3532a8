package core

import (
	"bytes"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// maxRelayedStreams limits the item streams that are tracked for a [Visitor], who may abandon them.
const maxRelayedStreams = 64

// rememberStream records the item stream that the reply to a forwarded call opens.
func (p *pool) rememberStream(reply wire.Message) {
	id, _ := reply.Annotation(wire.AnnotationStream)
	if len(id) == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.relayed) == maxRelayedStreams {
		p.relayed = slices.Delete(p.relayed, 0, 1)
	}
	p.relayed = append(p.relayed, bytes.Clone(id))
}

// forgetStream records that r has ended its stream.
func (p *pool) forgetStream(r *Forwarded) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.relayed = slices.DeleteFunc(p.relayed, r.namesStream)
}

// OwnsStream reports whether r is about an open item stream that began with [Proxy.Forward] on this
// proxy.  Such a request must be forwarded through the same proxy.
func (p *Proxy) OwnsStream(r *Forwarded) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(p.relayed, r.namesStream)
}

// namesStream reports whether the request mentions the stream id.  A byte search is enough: an id is
// random ASCII text, which every serializer writes verbatim.
func (r *Forwarded) namesStream(id []byte) bool { return bytes.Contains(r.request.Payload, id) }
