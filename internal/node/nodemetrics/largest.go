package nodemetrics

import (
	"cmp"
	"math/bits"
	"slices"
	"unicode/utf8"
)

const (
	// maxSeries is how many topics, subscriptions and replicated objects each get their own series.
	maxSeries = 20
	other     = "other" // label value for all the rest
)

// rank is the sort key that decides which items get their own series.
type rank struct {
	name    string
	size    uint64
	created uint64
}

// largest splits all into the items that get their own series, and the rest.
//
// Prometheus keeps a series for every item that was ever chosen, so the choice should seldom
// change.  Sizes count by their order of magnitude, and the oldest come first among equals.  That
// also makes the choice the same on all nodes.
func largest[T any](all []T, of func(*T) rank) (own, others []*T) {
	type ranked struct {
		rank
		one *T
	}
	order := make([]ranked, len(all))
	for i := range all {
		order[i] = ranked{of(&all[i]), &all[i]}
	}
	slices.SortStableFunc(order, func(a, b ranked) int {
		return cmp.Or(-cmp.Compare(bits.Len64(a.size), bits.Len64(b.size)), cmp.Compare(a.created, b.created))
	})
	for _, r := range order {
		if len(own) < maxSeries && r.name != other && utf8.ValidString(r.name) {
			own = append(own, r.one)
		} else {
			others = append(others, r.one)
		}
	}
	return own, others
}
