package replycache

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
)

// ID identifies a call across servers.
type ID struct {
	Token
	Call uint64
}

// Token names a session. It has 16 random bytes, so nobody can guess it.
type Token struct {
	table   [16]byte
	session uint64 // low bits: index of its entry; high bits: how often that entry was used
	shared  bool   // the table is a file that others may read

	// Noted says that the object records its outcomes itself, where all members of its group can
	// read them.
	Noted bool
}

// The first byte of an encoded token.
const (
	flagShared = 1 << iota
	flagNoted
	knownFlags = flagShared | flagNoted
)

// TokenBytes is the length of an encoded token.
const TokenBytes = 25

const idBytes = TokenBytes + 8

// Append appends the token in its encoded form.
func (t Token) Append(b []byte) []byte {
	var flags byte
	if t.shared {
		flags |= flagShared
	}
	if t.Noted {
		flags |= flagNoted
	}
	return binary.BigEndian.AppendUint64(append(append(b, flags), t.table[:]...), t.session)
}

// ParseToken reads what Append has written.
func ParseToken(b []byte) (t Token, ok bool) {
	if len(b) != TokenBytes || b[0]&^knownFlags != 0 {
		return Token{}, false
	}
	return Token{[16]byte(b[1:]), binary.BigEndian.Uint64(b[17:]), b[0]&flagShared != 0, b[0]&flagNoted != 0}, true
}

// IsShared reports whether other processes may know the answer as well.
func (t Token) IsShared() bool { return t.shared || t.Noted }

// String returns the id as text without spaces.
func (id ID) String() string {
	var b [idBytes]byte
	binary.BigEndian.AppendUint64(id.Append(b[:0]), id.Call)
	var text [(idBytes*8 + 5) / 6]byte
	base64.RawURLEncoding.Encode(text[:], b[:])
	return string(text[:])
}

// ParseID reads what String has returned.
func ParseID(text string) (ID, error) {
	b, err := base64.RawURLEncoding.DecodeString(text)
	if err == nil && len(b) == idBytes {
		if t, ok := ParseToken(b[:TokenBytes]); ok {
			return ID{t, binary.BigEndian.Uint64(b[TokenBytes:])}, nil
		}
	}
	return ID{}, fmt.Errorf("%q is no call id", text)
}

// The id of a call has its slot in the high 16 bits, and a number that grows within the slot.
const numberBits = 48

// CallAt returns the id of a call. number must not be 0, and slot must be below [MaxSlots].
func CallAt(slot uint16, number uint64) uint64 { return uint64(slot)<<numberBits | number }

func splitCall(call uint64) (slot uint, number uint64) {
	return uint(call >> numberBits), call & (1<<numberBits - 1)
}
