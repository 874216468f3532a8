package failover

import (
	"context"
	"crypto/rand"
	"encoding/binary"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/once"
	"github.com/pyro-cluster/pyro-cluster/internal/seqno"
)

// NumberAnnotation is the id of the annotation in which numbers travel.
const NumberAnnotation = once.Annotation

// MaxUnderWay is how far the sequence numbers of a session run ahead of the oldest call under way.
// A server has to remember at least as many results of a session.
const MaxUnderWay = seqno.Window

// Number is what tells a call from all others, and is the same each time that the call is sent.  A
// server that remembers the results of numbered calls runs each of them once, however often it is
// sent (Raft thesis, 6.3).
type Number once.Number

// NumberOf returns the number of a call that a method serves.  It is false if the call has none.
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

// Context returns a context whose call has the number.  A [Proxy] gives numbers by itself; this is
// for programs that make a call again after a restart, and know which number it had.
func (n Number) Context(ctx context.Context) context.Context {
	ctx = core.WithAnnotation(ctx, NumberAnnotation, n.annotation())
	return context.WithValue(ctx, numberKey{}, n)
}

type numberKey struct{}

func (n Number) annotation() []byte {
	b := binary.BigEndian.AppendUint64(n.Session[:], n.Sequence)
	return binary.BigEndian.AppendUint64(b, n.Floor)
}

// Numbers gives numbers to the calls of a client.  The zero value is ready, and safe for concurrent
// use.
type Numbers struct {
	source seqno.Source[[16]byte]
}

// Next returns the number of a new call.  The caller calls end when it will not send the call again.
// Next starts a new session when one slow call has held the floor for [MaxUnderWay] numbers.
func (n *Numbers) Next() (number Number, end func()) {
	number.Session, number.Sequence, number.Floor, end = n.source.Next(newSessionID)
	return number, end
}

func newSessionID() (id [16]byte) {
	_, _ = rand.Read(id[:]) // never returns an error
	return id
}
