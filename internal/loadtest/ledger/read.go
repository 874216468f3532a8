package ledger

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
)

const readBytes = 64 << 10

// Read yields the ids in a ledger in order, except for calls that were refused before they ran.  It
// ends with an error if the header is wrong, the last record is truncated (io.ErrUnexpectedEOF), or
// r fails.  It can be ranged over once.
func Read(r io.Reader) iter.Seq2[ID, error] {
	return func(yield func(ID, error) bool) {
		in := bufio.NewReaderSize(r, readBytes)
		var record ID
		if err := readHeader(in, &record); err != nil {
			yield(ID{}, err)
			return
		}
		refused := make(map[uint64]bool)
		isRefused := false
		for {
			switch _, err := io.ReadFull(in, record[:]); {
			case err == io.EOF:
				return
			case err != nil:
				yield(ID{}, fmt.Errorf("ledger: read record: %w", err))
				return
			case record == header: // a second process created the file at the same time
			case record.Caller() == noteCaller:
				switch record.Call() {
				case noteRefused:
					refused[record.Run()] = true
				case noteCall:
					isRefused = refused[record.Run()]
				}
			case isRefused:
				isRefused = false
			case !yield(record, nil):
				return
			}
		}
	}
}

func readHeader(in io.Reader, record *ID) error {
	n, err := io.ReadFull(in, record[:])
	switch {
	case err == io.EOF, errors.Is(err, io.ErrUnexpectedEOF):
		return fmt.Errorf("ledger: read header: %d bytes, want %d: %w", n, len(header), io.ErrUnexpectedEOF)
	case err != nil:
		return fmt.Errorf("ledger: read header: %w", err)
	case *record != header:
		return fmt.Errorf("ledger: read header: %w", errNoLedger(record[:]))
	}
	return nil
}

// ReadFile yields the ids in the ledger of that path, as [Read] does; errors name it.  The file is
// open while it is ranged over.
func ReadFile(path string) iter.Seq2[ID, error] {
	return func(yield func(ID, error) bool) {
		f, err := os.Open(path)
		if err != nil {
			yield(ID{}, fmt.Errorf("ledger: %w", err))
			return
		}
		defer f.Close()
		for id, err := range Read(f) {
			if err != nil {
				err = fmt.Errorf("%s: %w", path, err)
			}
			if !yield(id, err) {
				return
			}
		}
	}
}
