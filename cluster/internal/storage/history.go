package storage

import (
	"math/rand/v2"
	"slices"
)

// History lists the incarnations of a node that its data directory knows, the latest last.  The
// first one is the latest that the cluster is known to have seen.  If the directory was cloned, two
// processes run one node, and the ends of their histories differ.  The DESIGN.md of package cluster
// has the argument.
//
// An incarnation is one start of the node.  The upper half of its number counts the starts of the
// directory, which orders two of them.  The lower half is random, since a clone counts on from the
// same start.
type History []uint64

// MaxHistory bounds how many starts are kept: each hello carries them.
const MaxHistory = 128

// Next returns the history with one more start.  If there are too many it drops one in the middle:
// the log has one of the first starts, and other nodes may have met the last ones.
func (l History) Next() History {
	l = append(slices.Clone(l), (l.Latest()>>32+1)<<32|uint64(rand.Uint32()))
	if len(l) > MaxHistory {
		l = slices.Delete(l, MaxHistory/2, MaxHistory/2+1)
	}
	return l
}

// Latest returns the newest incarnation, or 0.
func (l History) Latest() uint64 {
	if len(l) == 0 {
		return 0
	}
	return l[len(l)-1]
}

// Outdates reports whether incarnation i is older than the whole history.  The cluster has then
// already recorded a later start, so i cannot conflict with it.
func (l History) Outdates(i uint64) bool { return len(l) > 0 && i>>32 < l[0]>>32 }

// Follows reports whether i is a start of the same directory, and not of a copy.
func (l History) Follows(i uint64) bool { return i == 0 || l.Outdates(i) || slices.Contains(l, i) }
