package replica

import (
	"errors"
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/versions"
)

// stateFormat begins a snapshot, and a whole state in primary mode.
const stateFormat = 1

// image is a [state] as it is saved.
type image struct {
	time    int64
	sum     uint32
	build   buildID // the build that took the object's snapshot
	votes   votes
	results *results
	object  []byte // the object's own snapshot
}

func (m *image) encode() []byte {
	b := make([]byte, 0, len(m.object)+m.results.bytes+1024)
	b = m.appendHead(varint.AppendUint(b, stateFormat))
	b = m.votes.append(b)
	b = m.results.append(b)
	return varint.AppendBytes(b, m.object)
}

// appendHead packs the build ID into the upper 32 bits of the checksum's field.
//
// Stored data: those bits are zero in the states of releases up to 0.4.
func (m *image) appendHead(b []byte) []byte {
	return varint.AppendUint(b, uint64(m.time), uint64(m.build)<<32|uint64(m.sum))
}

func (m *image) readHead(r *varint.Reader) {
	m.time = int64(r.Uint())
	both := r.Uint()
	m.build, m.sum = buildID(both>>32), uint32(both)
}

func decodeImage(all []byte) (*image, error) {
	r := newReader(all)
	format := r.Uint()
	if format == 0 {
		return nil, errors.New("replica: snapshot without a format")
	}
	if err := versions.Check(format, stateFormat); err != nil {
		return nil, fmt.Errorf("replica: snapshot: %w", err)
	}
	m := new(image)
	m.readHead(r)
	m.votes = readVotes(r)
	m.results = readResults(r)
	m.object = r.Bytes()
	return m, r.End()
}
