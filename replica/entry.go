package replica

import (
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

// The first byte of an event in the log is its kind.  Package builds has the kinds 8 and 9.
const (
	kindCalls = iota + builds.KindCalls // calls, which all replicas run
	kindJoin                            // a replica has joined
	kindLeave                           // a replica has left
	kindMark                            // replicas compare their states here
	kindVote                            // a replica's checksums at a mark
	kindClaim                           // a replica becomes the active one, and the others stand by
	kindState                           // a part of the active replica's state
)

func readMember(r *varint.Reader) (m memberID) {
	copy(m[:], r.Take(len(m)))
	return m
}

func appendMember(kind byte, m memberID) []byte { return append([]byte{kind}, m[:]...) }

// appendMark returns a mark: the event at which replicas compare their states.  after is the number
// of the previous mark.
func appendMark(after uint64) []byte { return varint.AppendUint([]byte{kindMark}, after) }

func (v *vote) event() []byte {
	return varint.AppendUint(appendMember(kindVote, v.member), v.mark, uint64(v.checksums.results), v.checksums.object)
}

func readVote(r *varint.Reader) (v vote) {
	v.member, v.mark = readMember(r), r.Uint()
	v.checksums = checksums{uint32(r.Uint()), r.Uint()}
	return v
}

// The steps of a state transfer, and digests.  They are encoded as votes on marks that never exist, so that
// replicas ignore those that they do not know.
//
// Stored data: logs hold the steps in this encoding.
const (
	stepRequest uint64 = 1<<63 + iota // the member wants a snapshot, or to know who serves
	stepOffer                         // the member can save one
	stepOrder                         // the member must save one at this event
	stepDigest                        // the checksum of the member's answers up to an event
)

// stepEvent returns a request or an order.
func stepEvent(step uint64, m memberID) []byte { return (&vote{mark: step, member: m}).event() }

// phase is how far a replica is with stopping.
type phase uint32

const (
	phaseOpen     phase = iota // It takes calls.  The offers of releases up to 0.10 always say this.
	phaseDraining              // It finishes the calls that it has accepted.
	phaseDrained               // It writes no more calls.
)

// offer is a serving replica's answer to a request.
type offer struct {
	member memberID
	joined uint64 // the number of the member's join event
	phase  phase
}

func (o offer) event() []byte {
	return (&vote{stepOffer, o.member, checksums{uint32(o.phase), o.joined}}).event()
}

// readOffer reports false unless e is an offer.
func readOffer(e event) (o offer, ok bool) {
	step := readStep(e)
	return offer{step.member, step.checksums.object, phase(step.checksums.results)}, step.mark == stepOffer
}

// readStep decodes a step of a state transfer.  It returns the zero vote unless e is a kindVote
// event.
func readStep(e event) vote {
	if len(e.data) == 0 || e.data[0] != kindVote {
		return vote{}
	}
	return readVote(newReader(e.data[1:]))
}

// firstBatch is the start of the batch numbers.
//
// Stored data: a lower number marks a batch from an earlier release, which ran the object's
// interceptor when it applied a call instead of before logging it.
const firstBatch = 1 << 48

// callsHead follows the prefix of an event with calls.
type callsHead struct {
	member memberID // the replica that wrote the event
	batch  uint64   // sequence number among that replica's batches
	seed   [16]byte // seed for [Rand]
}

func (h *callsHead) append(b []byte) []byte {
	b = append(b, h.member[:]...)
	return append(varint.AppendUint(b, h.batch), h.seed[:]...)
}

func (h *callsHead) read(r *varint.Reader) {
	h.member, h.batch = readMember(r), r.Uint()
	copy(h.seed[:], r.Take(len(h.seed)))
}
