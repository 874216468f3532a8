package failover

import (
	"cmp"
	"slices"
)

// defaultSubset bounds the connections of a client, and so those of each server.  A smaller one
// would leave a client with few members when some of them fail, and spread the load less evenly.
const defaultSubset = 32

// chooseNear brings those members to the front that a client calls first.
//
// Of members that are equally good for the client, it takes those with the smallest draws for it,
// as keys find their members.  So clients need not know of each other, the members have equal
// shares of the clients but for chance, and one that comes or goes changes one member of a few
// clients.
func (v *view) chooseSubset(n int, client keyHash) {
	v.subset = len(v.candidates)
	if n < 0 || n >= v.subset {
		return
	}
	v.subset = n
	type rank struct {
		tier, place int
		draw        float64
	}
	ranks := make([]rank, len(v.candidates))
	for i, c := range v.candidates {
		ranks[i] = rank{c.tier, i, client.draw(c.hash) / float64(c.weight)}
	}
	slices.SortFunc(ranks, func(a, b rank) int { return cmp.Or(cmp.Compare(a.tier, b.tier), cmp.Compare(a.draw, b.draw)) })
	all := v.candidates
	v.candidates = make([]candidate, len(all))
	for i, r := range ranks {
		v.candidates[i] = all[r.place]
	}
}

// isEnough reports whether the first i members have one that is well, of the given tier, so that
// nobody has to look at the others.
func (v *view) isEnough(i, best int) bool { return i == v.subset && best < tierSuspect }
