package replica

import "github.com/pyro-cluster/pyro-cluster/internal/varint"

// An event of the log begins with its kind.
const (
	kindCalls = iota + 1 // calls, which all replicas run
	kindJoin             // a replica came
	kindLeave            // a replica went
	kindMark             // replicas compare their states here
	kindVote             // what a replica has there
	kindClaim            // a replica works from here on, and the others stand by
	kindState            // what the one that works has now
)

func readMember(r *varint.Reader) (m memberID) {
	copy(m[:], r.Take(len(m)))
	return m
}

func appendMember(kind byte, m memberID) []byte { return append([]byte{kind}, m[:]...) }

// appendMark returns the event that marks where replicas compare their states, after the last such
// one.
func appendMark(after uint64) []byte { return varint.AppendUint([]byte{kindMark}, after) }

func (v *vote) event() []byte {
	return varint.AppendUint(appendMember(kindVote, v.member), v.mark, uint64(v.checksums.results), v.checksums.object)
}

func readVote(r *varint.Reader) (v vote) {
	v.member, v.mark = readMember(r), r.Uint()
	v.checksums = checksums{uint32(r.Uint()), r.Uint()}
	return v
}

// callsHead begins an event with calls.
type callsHead struct {
	member memberID // that wrote it
	batch  uint64   // of the member's events with calls
	seed   [16]byte // of random numbers
}

func (h *callsHead) append(b []byte) []byte {
	b = append(append(b, kindCalls), h.member[:]...)
	return append(varint.AppendUint(b, h.batch), h.seed[:]...)
}

func (h *callsHead) read(r *varint.Reader) {
	h.member, h.batch = readMember(r), r.Uint()
	copy(h.seed[:], r.Take(len(h.seed)))
}
