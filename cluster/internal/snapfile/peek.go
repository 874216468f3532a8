package snapfile

import (
	"bufio"
	"encoding/binary"
)

// PeekIndex returns the index of the last entry of the state in r, and consumes nothing.  It checks
// nothing either: if ok is false or the header is damaged, [ReadState] reports it.
func PeekIndex(r *bufio.Reader) (index uint64, ok bool) {
	h, err := r.Peek(HeaderBytes)
	if err != nil {
		return 0, false
	}
	return binary.BigEndian.Uint64(h[len(stateMagic):]), true
}
