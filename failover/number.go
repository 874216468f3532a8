package failover

import (
	"context"
	"crypto/rand"
	"encoding/binary"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/callmeta"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/once"
)

// NumberAnnotation, "PCSQ", is the id of the annotation that carries a call's [Number].
const NumberAnnotation = once.Annotation

// MaxUnderWay is how far the sequence numbers of a session may run ahead of its oldest call in
// flight.  A server must remember at least that many results per session.
const MaxUnderWay = callmeta.SequenceWindow

// Number is the idempotency key of a call: it is unique, and the same in every retry.  A server
// that remembers results by Number deduplicates retries, and so runs each call once (Raft thesis,
// 6.3).  Its fields are:
//
//	Session  [16]byte // random
//	Sequence uint64   // position of the call in its session, from 1
//	Floor    uint64   // calls of the session with lower numbers are never sent again
type Number once.Number

// NumberOf returns the idempotency key of a served call; ok is false if the call has none.
func NumberOf(info *core.CallInfo) (n Number, ok bool, err error) {
	if info == nil {
		return Number{}, false, nil
	}
	data, ok := info.Annotations[NumberAnnotation]
	if !ok {
		return Number{}, false, nil
	}
	number, err := once.Parse(data)
	return Number(number), err == nil, err
}

// Context returns a context whose call has the number.  A [Proxy] assigns numbers by itself;
// Context is for programs that retry a call after a restart, and have stored its number.
func (n Number) Context(ctx context.Context) context.Context {
	ctx = core.WithAnnotation(ctx, NumberAnnotation, n.annotation())
	return context.WithValue(ctx, numberKey{}, n)
}

type numberKey struct{}

func (n Number) annotation() []byte {
	b := binary.BigEndian.AppendUint64(n.Session[:], n.Sequence)
	return binary.BigEndian.AppendUint64(b, n.Floor)
}

// Numbers assigns idempotency keys to the calls of a client.  The zero value is ready, and safe for
// concurrent use.
type Numbers struct {
	source callmeta.Sequencer[[16]byte]
}

// Next returns the idempotency key of a new call.  Call end once the call will not be retried.  Next
// starts a new session when the oldest call in flight is [MaxUnderWay] numbers behind.
func (n *Numbers) Next() (number Number, end func()) {
	number.Session, number.Sequence, number.Floor, end = n.source.Next(newSessionID)
	return number, end
}

func newSessionID() (id [16]byte) {
	_, _ = rand.Read(id[:]) // never returns an error
	return id
}
