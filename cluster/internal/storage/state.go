package storage

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/klauspost/compress/zstd"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/versions"
)

// A state is a header, and a zstd frame with a checksum.  The file store puts another checksum over
// it all.
//
//	8 bytes  stateMagic, whose last byte is the version of this layout
//	8 bytes  index of the last entry, big endian
//	4 bytes  CRC-32C of the above, big endian
//	zstd     fsm.View.Persist
const (
	stateMagic = "pyrosnp\x01"
	// StateHeaderBytes is how long the header of a state is.
	StateHeaderBytes = 20
	// windowBytes is the compression window.  Names are sorted, so similar data is close together,
	// and a small window stays in the CPU cache.
	windowBytes = 256 << 10
)

// ErrBadState means that a stored state is corrupt.
var ErrBadState = errors.New("snapshot")

// WriteState writes a state with the entries up to index, and returns its size before compression.
func WriteState(w io.Writer, v *fsm.View, index uint64) (bytes int64, err error) {
	h := append(make([]byte, 0, StateHeaderBytes), stateMagic...)
	h = binary.BigEndian.AppendUint64(h, index)
	h = binary.BigEndian.AppendUint32(h, crc32.Checksum(h, castagnoli))
	if _, err := w.Write(h); err != nil {
		return 0, err
	}
	z, err := zstd.NewWriter(w, zstd.WithEncoderCRC(true), zstd.WithEncoderConcurrency(1),
		zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(windowBytes))
	if err != nil {
		return 0, err
	}
	counted := &counter{writer: z}
	err = errors.Join(v.Persist(counted), z.Close())
	return counted.bytes, err
}

// openState checks the header of what [WriteState] wrote, and returns a reader of the snapshot.
func openState(r io.Reader) (index uint64, z *zstd.Decoder, err error) {
	h := make([]byte, StateHeaderBytes)
	if _, err := io.ReadFull(r, h); err != nil {
		return 0, nil, fmt.Errorf("header: %w", err)
	}
	if string(h[:7]) != stateMagic[:7] || crc32.Checksum(h[:16], castagnoli) != binary.BigEndian.Uint32(h[16:]) {
		return 0, nil, fmt.Errorf("%w: header % x", ErrBadState, h)
	}
	if err := versions.Check(uint64(h[7]), uint64(stateMagic[7])); err != nil {
		return 0, nil, err
	}
	z, err = zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(64<<20))
	return binary.BigEndian.Uint64(h[8:]), z, err
}

// ClusterOfState returns the cluster id in what [WriteState] wrote, and reads only the beginning.
func ClusterOfState(r io.Reader) (string, error) {
	_, z, err := openState(r)
	if err != nil {
		return "", err
	}
	defer z.Close()
	return fsm.ClusterOfSnapshot(z)
}

// ReadState replaces a state by what [WriteState] wrote.  After an error the state is unchanged.
func ReadState(r io.Reader, s *fsm.State) (index uint64, bytes int64, err error) {
	index, z, err := openState(r)
	if err != nil {
		return 0, 0, err
	}
	defer z.Close()
	counted := &counter{reader: z}
	if err := s.Restore(counted); errors.Is(err, fsm.ErrUnknownCommand) {
		// Read on to the checksum at the end, to distinguish damage from a newer version.
		if _, damage := io.Copy(io.Discard, z); damage != nil {
			return 0, 0, fmt.Errorf("%w: %w", ErrBadState, damage)
		}
		return 0, 0, fmt.Errorf("%w: %w", versions.ErrNewer, err)
	} else if err != nil {
		return 0, 0, fmt.Errorf("%w: %w", ErrBadState, err)
	}
	return index, counted.bytes, nil
}

// counter counts the bytes that pass.
type counter struct {
	reader io.Reader
	writer io.Writer
	bytes  int64
}

func (c *counter) Read(p []byte) (int, error) {
	n, err := c.reader.Read(p)
	c.bytes += int64(n)
	return n, err
}

func (c *counter) Write(p []byte) (int, error) {
	n, err := c.writer.Write(p)
	c.bytes += int64(n)
	return n, err
}

// PeekIndex returns the index of the last entry of the state in r, and consumes nothing.  It checks
// nothing either: if ok is false or the header is damaged, [ReadState] reports it.
func PeekIndex(r *bufio.Reader) (index uint64, ok bool) {
	h, err := r.Peek(StateHeaderBytes)
	if err != nil {
		return 0, false
	}
	return binary.BigEndian.Uint64(h[len(stateMagic):]), true
}
