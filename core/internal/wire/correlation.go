package wire

import (
	"encoding/binary"
	"math/rand/v2"
)

// NewCorrelationID returns a random UUID (RFC 9562, version 4).  It names a call in logs; nothing
// depends on its being secret.
func NewCorrelationID() (id [16]byte) {
	PutCorrelationID(&id, rand.Uint64(), rand.Uint64())
	return id
}

// PutCorrelationID makes a version 4 UUID from two random numbers.  It sets the version bits before
// it stores them, to avoid reading id back.
func PutCorrelationID(id *[16]byte, random1, random2 uint64) {
	binary.LittleEndian.PutUint64(id[:8], random1&^(0xf0<<48)|0x40<<48)
	binary.LittleEndian.PutUint64(id[8:], random2&^0xc0|0x80)
}
