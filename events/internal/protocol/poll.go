package protocol

import "github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"

// NextStatus is the first byte of the reply to next_events.
type NextStatus byte

const (
	NextOpen NextStatus = 0
	NextGone NextStatus = 1 // the node does not know the subscriber, or is not the leader: subscribe again
)

// Note carries what a subscriber learns about a delivery besides the event.
type Note struct {
	Offset  uint64
	Lost    uint64 // events that the topic dropped before this one
	Confirm bool   // the subscriber must send the receipt before its program gets the event
}

// AppendNotes encodes what precedes the events in a reply to a subscriber that sends receipts:
//
//	1 byte   1 if another subscriber waits for events
//	uvarint  count of notes, each of them: uvarint offset, uvarint lost, 1 byte confirm
func AppendNotes(b []byte, contended bool, notes []Note) []byte {
	b = varint.AppendUint(varint.AppendBool(b, contended), uint64(len(notes)))
	for _, n := range notes {
		b = varint.AppendBool(varint.AppendUint(b, n.Offset, n.Lost), n.Confirm)
	}
	return b
}

// ParseNotes decodes what [AppendNotes] wrote. The map is keyed by offset.
func ParseNotes(r *varint.Reader) (contended bool, notes map[uint64]Note) {
	contended, notes = r.Bool(), map[uint64]Note{}
	for n := r.Uint(); n > 0 && r.Err() == nil; n-- {
		offset := r.Uint()
		notes[offset] = Note{Offset: offset, Lost: r.Uint(), Confirm: r.Bool()}
	}
	return contended, notes
}

// AppendAttempts encodes what follows the notes in a reply to a subscriber that has asked for
// attempts: a uvarint count, and a uvarint for each event of the reply. That is the number of its
// attempt, from 1. The count is 0 while the cluster cannot extend and retry events.
func AppendAttempts(b []byte, attempts []int) []byte {
	b = varint.AppendUint(b, uint64(len(attempts)))
	for _, attempt := range attempts {
		b = varint.AppendUint(b, uint64(attempt))
	}
	return b
}

// ParseAttempts decodes what [AppendAttempts] wrote.
func ParseAttempts(r *varint.Reader) (attempts []int) {
	for n := r.Uint(); n > 0 && r.Err() == nil; n-- {
		attempts = append(attempts, int(min(r.Uint(), maxAttempt)))
	}
	return attempts
}
