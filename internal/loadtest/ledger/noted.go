package ledger

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
)

// Noted calls
//
// Servants on one machine can look up the outcome of each other's calls.  For that, the same
// write(2) puts notes before the id of a call: the call's name, by which the client knows it, and
// its result.  Each note is one record.  If a kill truncates the write, the id is missing, and the
// call counts as not run.
//
// A servant may also be paused before that write, and resume later.  So a servant that looks a call
// up first appends a refusal to the owner's ledger.  The order in the file decides: an id after a
// refusal does not count.  The owner must notice that before it replies.  To save it a system call
// per call, refusals are first announced in shared memory; see [refusals].

// noteCaller is a reserved caller number that marks a record as a note.  A note has its payload in
// the run field, and its kind in the call field.
const noteCaller = 1<<32 - 1

const (
	noteCall    = iota // a hash of the call's name
	noteRefused        // a hash of the name of a call that must no longer run
	noteResult         // up to 8 bytes of the result; the kind is noteResult plus their count
)

const noteBytes = 8

// hash is FNV-1a.
func hash(call string) uint64 {
	h := uint64(0xcbf29ce484222325)
	for i := range len(call) {
		h = (h ^ uint64(call[i])) * 0x100000001b3
	}
	return h
}

func appendNote(b []byte, text uint64, kind uint32) []byte {
	id := NewID(text, noteCaller, kind)
	return append(b, id[:]...)
}

// ErrRefused says that a call was refused before it ran.
var ErrRefused = errors.New("ledger: another servant has told the client that the call does not run")

// AppendNoted adds a call with its result, which other servants may look up by name.  After an
// error the call must have no effect, as with Append.
func (w *Writer) AppendNoted(id ID, call string, result []byte) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.refusals == nil {
		var err error
		if w.refusals, err = openRefusals(w.path); err != nil {
			return err
		}
	}
	name := hash(call)
	w.noted = appendNote(w.noted[:0], name, noteCall)
	for ; len(result) > 0; result = result[min(noteBytes, len(result)):] {
		var part [noteBytes]byte
		n := copy(part[:], result)
		w.noted = appendNote(w.noted, binary.BigEndian.Uint64(part[:]), noteResult+uint32(n))
	}
	w.noted = append(w.noted, id[:]...)
	if err := w.writeLocked(w.noted); err != nil {
		return err
	}
	switch mayBe, err := w.refusals.has(name); {
	case err != nil:
		return err
	case !mayBe:
		return nil
	}
	switch _, ran, err := find(w.path, name); {
	case err != nil:
		return err
	case !ran:
		return ErrRefused
	}
	return nil
}

// Refuse reports whether the servant of the ledger at path has run a call, and makes sure that it
// does not run it later.
func Refuse(path, call string) (result []byte, ran bool, err error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return nil, false, fmt.Errorf("ledger: %w", err)
	}
	defer f.Close()
	r, err := openRefusals(path)
	if err != nil {
		return nil, false, err
	}
	defer r.close()
	name := hash(call)
	// Announce the refusal before writing it.  Otherwise the owner could append the call after
	// the refusal, see no announcement, and run a call that is reported as not run.
	if err := r.add(name); err != nil {
		return nil, false, err
	}
	if _, err := f.Write(appendNote(nil, name, noteRefused)); err != nil {
		return nil, false, fmt.Errorf("ledger: refuse: %w", err)
	}
	return find(path, name)
}

// find searches a ledger for a call or its refusal.  It is an error if neither is there.
func find(path string, name uint64) (result []byte, ran bool, err error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, false, fmt.Errorf("ledger: %w", err)
	}
	defer f.Close()
	s := search{name: name}
	chunk := make([]byte, 1<<20)
	for offset := int64(0); !s.ended; {
		n, err := f.ReadAt(chunk, offset)
		n -= n % int(recordBytes)
		if n == 0 {
			return nil, false, fmt.Errorf("ledger: %s: search a call: %w", path, err)
		}
		s.read(chunk[:n])
		offset += int64(n)
	}
	return s.result, s.ran, nil
}

// search looks for a call with notes, or for its refusal, whichever comes first.
type search struct {
	name   uint64
	within bool // true if the latest notes belong to the wanted call
	result []byte
	ran    bool
	ended  bool
}

func (s *search) read(records []byte) {
	for ; len(records) > 0 && !s.ended; records = records[recordBytes:] {
		id := ID(records)
		isNote, kind := id.Caller() == noteCaller, id.Call()
		switch {
		case isNote && kind == noteCall:
			s.within, s.result = id.Run() == s.name, nil
		case isNote && kind == noteRefused:
			s.ended = id.Run() == s.name
		case !s.within:
		case isNote:
			s.result = append(s.result, id[:min(kind-noteResult, noteBytes)]...)
		default:
			s.ran, s.ended = true, true
		}
	}
}
