package protocol

import "github.com/pyro-cluster/pyro-cluster/internal/varint"

// NextStatus begins the answer of next_events.
type NextStatus byte

const (
	NextOpen NextStatus = 0
	NextGone NextStatus = 1 // the node does not have the subscriber, or does not lead: open the subscription anew
)

// Note is what a subscriber learns of a [delivery] besides the event.
type Note struct {
	Offset  uint64
	Lost    uint64
	Confirm bool
}

// AppendNotes encodes what precedes the events in an answer to a subscriber that sends receipts:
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

// ParseNotes reads what appendNotes wrote. The notes are by offset.
func ParseNotes(r *varint.Reader) (contended bool, notes map[uint64]Note) {
	contended, notes = r.Bool(), map[uint64]Note{}
	for n := r.Uint(); n > 0 && r.Err() == nil; n-- {
		offset := r.Uint()
		notes[offset] = Note{Offset: offset, Lost: r.Uint(), Confirm: r.Bool()}
	}
	return contended, notes
}
