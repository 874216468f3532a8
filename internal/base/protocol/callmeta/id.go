package callmeta

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"math/rand/v2"
)

// IDAnnotation carries an [ID] in a request.  A server sends it empty in CONNECTOK to announce that it
// accepts call ids.
const IDAnnotation = "PCCI"

// ID identifies a call, and is the same in all of its attempts.  The zero value means none.
type ID [16]byte

// NewID returns a random id.
func NewID() (id ID) {
	binary.LittleEndian.PutUint64(id[:], rand.Uint64())
	binary.LittleEndian.PutUint64(id[8:], rand.Uint64())
	return id
}

// IDOfKey returns the id of the call with an idempotency key.  It is a hash, because methods publish
// their ids, and whoever knows a key can fetch its cached reply.  Replicas derive ids when they
// replay their logs, so the function must never change.
func IDOfKey(session [16]byte, sequence uint64) ID {
	var key [24]byte
	binary.BigEndian.PutUint64(key[copy(key[:], session[:]):], sequence)
	sum := sha256.Sum256(key[:])
	return ID(sum[:])
}

// IsZero reports whether there is no id.
func (id ID) IsZero() bool { return id == ID{} }

func (id ID) String() string { return hex.EncodeToString(id[:]) }

// IDKey is the key under which the context of a served call has its [ID].
type IDKey struct{}

// IDFrom returns the id of the served call that ctx belongs to, or zero.
func IDFrom(ctx context.Context) ID {
	id, _ := ctx.Value(IDKey{}).(ID)
	return id
}
