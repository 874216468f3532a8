package monitor

import (
	"iter"
	"maps"
	"slices"
	"time"
)

const (
	refusalMemory = time.Minute // how long a refusal is still reported

	// Refusals are reported after minRefusals of them over at least refusingFor, with no gap longer
	// than refusalMemory.  So one command with a wrong flag causes no note, although it retries
	// several times.
	minRefusals = 5
	refusingFor = 10 * time.Second

	maxStreaks = 100 // keys contain names that clients choose
)

// streaks counts refusals that repeat, by their reason.  The zero value is ready.
type streaks[K comparable] map[K]*streak

type streak struct {
	first, last time.Time
	count       int
}

// add counts a refusal.  If there is no room for its key, it counts for the vague key, of which there must be few.
func (all *streaks[K]) add(key, vague K) {
	if *all == nil {
		*all = streaks[K]{}
	}
	if (*all)[key] == nil && len(*all) >= maxStreaks {
		key = vague
	}
	e := (*all)[key]
	if e == nil {
		e = &streak{first: time.Now()}
		(*all)[key] = e
	}
	e.last = time.Now()
	e.count++
}

// lasting forgets the streaks that are over, and yields in order those that are worth a note.
func (all streaks[K]) lasting(order func(a, b K) int) iter.Seq2[K, *streak] {
	maps.DeleteFunc(all, func(_ K, e *streak) bool { return time.Since(e.last) > refusalMemory })
	return func(yield func(K, *streak) bool) {
		for _, key := range slices.SortedFunc(maps.Keys(all), order) {
			e := all[key]
			if e.count >= minRefusals && e.last.Sub(e.first) >= refusingFor && !yield(key, e) {
				return
			}
		}
	}
}
