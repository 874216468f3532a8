package outcomes

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	maxSubjects = 10_000
	// keepFor is how long a record outlasts its last update.  The members of a service update it while they
	// run, and a consumer group may rest over a weekend.
	keepFor = 4 * 24 * time.Hour
)

// Table has the records of one node.  The zero value is ready, and safe for concurrent use.
type Table struct {
	mu      sync.Mutex // guards what follows
	records map[Subject]*record
	unsent  map[Subject]*Update
}

// Add records an update without sharing it, because the other nodes receive it too.
func (t *Table) Add(s Subject, u Update) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.recordLocked(s); r != nil {
		r.add(u)
	}
}

// Share records an update that only this node has, and keeps it for [Table.TakeUnsent].
func (t *Table) Share(s Subject, u Update) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.recordLocked(s)
	if r == nil {
		return
	}
	r.add(u)
	if t.unsent[s] == nil {
		t.unsent[s] = new(Update)
	}
	t.unsent[s].Merge(u)
}

// AddPast adds to the baseline the outcomes that a member had before this node heard of it.  It does
// nothing if the record already has a full history.
func (t *Table) AddPast(s Subject, past Counts) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.recordLocked(s); r != nil && len(r.slots) < maxSlots {
		r.usual = r.usual.Plus(past)
	}
}

// recordLocked returns the record of a subject.  It is nil if there is no room for a new one.
func (t *Table) recordLocked(s Subject) *record {
	if t.records == nil {
		t.records, t.unsent = map[Subject]*record{}, map[Subject]*Update{}
	}
	if t.records[s] == nil && len(t.records) < maxSubjects {
		t.records[s] = &record{limits: serviceLimits, updated: time.Now()}
		if s.Topic != "" {
			t.records[s].limits = jobLimits
		}
	}
	return t.records[s]
}

// Shared is an update on its way to the other nodes.
type Shared struct {
	Subject
	Update
}

// TakeUnsent returns the shared updates since it was last called.
func (t *Table) TakeUnsent() (all []Shared) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for s, u := range t.unsent {
		all = append(all, Shared{s, *u})
	}
	clear(t.unsent)
	return all
}

// Expire forgets the subjects that are no longer updated.  A subject that no longer exists is kept
// only as long as a deployment may take, so that programs which generate names do not fill the
// table.
func (t *Table) Expire(exists func(Subject) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.records, func(s Subject, r *record) bool {
		age := time.Since(r.updated)
		return age > keepFor || (age > longWindow && !exists(s))
	})
}

// Has reports whether a subject has a record.
func (t *Table) Has(s Subject) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.records[s] != nil
}

// Subjects returns the subjects that have a record, sorted.
func (t *Table) Subjects() []Subject {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.SortedFunc(maps.Keys(t.records), compare)
}

// Totals returns the outcomes since the record began.  To evaluate a period, first subtract the
// earlier totals with [Counts.Since], and then call the other methods of Counts.
func (t *Table) Totals(s Subject) Counts {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.records[s]; r != nil {
		return r.all.Counts
	}
	return Counts{}
}

// Since returns the outcomes that have arrived after a time.  It covers only the last maxSlots
// slots.
func (t *Table) Since(s Subject, after time.Time) (c Counts) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.records[s]; r != nil {
		for _, slot := range r.slots {
			if slot.begun.After(after) {
				c = c.Plus(slot.Counts)
			}
		}
	}
	return c
}

// Faults returns the subjects that mostly fail, except for services that have always failed.
func (t *Table) Faults() (all []Fault) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for s, r := range t.records {
		if f, isFailing := r.fault(); isFailing {
			f.Subject = s
			all = append(all, f)
		}
	}
	slices.SortFunc(all, func(a, b Fault) int { return compare(a.Subject, b.Subject) })
	return all
}

func compare(a, b Subject) int {
	return cmp.Or(cmp.Compare(a.Object, b.Object), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Subscription, b.Subscription))
}
