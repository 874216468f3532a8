package outcomes

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// A single job that fails for ever does not show in the counts of its group, so the table tracks
// such jobs individually.  A high attempt number alone proves nothing, because a job that postpones
// itself also uses up attempts.
const (
	// A job keeps failing if it has had minAttempts, and the last minStreak of them have failed.
	minAttempts = 10
	minStreak   = 3

	maxFollowedJobs = 20  // limit per consumer group
	maxLateAttempts = 256 // limit per update

	// sharingDelay is how long the table and the cluster's state may disagree about the latest attempt.
	sharingDelay = 10 * time.Second
)

// Attempt is a failed attempt at a job.
type Attempt struct {
	Offset uint64
	Number int    // the first attempt is 1
	Class  string `json:",omitempty"` // error class; empty if the worker has named none
}

// AddFailure counts a failed attempt.
func (u *Update) AddFailure(a Attempt) {
	u.Raised++
	if a.Class != "" {
		a.Class = Class(a.Class)
		u.Classes.Add(a.Class, 1)
	}
	if a.Number > minAttempts-minStreak {
		u.addLate(a)
	}
}

func (u *Update) addLate(attempts ...Attempt) {
	room := maxLateAttempts - len(u.LateAttempts)
	u.LateAttempts = append(u.LateAttempts, attempts[:min(len(attempts), room)]...)
}

// followedJob is a job that has failed in a late attempt.
type followedJob struct {
	failures  []Attempt // up to minStreak, the latest first
	confirmed time.Time // when failures[0] was last known to be the job's latest outcome
}

// add records a failure.  Failures may arrive out of order or twice, since they come through
// different nodes.
func (j *followedJob) add(a Attempt) {
	place, isKnown := slices.BinarySearchFunc(j.failures, a, func(x, y Attempt) int { return cmp.Compare(y.Number, x.Number) })
	if isKnown || place == minStreak {
		return
	}
	j.failures = slices.Insert(j.failures, place, a)
	j.failures = j.failures[:min(len(j.failures), minStreak)]
	j.confirmed = time.Now()
}

func (j *followedJob) keepsFailing() bool {
	return len(j.failures) == minStreak && j.failures[0].Number-j.failures[minStreak-1].Number < minStreak
}

func (r *record) follow(a Attempt) {
	if r.jobs == nil {
		r.jobs = map[uint64]*followedJob{}
	}
	if r.jobs[a.Offset] == nil {
		if len(r.jobs) == maxFollowedJobs {
			return
		}
		r.jobs[a.Offset] = new(followedJob)
	}
	r.jobs[a.Offset].add(a)
}

// ExpireJobs forgets the jobs that have ended, or have had another outcome since their last failure.  Call
// it every few seconds.
func (t *Table) ExpireJobs(isLatest func(Subject, Attempt) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for s, r := range t.records {
		for offset, j := range r.jobs {
			if isLatest(s, j.failures[0]) {
				j.confirmed = time.Now()
			} else if time.Since(j.confirmed) > sharingDelay {
				delete(r.jobs, offset)
			}
		}
	}
}

// FailingJobs returns the latest failure of each tracked job of a consumer group that keeps failing.
// The result is sorted by offset.
func (t *Table) FailingJobs(s Subject) (latest []Attempt) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.records[s]
	if r == nil {
		return nil
	}
	for _, offset := range slices.Sorted(maps.Keys(r.jobs)) {
		j := r.jobs[offset]
		if j.keepsFailing() {
			latest = append(latest, j.failures[0])
		}
	}
	return latest
}
