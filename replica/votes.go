package replica

import (
	"bytes"
	"maps"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

// memberID identifies a replica for the lifetime of one Serve.
type memberID [16]byte

// votes is how replicas detect divergence, and agree on the snapshot that new ones start from.
//
// Periodically a replica appends a mark to the log.  At the mark all replicas take a snapshot, and
// vote with its checksum.  Once a majority has voted alike, the first of them saves its snapshot,
// and replicas with another checksum stop.  A replica that missed the previous vote does not count.
type votes struct {
	mark    uint64              // number of the last mark
	calls   int                 // calls since the mark
	bytes   int                 // bytes of events since the mark
	members map[memberID]uint64 // the mark at which each member last voted, or after which it joined
	cast    []vote              // votes for mark
	agreed  *checksums
}

// checksums are what replicas compare.
type checksums struct {
	results uint32 // checksum of what all calls have returned
	object  uint64 // checksum of the object's snapshot; 0 if Snapshot is not deterministic
}

type vote struct {
	mark      uint64
	member    memberID
	checksums checksums
}

// begin starts a vote, unless the mark's writer did not know of the previous mark.
func (v *votes) begin(number, after uint64) bool {
	if after != v.mark {
		return false
	}
	maps.DeleteFunc(v.members, func(_ memberID, last uint64) bool { return last < v.mark })
	*v = votes{mark: number, members: v.members}
	return true
}

// dismiss ends the vote without a result, and forgets the members.
func (v *votes) dismiss() {
	clear(v.members)
	v.cast, v.agreed = nil, nil
}

// count counts a vote, and reports whether it completes a majority.
func (v *votes) count(c vote) (decided bool) {
	if c.mark != v.mark {
		return false
	}
	v.members[c.member] = v.mark
	v.cast = append(v.cast, c)
	same := 0
	for _, other := range v.cast {
		if other.checksums == c.checksums {
			same++
		}
	}
	if v.agreed != nil || same <= len(v.members)/2 {
		return false
	}
	v.agreed = &c.checksums
	return true
}

// isDivided reports whether the votes differ, and none has a majority.
func (v *votes) isDivided() bool {
	return v.agreed == nil && slices.ContainsFunc(v.cast, func(c vote) bool { return c.checksums != v.cast[0].checksums })
}

// of returns the vote of a member.
func (v *votes) of(m memberID) (b checksums, ok bool) {
	i := slices.IndexFunc(v.cast, func(c vote) bool { return c.member == m })
	if i < 0 {
		return checksums{}, false
	}
	return v.cast[i].checksums, true
}

// saver returns the member that saves the majority's snapshot.
func (v *votes) saver() memberID {
	i := slices.IndexFunc(v.cast, func(c vote) bool { return c.checksums == *v.agreed })
	return v.cast[i].member
}

// append encodes v.  It leaves out the cast votes: a replica that restores it has missed the mark.
func (v *votes) append(b []byte) []byte {
	b = varint.AppendUint(b, v.mark, uint64(len(v.members)))
	for _, m := range slices.SortedFunc(maps.Keys(v.members), func(a, b memberID) int { return bytes.Compare(a[:], b[:]) }) {
		b = varint.AppendUint(append(b, m[:]...), v.members[m])
	}
	return b
}

func readVotes(r *varint.Reader) votes {
	v := votes{mark: r.Uint(), members: make(map[memberID]uint64)}
	for range r.Count() {
		m := readMember(r)
		v.members[m] = r.Uint()
	}
	return v
}
