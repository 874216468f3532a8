package builds

import (
	"errors"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

// The first bytes of the records that have calls and claims.
const (
	// KindCalls has calls that count only while no build has claimed the log.
	//
	// Stored data: releases up to 0.10 write these, and know no claims.
	KindCalls = 1
	// KindClaim is followed by the name of a build, which runs the log from here on.  Without a name it is a release.
	KindClaim = 8
	// KindClaimedCalls is followed by the offset of a claim, and then by calls that count only under that claim.
	KindClaimedCalls = 9
)

// claimedFormat begins a snapshot that was taken under a claim.
const claimedFormat = 3

var errCorrupt = errors.New("replica: corrupt record")

// Claim says which build runs the log.  The zero value means that none has claimed it.
type Claim struct {
	Offset uint64 // of the claim's record
	Build  string
}

// ClaimRecord returns the record with which a build claims the log, or releases it if build is empty.
func ClaimRecord(build string) []byte { return append([]byte{KindClaim}, build...) }

// After returns the claim that holds after a record.
func (c Claim) After(offset uint64, record []byte) Claim {
	switch {
	case len(record) == 0 || record[0] != KindClaim:
		return c
	case len(record) == 1:
		return Claim{}
	}
	return Claim{offset, string(record[1:])}
}

// AppendCallsPrefix begins a record with calls that count only under c.
func (c Claim) AppendCallsPrefix(b []byte) []byte {
	return varint.AppendUint(append(b, KindClaimedCalls), c.Offset)
}

// Calls returns what follows the prefix of a record with calls, or nil for other records.  Calls that do not count
// under c are void: no replica runs them.
func (c Claim) Calls(record []byte) (calls []byte, count bool) {
	r := varint.NewReader(record, errCorrupt)
	switch r.Byte() {
	case KindCalls:
		return r.Rest(), c.Offset == 0
	case KindClaimedCalls:
		offset := r.Uint()
		return r.Rest(), offset == c.Offset && offset != 0
	}
	return nil, false
}

// Wrap returns the snapshot of a state that was taken under c.  Without a claim it is the state itself, which release
// 0.10 can read.
func (c Claim) Wrap(state []byte) []byte {
	if c.Offset == 0 {
		return state
	}
	b := varint.AppendUint(make([]byte, 0, len(state)+len(c.Build)+32), claimedFormat, c.Offset)
	return append(varint.AppendBytes(b, c.Build), state...)
}

// Unwrap undoes [Claim.Wrap].  The first part of a snapshot is enough to learn its claim.
func Unwrap(snapshot []byte) (c Claim, state []byte, err error) {
	r := varint.NewReader(snapshot, errCorrupt)
	if r.Uint() != claimedFormat {
		return Claim{}, snapshot, nil
	}
	c = Claim{r.Uint(), string(r.Bytes())}
	return c, r.Rest(), r.Err()
}

// Ledger follows a log without running it.  Start it with the claim of the newest snapshot, and add the later records.
type Ledger struct {
	Claim Claim
	// Tail has the calls of one build only, because a build serves only once a snapshot covers the calls of others.
	Tail Tail
}

// Add takes note of the next record.
func (l *Ledger) Add(offset uint64, record []byte) {
	l.Claim = l.Claim.After(offset, record)
	if _, count := l.Claim.Calls(record); count {
		l.Tail = Tail{l.Claim.Build, offset}
	}
}
