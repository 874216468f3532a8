// Package deltas lets a Go object stand in for a Python object with tables, whose protocol is in
// internal/node/conductor/chain_member.go.  A delta splices the serialized state, and has the checksum of what it
// applies to, so one that is lost, doubled or out of order is an error.
package deltas

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

// Member has the two state methods of an object.  It is not safe for concurrent use.
type Member struct {
	Save       func() ([]byte, error)
	Restore    func([]byte) error
	PieceBytes int // size of each piece of a snapshot

	Received  int // bytes that the leader has sent
	Snapshots int // snapshots that the leader has begun to send

	committed, mark []byte
	sent            []sentState
	following       bool
	input, frozen   []byte
}

type sentState struct{ id, state []byte }

// GetState is pc_get_state.
func (m *Member) GetState(ctx context.Context, args ...any) (any, error) {
	if len(args) > 0 && args[0] == "next" {
		piece := m.frozen[:min(len(m.frozen), m.PieceBytes)]
		m.frozen = m.frozen[len(piece):]
		return append([]byte{}, piece...), nil
	}
	if len(args) > 0 && args[0] == "dump" {
		state, err := m.Save()
		m.frozen = splice(nil, state)
		if err != nil || len(m.frozen) <= m.PieceBytes {
			return m.frozen, err
		}
		return nil, nil
	}
	if len(args) > 0 {
		m.confirm(args[1].([]byte))
		m.frozen = splice(nil, m.committed)
		return append([]byte{}, m.mark...), nil
	}
	state, err := m.Save()
	asked, ok := core.RequestAnnotation(ctx, "PCTB")
	if err != nil || !ok {
		return splice(nil, state), err
	}
	m.confirm([]byte(asked[8:]))
	before, whole := m.committed, !m.following
	if whole {
		before = nil
	} else if len(m.sent) > 0 {
		before = m.sent[len(m.sent)-1].state
	}
	m.sent, m.following = append(m.sent, sentState{[]byte(asked[:8]), state}), true
	return python.Tuple{splice(before, state), whole, python.Tuple{0, len(state), 1 << 30}}, nil
}

func (m *Member) confirm(mark []byte) {
	if i := slices.IndexFunc(m.sent, func(s sentState) bool { return bytes.HasPrefix(mark, s.id) }); i >= 0 {
		m.committed, m.mark, m.sent = m.sent[i].state, mark, m.sent[i+1:]
	}
}

// SetState is pc_set_state.
func (m *Member) SetState(args ...any) (any, error) {
	if whole, ok := args[0].([]byte); ok {
		err := m.apply(whole, true, []byte("complete"))
		m.mark, m.following = nil, false
		return nil, err
	}
	if args[0] == "rewind" {
		m.confirm(args[1].([]byte))
		m.sent = nil
		return append([]byte{}, m.mark...), nil
	}
	err := m.apply(args[1].([]byte), args[2].(bool), args[3].([]byte))
	return python.Tuple{0, len(m.committed), 1 << 30}, err
}

func (m *Member) apply(data []byte, begins bool, mark []byte) error {
	if begins {
		m.committed, m.input = nil, nil
		m.Snapshots++
	}
	m.Received += len(data)
	m.input, m.mark, m.sent = append(m.input, data...), nil, nil
	if len(mark) == 0 {
		return nil
	}
	for d := varint.NewReader(m.input, io.ErrUnexpectedEOF); d.More(); {
		sum, prefix, suffix, middle := d.Uint(), d.Uint(), d.Uint(), d.Bytes()
		if d.Err() != nil || uint32(sum) != crc32.ChecksumIEEE(m.committed) {
			return fmt.Errorf("%w: %v", ErrMismatch, d.Err())
		}
		m.committed = slices.Concat(m.committed[:prefix], middle, m.committed[len(m.committed)-int(suffix):])
	}
	m.input, m.mark, m.following = nil, mark, true
	return m.Restore(m.committed)
}

// ErrMismatch means that the leader has sent what does not continue the member's state.
var ErrMismatch = errors.New("deltas: a delta is for another state")

// splice returns the delta between two states.
func splice(from, to []byte) []byte {
	prefix, suffix, shorter := 0, 0, min(len(from), len(to))
	for prefix < shorter && from[prefix] == to[prefix] {
		prefix++
	}
	for prefix+suffix < shorter && from[len(from)-1-suffix] == to[len(to)-1-suffix] {
		suffix++
	}
	head := varint.AppendUint(nil, uint64(crc32.ChecksumIEEE(from)), uint64(prefix), uint64(suffix))
	return varint.AppendBytes(head, to[prefix:len(to)-suffix])
}
