package replicate

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
)

// A state with tables is read and written in parts, so that it is never in memory whole.  In its
// file, the first marshal value is the tuple ("pyro-cluster parts", [bytes, ...]).  partsHead is the
// encoding of that tuple, up to the length of the list.
const partsHead = ")\x02z\x12pyro-cluster parts["

// sendBytes bounds the part that one call carries.  It fits the smallest message limit that a node
// can have.
const sendBytes = 1 << 20

// readAttempts bounds the attempts to read a state that checkpoints keep replacing.
const readAttempts = 5

// copyParts passes the parts of a state to take.  It starts over if the state is replaced meanwhile,
// and calls begin before each attempt.
func copyParts(e *env.Env, cmd *cobra.Command, name string, s *savedState, begin func() error, take func([]byte) error) error {
	for attempt := 1; ; attempt++ {
		err := begin()
		for cursor := s.Cursor; err == nil && len(cursor) > 0; {
			var next struct {
				Part   []byte `pyro:"part"`
				Cursor []byte `pyro:"cursor"`
			}
			if err = call(e, cmd, "read_part", &next, name, cursor); err == nil {
				cursor = next.Cursor
				err = take(next.Part)
			}
		}
		if !errors.Is(err, python.KeyError) || attempt == readAttempts {
			return err
		}
		if s, err = readState(e, cmd, name); err != nil {
			return err
		}
		if s == nil || s.Cursor == nil {
			return fmt.Errorf("the state of %s was replaced meanwhile: try again", name)
		}
	}
}

// writeParts writes a state with tables to an empty file.
func writeParts(e *env.Env, cmd *cobra.Command, name string, s *savedState, f *os.File) error {
	var count uint32
	err := copyParts(e, cmd, name, s, func() error {
		count = 0
		_, err := f.Seek(0, io.SeekStart)
		if err == nil {
			_, err = f.WriteString(partsHead + "\xff\xff\xff\xff") // an interrupted file has no valid length
		}
		return errors.Join(err, f.Truncate(int64(len(partsHead)+4)))
	}, func(part []byte) error {
		count++
		_, err := f.Write(append(binary.LittleEndian.AppendUint32([]byte{'s'}, uint32(len(part))), part...))
		return err
	})
	if err == nil {
		_, err = f.WriteString(noCalls)
	}
	if err == nil {
		_, err = f.WriteAt(binary.LittleEndian.AppendUint32(nil, count), int64(len(partsHead)))
	}
	return err
}

// noCalls is an empty list in marshal.
const noCalls = "[\x00\x00\x00\x00"

func hasParts(r *bufio.Reader) bool {
	head, _ := r.Peek(len(partsHead))
	return string(head) == partsHead
}

var errDamagedParts = errors.New("the file of the state is cut off or damaged")

// readParts reads a state file, and passes its content to take in pieces of at most sendBytes.  The
// file must satisfy hasParts.
func readParts(r io.Reader, take func([]byte) error) error {
	read := func(n uint32) ([]byte, error) {
		b := make([]byte, n)
		_, err := io.ReadFull(r, b)
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			err = errDamagedParts
		}
		return b, err
	}
	head, err := read(uint32(len(partsHead)) + 4)
	if err != nil {
		return err
	}
	for range binary.LittleEndian.Uint32(head[len(partsHead):]) {
		if head, err = read(5); err != nil {
			return err
		}
		left := binary.LittleEndian.Uint32(head[1:])
		if head[0] != 's' {
			return errDamagedParts
		}
		for ; left > 0; left -= min(left, sendBytes) {
			piece, err := read(min(left, sendBytes))
			if err == nil {
				err = take(piece)
			}
			if err != nil {
				return err
			}
		}
	}
	end, err := io.ReadAll(io.LimitReader(r, int64(len(noCalls))+1))
	if err == nil && string(end) != noCalls {
		err = errDamagedParts
	}
	return err
}

// loadParts replaces an object's state with the content of file, which must satisfy hasParts.
func loadParts(e *env.Env, cmd *cobra.Command, name string, file io.Reader) error {
	var upload any
	err := readParts(file, func(part []byte) error {
		var next []byte
		err := call(e, cmd, "write_part", &next, name, part, upload)
		upload = next
		return err
	})
	if err == nil && upload == nil {
		err = errDamagedParts
	}
	if err != nil {
		return fmt.Errorf("%s is unchanged: %w", name, err)
	}
	return printStatus(e, cmd, "load_parts", name, upload)
}
