package failover

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/once"
)

// NumberAnnotation is the id of the annotation in which numbers travel.
const NumberAnnotation = once.Annotation

// MaxUnderWay is how far the sequence numbers of a session run ahead of the oldest call under way.
// A server has to remember at least as many results of a session.
const MaxUnderWay = 512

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
	mu      sync.Mutex
	current *numbering
}

// numbering is that of one session.  Its fields belong to Numbers.mu.
type numbering struct {
	id       [16]byte
	last     uint64            // number given last
	floor    uint64            // all numbers below are of calls that ended
	underWay [MaxUnderWay]bool // calls that did not end, by the remainders of their numbers
}

func newNumbering() *numbering {
	s := &numbering{floor: 1}
	// It never fails: the program would end instead.
	_, _ = rand.Read(s.id[:])
	return s
}

// Next returns the number of another call.  end must follow when nobody will send it again.  A new
// session begins when one call holds up the floor for too long.
func (n *Numbers) Next() (number Number, end func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.current == nil || n.current.last+1-n.current.floor >= MaxUnderWay {
		n.current = newNumbering()
	}
	s := n.current
	s.last++
	s.underWay[s.last%MaxUnderWay] = true
	number = Number{s.id, s.last, s.floor}
	return number, func() { n.end(s, number.Sequence) }
}

func (n *Numbers) end(s *numbering, sequence uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if sequence >= s.floor { // end may be called twice, and by then the place may be that of another call
		s.underWay[sequence%MaxUnderWay] = false
	}
	for s.floor <= s.last && !s.underWay[s.floor%MaxUnderWay] {
		s.floor++
	}
}
