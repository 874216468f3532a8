package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/hashicorp/raft"
	berrors "go.etcd.io/bbolt/errors"
)

// errChecksum means that an entry or a value is corrupt.
var errChecksum = errors.New("damaged")

// sealedStore adds a checksum to all that it writes to a store, and verifies it when it reads:
// bbolt has none.
//
// Stored data: early releases wrote no checksums, so data without one is accepted.
type sealedStore struct {
	Backend
	// Check, if not nil, validates the data of each command that is read, even without a checksum.
	Check func(data []byte) error
}

// Backend is what raft needs of a disk.
type Backend interface {
	raft.LogStore
	raft.StableStore
	Close() error
}

const sumBytes = 4

// sumOf returns the checksum of an entry.
func sumOf(l *raft.Log) []byte {
	b := make([]byte, 0, 24)
	b = binary.BigEndian.AppendUint64(b, l.Index)
	b = binary.BigEndian.AppendUint64(b, l.Term)
	b = append(b, byte(l.Type))
	sum := crc32.Update(crc32.Checksum(b, castagnoli), castagnoli, l.Data)
	return binary.BigEndian.AppendUint32(nil, sum)
}

// StoreLog implements [raft.LogStore].
func (s sealedStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements [raft.LogStore].  The checksum is in the entry's extensions, which nobody
// else uses.
func (s sealedStore) StoreLogs(logs []*raft.Log) error {
	sealed, pointers := make([]raft.Log, len(logs)), make([]*raft.Log, len(logs))
	for i, l := range logs {
		sealed[i], pointers[i] = *l, &sealed[i]
		sealed[i].Extensions = sumOf(l)
	}
	return s.Backend.StoreLogs(pointers)
}

// GetLog implements [raft.LogStore].
func (s sealedStore) GetLog(index uint64, l *raft.Log) error {
	switch err := s.Backend.GetLog(index, l); {
	case err == raft.ErrLogNotFound || errors.Is(err, berrors.ErrDatabaseNotOpen):
		return err
	case err != nil: // the entry cannot be decoded
		return fmt.Errorf("%w: %w", errChecksum, err)
	}
	if l.Index != index || (len(l.Extensions) > 0 && !slices.Equal(l.Extensions, sumOf(l))) {
		return errChecksum
	}
	if l.Type == raft.LogCommand && s.Check != nil && s.Check(l.Data) != nil {
		return errChecksum
	}
	l.Extensions = nil
	return nil
}

// A stable value is followed by the marker byte sealed and a checksum.  No unsealed value can be
// mistaken for that: raft stores only 8-byte numbers and an address.
const sealed = 0

// Set implements [raft.StableStore].
func (s sealedStore) Set(key, value []byte) error {
	value = append(slices.Clone(value), sealed)
	return s.Backend.Set(key, binary.BigEndian.AppendUint32(value, sumOfValue(key, value)))
}

func sumOfValue(key, value []byte) uint32 {
	return crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, value)
}

// Get implements [raft.StableStore].
func (s sealedStore) Get(key []byte) ([]byte, error) {
	b, err := s.Backend.Get(key)
	n := len(b) - sumBytes
	if err != nil || n < 1 || len(b) == 8 {
		return b, err
	}
	value, isSealed := b[:n-1], b[n-1] == sealed
	isSound := sumOfValue(key, append(slices.Clone(value), sealed)) == binary.BigEndian.Uint32(b[n:])
	switch {
	case isSound != isSealed: // either the data or the marker byte is corrupt
		return nil, errChecksum
	case isSealed:
		return value, nil
	}
	return b, nil
}

// SetUint64 implements [raft.StableStore].
func (s sealedStore) SetUint64(key []byte, value uint64) error {
	return s.Set(key, binary.BigEndian.AppendUint64(nil, value))
}

// GetUint64 implements [raft.StableStore].
func (s sealedStore) GetUint64(key []byte) (uint64, error) {
	b, err := s.Get(key)
	if err != nil {
		return 0, err
	}
	if len(b) != 8 {
		return 0, errChecksum
	}
	return binary.BigEndian.Uint64(b), nil
}

// stableKeys are the keys under which raft keeps its few values beside the log.
var stableKeys = []string{"CurrentTerm", "LastVoteTerm", "LastVoteCand", "LastVote"}

// knownKey reports whether raft's log store has such a key in one of its buckets.  The bucket "" is
// the root.
func knownKey(bucket string, key []byte) bool {
	switch bucket {
	case "":
		return string(key) == "logs" || string(key) == "conf"
	case "logs":
		return len(key) == 8
	}
	return slices.Contains(stableKeys, string(key))
}
