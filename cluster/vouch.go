package cluster

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
)

// voucher is a follower's statement that it had not gone beyond a term when it sent a request.
// That is what a round of the [readIndexer] would ask it.  So where the leader and one follower are
// a quorum, as among three nodes, the follower's reads and renewals need no round.  The zero value
// vouches for nothing.
type voucher struct {
	id   string
	term uint64
}

// vouching is onLeader with this node's voucher.  All callers whom the request serves must have
// arrived before the call.
func (f *forwarder) vouching(ctx context.Context, kind transport.RequestKind, body []byte,
	local func(context.Context, *term) ([]byte, error)) ([]byte, error) {
	head := append(binary.AppendUvarint(nil, f.members.raft.CurrentTerm()), byte(kind))
	return f.onLeader(ctx, requestVouched, append(head, body...), local)
}

// handleVouched answers a request that comes with a voucher.
func (l *leadership) handleVouched(ctx context.Context, from *transport.Hello, body []byte) ([]byte, error) {
	f := transport.NewReader(body)
	v, kind, body := voucher{from.ID, f.Uint()}, transport.RequestKind(f.Byte()), f.Rest()
	switch kind {
	case requestReadIndex:
		return l.handleReadIndex(ctx, v, body)
	case requestRenew:
		return l.handleRenew(ctx, v, body)
	}
	return nil, fmt.Errorf("cluster: voucher with a request of kind %d", kind)
}

// readIndex returns a read index like [readIndexer.round].  It needs no round if the voucher and this
// node form a quorum, and otherwise gets the index from reads.
func (t *term) readIndex(ctx context.Context, v voucher, reads *coalescer) (uint64, error) {
	index := t.raft.CommitIndex()
	vouches := func(other *voter) bool { return string(other.id) == v.id && v.term <= t.number }
	if v.id != "" && t.readIndexer.quorum(t.members.servers(), vouches) && !t.readIndexer.isDeposed() && t.leads() {
		return index, nil
	}
	return reads.Do(ctx)
}
