package wire

import "github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"

// A client of this project identifies itself with annotation PCAB in CONNECT.  Other clients get
// none of our annotations, because Java's Pyrolite reads an annotation's length as signed bytes, and
// fails at 128 bytes.  The first byte of PCAB holds the client's abilities.  A server that shares
// them answers with PCAB in CONNECTOK.
//
// The first ability is multiplexing: many concurrent calls on one connection.  Without it,
// everything is plain Pyro.  With it:
//
//   - requests need not wait for replies, which come in any order and are told apart by the
//     sequence number;
//   - requests carry the time that their callers wait, in annotation PCDL, 4 bytes with
//     milliseconds: what comes too late is not run, and a method's context ends with it; a RESULT
//     with PCDL, without data, has the exception of a method that gave up for that reason;
//   - a server that shuts down says so, in a RESULT of number 65,535 with annotation PCDR, so that
//     clients go elsewhere with the next call.
//
// Python's programs ignore annotations that they do not know (Pyro5 docs, "Annotations").
const (
	AnnotationAbilities = servedcall.AbilitiesAnnotation
	AnnotationDrain     = "PCDR"

	AbilityMux       = 1 << 0 // all of the above
	AbilityKeepalive = 1 << 1 // the server may send PINGs with number 65,535 while it does not read

	AbilityPacked = 1 << 2 // small calls, and their results, travel in packed messages

	// AbilityDrainNotices means that the client reads the notice with PCDR on a plain connection too.
	AbilityDrainNotices = 1 << 3

	// The flags 1 << 4 and 1 << 5 are taken: with them, the Python package asks a Python server to multiplex.
)

// The values of annotation PCAB for a multiplexed connection.
var (
	PackedAbilities = []byte{AbilityMux | AbilityKeepalive | AbilityPacked}
	MuxAbilities    = []byte{AbilityMux | AbilityKeepalive}
)

// HasAbility reports whether annotation PCAB of the message has an ability.
func (m Message) HasAbility(ability byte) bool {
	data, ok := m.Annotation(AnnotationAbilities)
	return ok && len(data) > 0 && data[0]&ability != 0
}

// AbilitiesOf returns the annotation PCAB for an end with this message limit and compression
// setting.
func AbilitiesOf(maxMessageBytes int, compresses bool) []byte {
	if maxMessageBytes < MaxPacked || compresses {
		return MuxAbilities
	}
	return PackedAbilities
}

// IsDrainNotice reports whether m says that the server shuts down.  Its number does not tell, because
// the calls of a plain connection use all numbers.
func (m *Message) IsDrainNotice() bool {
	return m.Seq == NoticeSeq && m.Type == MsgResult && len(m.Payload) == 0 && m.HasAnnotation(AnnotationDrain)
}
