// Package mutate spoils messages for tests of those who read them.
package mutate

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
)

// Inputs is how many spoilt messages a test reads.
const Inputs = 10000

// Mutator spoils messages.
type Mutator struct {
	*rand.Rand
	Sources [][]byte // the unspoilt messages
}

// Next returns one of the sources with some changes.
func (m Mutator) Next() []byte {
	data := bytes.Clone(m.Sources[m.IntN(len(m.Sources))])
	for range 1 + m.IntN(4) {
		data = m.change(data)
	}
	return data
}

func (m Mutator) change(data []byte) []byte {
	if len(data) == 0 {
		return []byte{byte(m.Uint32())}
	}
	i := m.IntN(len(data))
	j := min(len(data), i+1+m.IntN(16))
	switch m.IntN(8) {
	case 0:
		data[i] ^= 1 << m.IntN(8)
	case 1:
		data[i] = byte(m.Uint32())
	case 2:
		return append(data[:i], data[j:]...)
	case 3:
		return bytes.Join([][]byte{data[:j], data[i:]}, nil) // once more
	case 4:
		return data[:i]
	case 5:
		other := m.Sources[m.IntN(len(m.Sources))]
		return append(data[:i:i], other[min(i, len(other)):]...)
	case 6: // a length that lies, of either byte order
		var length [4]byte
		binary.BigEndian.PutUint32(length[:], []uint32{1<<32 - 1, 1<<31 - 1, 1 << 31, 1 << 24, 0xff, 0xffffff7f}[m.IntN(6)])
		copy(data[i:], length[:])
	case 7:
		special := []string{"(", "[", "{", ")", "]", "}", "'", "\\", "\x00", "\xff", "-", "e", "9999999999", "__class__", "\xc1", "\x93", "c", "r\x00\x00\x00\x00",
			"<list>", "</list>", "<!DOCTYPE", "&a;", "\xed\xa0\x80", "1e999999999"}
		return bytes.Join([][]byte{data[:i], []byte(special[m.IntN(len(special))]), data[i:]}, nil)
	}
	return data
}
