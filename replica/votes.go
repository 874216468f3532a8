package replica

import (
	"bytes"
	"maps"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/internal/varint"
)

// memberID is a replica from its start to its end.
type memberID [16]byte

// votes is how replicas find out whether they still agree, and which snapshot new ones can begin
// with.
//
// Now and then a replica puts a mark into the log. There all replicas take a snapshot, and vote
// with its checksum. Once a majority of them has cast the same, the first one of these saves its
// snapshot, and those with another checksum leave. A replica that did not vote since the last mark
// does not count.
type votes struct {
	mark    uint64              // number of the last mark
	calls   int                 // since then
	bytes   int                 // of events since then
	members map[memberID]uint64 // when each voted last, or came: the mark before
	cast    []vote              // for mark
	agreed  *checksums
}

// checksums is what replicas compare.
type checksums struct {
	results uint32 // checksum of what all calls have returned
	object  uint64 // checksum of the object's snapshot; 0 if that is another each time
}

type vote struct {
	mark      uint64
	member    memberID
	checksums checksums
}

// begin begins a vote, unless the mark comes from a replica that did not know of the last one.
func (v *votes) begin(number, after uint64) bool {
	if after != v.mark {
		return false
	}
	maps.DeleteFunc(v.members, func(_ memberID, last uint64) bool { return last < v.mark })
	*v = votes{mark: number, members: v.members}
	return true
}

// count counts a vote, and reports whether there is a majority from now on.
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

// isDivided reports whether members disagree, and none of them has a majority.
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

// saver returns the member that saves the snapshot that a majority has.
func (v *votes) saver() memberID {
	i := slices.IndexFunc(v.cast, func(c vote) bool { return c.checksums == *v.agreed })
	return v.cast[i].member
}

// append appends what there is of v right after a mark.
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
