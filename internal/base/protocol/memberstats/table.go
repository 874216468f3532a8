package memberstats

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/outcomes"
)

const (
	maxMembers = 10_000
	staleAfter = 10 * Interval

	// In seconds of a member's uptime:
	sampleEvery = 5
	window      = 30
	maxIdle     = 60 // older calls of an idle member are no evidence; clients try a failing member twice as often
	maxHistory  = 600
	maxBacklog  = 5 // calls that waited through an outage may end late for this long after it
)

// Table has the reports that a node has received.  The zero value is ready, and safe for concurrent use.
type Table struct {
	mu      sync.Mutex
	members map[key]*history
	pasts   map[string]*past // the keys are group names
}

type key struct{ group, uri string }

type history struct {
	latest   Report
	received time.Time
	active   float64  // the uptime at which the calls last grew
	samples  []counts // the oldest first; never empty

	raisedInARow float64 // calls since the last report in which one did not raise

	answered    counts  // the counts when a call was last answered in time
	deliveredAt float64 // the uptime at which a stream last delivered an item; 0 if none has
	// The uptimes between which attempts went unanswered, with no pause of maxIdle.
	unansweredFrom, unansweredAt float64
	// longestPause is the longest recent time between two reports with such attempts.  It ended at pausedUntil.
	longestPause, pausedUntil float64
	// lostInOutage counts the attempts that went unanswered while it answered none, before the uptime
	// resumedAt.  It is 0 if the trouble has gone on since.
	lostInOutage, resumedAt float64
}

// Growth is what a report adds to the record of its service.
type Growth struct {
	outcomes.Update
	// IsPast says that this is the first report of a member that has run for a while.
	IsPast bool
}

// Put records a report, and bounds its text in place.
func (t *Table) Put(group, uri string, r *Report) (Growth, error) {
	for _, seconds := range []float64{r.Uptime, r.Seconds, r.Oldest, r.Overdue, r.Blocked, r.ErrorAge} {
		if !(seconds >= 0 && seconds < 1e15) {
			return Growth{}, errors.New("a time is negative or not finite")
		}
	}
	r.Error = clip(r.Error)
	r.Replica = Replica{Build: clip(r.Replica.Build), Mode: clip(r.Replica.Mode), Disagreement: clip(r.Replica.Disagreement)}
	t.mu.Lock()
	defer t.mu.Unlock()
	h, now := t.members[key{group, uri}], countsOf(r)
	if h == nil && len(t.members) >= maxMembers {
		return Growth{}, errors.New("the node has the statistics of too many members")
	}
	if h != nil && r.Uptime < h.latest.Uptime && r.Uptime > (time.Since(h.received)+Interval).Seconds() {
		return Growth{}, nil // a stale report, delayed by a paused node: a restarted server would have less uptime
	}
	isNew := h == nil || r.Uptime < h.latest.Uptime || r.Calls < h.latest.Calls // it may have restarted
	if isNew {
		h = (&history{samples: []counts{now}})
		if r.Uptime <= window {
			h.samples[0] = counts{}
		}
		if t.members == nil {
			t.members, t.pasts = map[key]*history{}, map[string]*past{}
		}
		t.members[key{group, uri}] = h
	}
	if r.Uptime-h.samples[len(h.samples)-1].uptime >= sampleEvery {
		h.samples = append(slices.DeleteFunc(h.samples, func(c counts) bool { return r.Uptime-c.uptime > maxHistory }), now)
	}
	growth := now.since(countsOf(&h.latest))
	h.record(now, growth)
	h.latest, h.received = *r, time.Now()
	if t.pasts[group] == nil {
		t.pasts[group] = new(past)
	}
	t.pasts[group].total = t.pasts[group].total.plus(growth)
	t.pasts[group].reported = time.Now()
	return Growth{growth.update(), isNew && r.Uptime > window}, nil
}

// Excuse keeps a member's calls so far from counting against it.  It is for a replica that waits to
// take over, and so refuses calls on purpose.
func (t *Table) Excuse(group, uri string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if h := t.members[key{group, uri}]; h != nil {
		now := countsOf(&h.latest)
		*h = history{latest: h.latest, received: h.received, samples: []counts{now}, answered: now}
	}
}

// record notes what has happened since the latest report.
func (h *history) record(now, growth counts) {
	if growth.attempts() > 0 {
		h.active = now.uptime
	}
	if growth.errors < growth.calls {
		h.raisedInARow = 0
	} else {
		h.raisedInARow += growth.calls
	}
	if growth.items > 0 {
		h.deliveredAt = now.uptime
	}
	if growth.answered() > 0 {
		// Idleness before a burst is no outage, so attempts must have gone unanswered before this report.
		wasFailing := countsOf(&h.latest).since(h.answered).unanswered() > 0
		if silence := now.since(h.answered); wasFailing && silence.uptime >= minTrouble {
			h.lostInOutage, h.resumedAt = silence.unanswered(), now.uptime
		}
		h.answered = now
	}
	if growth.unanswered() > 0 {
		if now.uptime-h.resumedAt > maxBacklog {
			h.lostInOutage = 0
		}
		if h.unansweredAt == 0 || now.uptime-h.unansweredAt > maxIdle {
			h.unansweredFrom, h.longestPause = now.uptime, 0
		} else if pause := now.uptime - h.unansweredAt; pause >= h.longestPause || now.uptime-h.pausedUntil > window {
			h.longestPause, h.pausedUntil = pause, now.uptime
		}
		h.unansweredAt = now.uptime
	}
}

// Expire forgets the members that have stopped reporting.
func (t *Table) Expire() {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.members, func(_ key, h *history) bool { return time.Since(h.received) > staleAfter })
	maps.DeleteFunc(t.pasts, func(_ string, p *past) bool { return time.Since(p.reported) > maxHistory*time.Second })
}

// recent returns the counts of the latest window, extended as far as it takes to have that many calls.
func (h *history) recent(calls float64) (c counts) {
	for _, sample := range slices.Backward(h.samples) {
		c = countsOf(&h.latest).since(sample)
		if c.uptime >= window && c.attempts() >= calls {
			break
		}
	}
	return c
}

// evidence is like recent, except that the old calls of an idle member do not count.
func (h *history) evidence(calls float64) counts {
	if h.latest.Uptime-h.active >= maxIdle {
		return h.recent(0)
	}
	return h.recent(calls)
}

// Group returns those of a group's members that report, each compared with the others.
func (t *Table) Group(name string, uris []string) (members []Member) {
	var evidence []counts
	var raisedInARow []float64
	t.mu.Lock()
	for _, uri := range uris {
		if h := t.members[key{name, uri}]; h != nil {
			c := h.recent(0)
			seconds := max(c.uptime, 1)
			members = append(members, Member{
				Group: name, URI: uri, Total: h.latest,
				Calls: c.calls / seconds, Errors: c.errors / seconds, Refused: c.refused / seconds, Mean: 1000 * c.seconds / max(c.calls, 1),
			})
			evidence = append(evidence, h.evidence(minCalls)) // clients send few calls to a member that fails
			raisedInARow = append(raisedInARow, h.raisedInARow)
		}
	}
	t.mu.Unlock()
	evaluate(members, evidence, allRaise(members, raisedInARow))
	markUnavailable(members, raisedInARow)
	return members
}
