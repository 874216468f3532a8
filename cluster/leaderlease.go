package cluster

import (
	"encoding/binary"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/raftext"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
	"github.com/pyro-cluster/pyro-cluster/internal/varint"
)

// handleTerm answers a leader with raft's term on this node, and whether the leader has its pledge.
// The question has the leader's term and the milliseconds that the pledge is to last, or nothing if
// only the term is of interest.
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
	// The term is read after the pledge was given.  If raft begins an election of its own just now,
	// either the answer has the new term, or the election waits for the end of the pledge.
	return varint.AppendBool(binary.AppendUvarint(nil, r.CurrentTerm()), given), nil
}
