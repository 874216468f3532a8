package conductor

import (
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

// recordKind is the first byte of an event in an object's topic.
type recordKind byte

const (
	recordCall  recordKind = 1 // the rest is the request
	recordState recordKind = 2 // a part of a checkpoint: id, through, part, parts, and bytes
	recordReset recordKind = 3 // URI of a member that may have got a call too late
	// recordBegin is the first record that an engine writes, with its random id.  It invalidates all
	// later skip records of earlier engines.
	recordBegin recordKind = 4
	recordSkip  recordKind = 5 // id of the engine, and number of a call that no member may run
	// recordKeyedCall is a recordCall that runs only if its idempotency key is new.
	//
	// Stored data: only old logs have a recordCall.  It always runs, with a key or without, as it did then.
	recordKeyedCall recordKind = 6
	// recordKeyedState is a recordState whose parts have the table of results before the state.
	recordKeyedState recordKind = 7
)

// maxRecordBytes bounds an event.  It is below the size limit of a Raft command.
const maxRecordBytes = 400 << 10

// statePart is a part of a checkpoint.
type statePart struct {
	id          uint64 // random, the same for all parts
	through     uint64 // number of the last event whose call is in the state
	part, parts uint64 // part counts from 0
	data        []byte
}

func parseStatePart(b []byte) (p statePart, err error) {
	r := newReader(b)
	p = statePart{id: r.Uint(), through: r.Uint(), part: r.Uint(), parts: r.Uint(), data: r.Rest()}
	if err := r.Err(); err != nil {
		return p, fmt.Errorf("conductor: part of a state: %w", err)
	}
	if p.part >= p.parts {
		return p, fmt.Errorf("conductor: part %d of %d of a state: %w", p.part, p.parts, fsm.ErrCorrupt)
	}
	return p, nil
}

// newReader returns a reader of the fields of a record.
func newReader(b []byte) *varint.Reader { return varint.NewReader(b, fsm.ErrCorrupt) }

// numbersRecord returns a record that consists of unsigned varints.
func numbersRecord(kind recordKind, numbers ...uint64) []byte {
	return varint.AppendUint([]byte{byte(kind)}, numbers...)
}
