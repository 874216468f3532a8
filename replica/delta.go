package replica

import (
	"bytes"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topicrules"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

// In primary mode, a delta is a saved state that has the object's whole snapshot, but only the
// replies that are new since the previous state.  Readers add those to their copy of the reply
// cache, which then evicts the same entries as the primary's did.

// deltaFormat begins a delta.
const deltaFormat = topicrules.DeltaFormat

// minDeltaSaving is how many bytes a delta must save.  Below that a whole state costs little more.
const minDeltaSaving = 32 << 10

// reply is an addition to the reply cache.
type reply struct {
	session         [16]byte
	sequence, floor uint64
	time            int64
	outcome         outcome
}

// isDeltaSmaller reports whether a delta with these replies is worth writing in place of m.
func (m *image) isDeltaSmaller(replies []reply) bool {
	const perEntry = 32 // roughly, besides the payload
	saving := m.results.bytes + perEntry*len(m.results.sessions)
	for _, r := range replies {
		saving -= len(r.outcome.payload) + perEntry
	}
	return saving >= minDeltaSaving
}

func (m *image) encodeDelta(replies []reply) []byte {
	b := m.appendHead(varint.AppendUint(nil, deltaFormat))
	b = varint.AppendUint(b, uint64(len(replies)))
	for _, r := range replies {
		b = append(b, r.session[:]...)
		b = varint.AppendUint(b, r.sequence, r.floor, uint64(r.time))
		b = varint.AppendBool(b, r.outcome.raised)
		b = varint.AppendBytes(b, r.outcome.payload)
	}
	return varint.AppendBytes(b, m.object)
}

func isDelta(state []byte) bool { return bytes.HasPrefix(state, []byte{deltaFormat}) }

// applyDelta advances m to the next state.  After an error, m must be discarded.
func (m *image) applyDelta(delta []byte) error {
	r := newReader(delta[1:])
	m.readHead(r)
	for range r.Count() {
		var c call
		copy(c.session[:], r.Take(len(c.session)))
		c.sequence, c.floor = r.Uint(), r.Uint()
		now := int64(r.Uint())
		o := outcome{raised: r.Bool(), payload: slices.Clone(r.Bytes())}
		if r.Err() != nil {
			break
		}
		if _, known := m.results.lookup(c.session, c.sequence); known {
			return errCorrupt
		}
		m.results.remember(&c, o, now)
	}
	m.object = r.Bytes()
	return r.End()
}

// latestState is the last complete state in the log of a primary.  Its zero value is that of an
// empty log.
type latestState struct {
	whole  []byte // the last state, unless that is a delta
	merged *image // the last whole state with the deltas after it, if there are any
	err    error  // why the last state is unknown
}

// add applies the next state from the log, which is either whole or a delta.
func (l *latestState) add(state []byte) {
	switch {
	case !isDelta(state):
		*l = latestState{whole: state}
		return
	case l.err != nil:
		return
	case l.whole != nil:
		l.merged, l.err = decodeImage(l.whole)
		l.whole = nil
	case l.merged == nil:
		l.err = errGap
	}
	if l.err == nil {
		l.err = l.merged.applyDelta(state)
	}
}

// build returns the build that has saved the state, or zero.
func (l *latestState) build() buildID {
	if l.merged != nil {
		return l.merged.build
	}
	var m image
	if r := newReader(l.whole); r.Uint() == stateFormat {
		m.readHead(r)
	}
	return m.build
}

// get returns the state in the form that [state.restore] takes, or nil if there is none.
func (l *latestState) get() ([]byte, error) {
	switch {
	case l.err != nil:
		return nil, l.err
	case l.merged != nil:
		return l.merged.encode(), nil
	}
	return l.whole, nil
}
