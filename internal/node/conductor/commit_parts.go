package conductor

import (
	"slices"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// recordCommitPart is a part of a [recordCommit] that does not fit into one record.  It has the term of its
// engine, its offset in the commit, the size of the commit, and its bytes.  The commit takes effect with
// its last part.
const recordCommitPart recordKind = 29

// addCommitPartsLogLocked appends a [recordCommit] in parts.  The outbox entries go with the last one.
func (p *primary) addCommitPartsLogLocked(commit []byte, entries []fsm.NewEvent) error {
	offset := 0
	for part := range slices.Chunk(commit, maxRecordBytes) {
		head := numbersRecord(recordCommitPart, p.term, uint64(offset), uint64(len(commit)))
		offset += len(part)
		var withPart []fsm.NewEvent
		if offset == len(commit) {
			withPart = entries
		}
		if err := p.addLogLocked(append(head, part...), p.mayCommitLocked, withPart...); err != nil {
			return err
		}
	}
	return nil
}

// commitReader reassembles commits from their parts.  The parts of two commits never alternate, because
// engines write by compare-and-append.  The zero value is ready.
type commitReader struct{ partial []byte }

// add takes the next [recordCommitPart].  It returns the commit if the record completes one, and
// otherwise nil.
func (r *commitReader) add(record []byte) (commit []byte, err error) {
	d := newReader(record[1:])
	_, offset, size, part := d.Uint(), d.Uint(), d.Uint(), d.Rest()
	if err := d.Err(); err != nil {
		return nil, err
	}
	if len(part) == 0 || offset+uint64(len(part)) > size {
		return nil, fsm.ErrCorrupt
	}
	if offset == 0 { // this drops the parts of a commit that its writer could not finish
		r.partial = make([]byte, 0, min(size, maxReserved))
	}
	if offset != uint64(len(r.partial)) { // the first parts were purged, so a later checkpoint covers the commit
		return nil, nil
	}
	r.partial = append(r.partial, part...)
	if uint64(len(r.partial)) == size {
		commit, r.partial = r.partial, nil
	}
	return commit, nil
}
