package ledger

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"sync/atomic"
)

// refusals are the calls that other servants have refused.  Their file, beside the ledger, holds a
// count and then the hash of each call.
type refusals struct {
	file  *os.File
	count *atomic.Uint64
	unmap func() error

	known uint64 // value of count when names was last read
	names map[uint64]bool
}

const numberBytes = 8

func openRefusals(ledger string) (_ *refusals, err error) {
	f, err := os.OpenFile(ledger+".refused", os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return nil, fmt.Errorf("ledger: %w", err)
	}
	r := &refusals{file: f, names: make(map[uint64]bool)}
	info, err := f.Stat()
	if err == nil && info.Size() < numberBytes {
		// Appending cannot erase what another process has added meanwhile.  If both append a count,
		// the second reads as a hash of zero, which at worst causes a needless search of the ledger.
		_, err = f.Write(make([]byte, numberBytes))
	}
	if err == nil {
		r.count, r.unmap, err = mapNumber(f)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("ledger: %s: %w", f.Name(), err), f.Close())
	}
	return r, nil
}

func (r *refusals) close() error { return errors.Join(r.unmap(), r.file.Close()) }

func (r *refusals) add(name uint64) error {
	if _, err := r.file.Write(binary.BigEndian.AppendUint64(nil, name)); err != nil {
		return fmt.Errorf("ledger: refuse: %w", err)
	}
	r.count.Add(1)
	return nil
}

// has reports whether a call may have been refused by now.
func (r *refusals) has(name uint64) (bool, error) {
	if n := r.count.Load(); n != r.known {
		b, err := io.ReadAll(io.NewSectionReader(r.file, numberBytes, 1<<40))
		if err != nil {
			return false, fmt.Errorf("ledger: read refusals: %w", err)
		}
		for ; len(b) >= numberBytes; b = b[numberBytes:] {
			r.names[binary.BigEndian.Uint64(b)] = true
		}
		r.known = n
	}
	return r.names[name], nil
}
