package cluster

import (
	"encoding/binary"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/raftext"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

// handleTerm replies to a leader with this node's term, and whether it has granted a leader lease.
// The request has the leader's term and the lease's duration in milliseconds, or is empty if only
// the term is of interest.
func handleTerm(p *raftext.LeaderLease, r *raft.Raft, body []byte) ([]byte, error) {
	if len(body) == 0 {
		return binary.AppendUvarint(nil, r.CurrentTerm()), nil
	}
	f := transport.NewReader(body)
	term, ms := f.Uint(), f.Uint()
	if err := f.End(); err != nil {
		return nil, err
	}
	given := r.CurrentTerm() == term && ms <= transport.MaxWaitMillis && p.Grant(time.Duration(ms)*time.Millisecond)
	// The term is read after the grant.  If raft starts an election just now, either the reply has
	// the new term, or the election waits until the lease expires.
	return varint.AppendBool(binary.AppendUvarint(nil, r.CurrentTerm()), given), nil
}
