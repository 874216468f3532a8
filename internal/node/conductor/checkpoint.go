package conductor

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"net"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

// savedState is a checkpoint: the object's state and idempotency keys after the calls through an
// event number.  Both modes store it in the same records.  It is immutable.
type savedState struct {
	through uint64      // number of the last event that the checkpoint covers
	state   storedState // in active mode, a plainState
	results *results    // idempotency keys of the covered calls; nil if there are none
}

// plain returns the state if it is a plain one, as always in active mode, and otherwise nil.
func (s *savedState) plain() plainState {
	state, _ := s.state.(plainState)
	return state
}

// records yields the records of the checkpoint, one for each part.
func (s *savedState) records() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		kind := s.state.checkpointKind(!s.results.isEmpty())
		pieces := net.Buffers{s.state.encode()}
		if kind != recordState {
			table := cmp.Or(s.results, newResults()).encode()
			pieces = slices.Concat([][]byte{varint.AppendUint(nil, uint64(totalLen(table)))}, table, pieces)
		}
		left := totalLen(pieces)
		id, parts := rand.Uint64(), uint64((left+maxRecordBytes-1)/maxRecordBytes)
		for part := range parts {
			head := numbersRecord(kind, id, s.through, part, parts)
			record := append(head, make([]byte, min(left, maxRecordBytes))...)
			n, _ := pieces.Read(record[len(head):]) // its only error is io.EOF, with the last part
			left -= n
			if !yield(record) {
				return
			}
		}
	}
}

func totalLen(pieces [][]byte) (n int) {
	for _, p := range pieces {
		n += len(p)
	}
	return n
}

// saveState appends a checkpoint to the log of an object, and returns the numbers of its first and
// last record.  It purges nothing.  The state must have passed [checkState].
func (s *Service) saveState(ctx context.Context, object string, state *savedState) (first, last uint64, err error) {
	for record := range state.records() {
		if last, err = s.append(ctx, object, record); err != nil {
			return 0, 0, err
		}
		if first == 0 {
			first = last
		}
	}
	return first, last, nil
}

// isStatePart reports whether a record is a part of a checkpoint with a plain state.
func isStatePart(record []byte) bool {
	return len(record) > 0 && (recordKind(record[0]) == recordState || recordKind(record[0]) == recordKeyedState)
}

// stateReader reassembles checkpoints from their parts.  Other records, and parts that a deposed
// leader wrote, may lie between them.  The zero value is ready.
type stateReader struct {
	partial map[uint64]*partialState // keyed by checkpoint ID
}

type partialState struct {
	next uint64 // number of the part that comes next
	data []byte
}

// maxReserved bounds the memory that the first part of a checkpoint reserves for the others.
const maxReserved = 1 << 30

// add takes the next record for which [isStatePart] holds, or a [recordChainState].  It returns the checkpoint if the record
// completes one, and otherwise nil.  It ignores checkpoints that cover less than atLeast, and those
// whose first parts were purged: a later one has replaced them.
func (r *stateReader) add(record []byte, atLeast uint64) (*savedState, error) {
	p, err := parseStatePart(record[1:])
	if err != nil || p.through < atLeast {
		return nil, err
	}
	partial := r.partial[p.id]
	if partial == nil && p.part == 0 {
		partial = &partialState{data: make([]byte, 0, min(p.parts*uint64(len(p.data)), maxReserved))}
	}
	if partial == nil || partial.next != p.part {
		return nil, nil
	}
	partial.data = append(partial.data, p.data...)
	partial.next++
	if partial.next < p.parts {
		if r.partial == nil {
			r.partial = make(map[uint64]*partialState)
		}
		r.partial[p.id] = partial
		return nil, nil
	}
	clear(r.partial)
	return parseCheckpoint(recordKind(record[0]), p.through, partial.data)
}

// parseCheckpoint decodes the joined parts of a checkpoint.
func parseCheckpoint(kind recordKind, through uint64, data []byte) (saved *savedState, err error) {
	saved = &savedState{through: through}
	if kind != recordState {
		d := newReader(data)
		if saved.results, err = parseResults(d.Bytes()); err != nil || d.Err() != nil {
			return nil, fmt.Errorf("conductor: idempotency keys of a checkpoint: %w", fsm.ErrCorrupt)
		}
		data = d.Rest()
	}
	if kind != recordChainState {
		saved.state = plainState(data)
		return saved, nil
	}
	if saved.state, err = parseChain(data); err != nil {
		return nil, fmt.Errorf("conductor: chain of a checkpoint: %w", err)
	}
	return saved, nil
}
