package memberstats

import (
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/outcomes"
)

// Meter measures the calls of one object.  It is safe for concurrent use.
type Meter struct {
	started time.Time
	shards  [16]shard // sharded to reduce lock contention
}

type shard struct {
	mu      sync.Mutex // guards what follows
	counts  Report
	failed  time.Time // when counts.Error occurred
	running []running // a free slot holds the zero value
	free    []int

	raised, rejected outcomes.Tally // errors by class since the last message
}

type running struct{ start, deadline time.Time }

// Call is a running call.  The zero value is one that nobody measures.
type Call struct {
	shard *shard
	slot  int
}

// NewMeter returns the meter of an object that starts now.
func NewMeter() *Meter { return &Meter{started: time.Now()} }

// Begin records the start of a call.  A zero deadline means none.
func (m *Meter) Begin(start, deadline time.Time) Call {
	s := &m.shards[rand.N(len(m.shards))]
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.free) == 0 {
		s.free = append(s.free, len(s.running))
		s.running = append(s.running, running{})
	}
	slot := s.free[len(s.free)-1]
	s.free = s.free[:len(s.free)-1]
	s.running[slot] = running{start, deadline}
	return Call{s, slot}
}

// End records the end of the call, unless that was done.  The text of err begins with its class.
func (c *Call) End(took time.Duration, refused bool, err error) {
	s := c.shard
	if s == nil {
		return
	}
	c.shard = nil
	var text, class string
	if err != nil {
		text = clip(err.Error())
		class, _, _ = strings.Cut(text, ":")
		class = outcomes.Class(class)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := &s.running[c.slot]; !refused && !r.deadline.IsZero() && r.deadline.Sub(r.start) <= took {
		s.counts.Late++
	}
	s.free = append(s.free, c.slot)
	s.running[c.slot] = running{}
	s.countLocked(took)
	if refused {
		s.counts.Refused++
	} else if err != nil {
		s.counts.Errors++
		s.raised.Add(class, 1)
	}
	if err != nil {
		s.counts.Error, s.failed = text, time.Now()
	}
}

// Abandon ends a call whose caller has stopped waiting.  That is no exception of the member.  The call
// counts as late if the caller has probably timed out.  Otherwise it does not count, because the
// caller no longer needed it, as when a hedged call was answered elsewhere.
func (c *Call) Abandon(took time.Duration) {
	s := c.shard
	if s == nil {
		return
	}
	s.mu.Lock()
	lateAfter := slowCall
	if r := s.running[c.slot]; !r.deadline.IsZero() {
		lateAfter = time.Duration(timedOut * float64(r.deadline.Sub(r.start)))
	}
	if took >= lateAfter {
		s.countLocked(took)
		s.counts.Late++
	}
	s.mu.Unlock()
	c.Discard()
}

func (s *shard) countLocked(took time.Duration) {
	s.counts.Calls++
	s.counts.Seconds += took.Seconds()
	if took > slowCall {
		s.counts.Slow++
	}
}

// Deny ends a call that the ACL has refused.
func (c *Call) Deny() {
	if s := c.shard; s != nil {
		s.mu.Lock()
		s.rejected.Add(outcomes.Denied, 1)
		s.mu.Unlock()
		c.Discard()
	}
}

// Discard ends the call without counting it.
func (c *Call) Discard() {
	if s := c.shard; s != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		c.shard = nil
		s.free = append(s.free, c.slot)
		s.running[c.slot] = running{}
	}
}

// TakeMessage returns the statistics so far, with the classes of the errors since it was last called.
func (m *Meter) TakeMessage() Message {
	message := Message{Report: m.Report()}
	for i := range m.shards {
		s := &m.shards[i]
		s.mu.Lock()
		message.Raised.Merge(s.raised)
		message.Rejected.Merge(s.rejected)
		s.raised, s.rejected = nil, nil
		s.mu.Unlock()
	}
	return message
}

// Report returns the statistics so far.
func (m *Meter) Report() Report {
	now := time.Now()
	r := Report{Uptime: now.Sub(m.started).Seconds()}
	var failed time.Time
	for i := range m.shards {
		s := &m.shards[i]
		s.mu.Lock()
		r.Calls += s.counts.Calls
		r.Errors += s.counts.Errors
		r.Refused += s.counts.Refused
		r.Late += s.counts.Late
		r.Slow += s.counts.Slow
		r.Seconds += s.counts.Seconds
		if s.failed.After(failed) {
			failed, r.Error, r.ErrorAge = s.failed, s.counts.Error, time.Since(s.failed).Seconds()
		}
		for _, c := range s.running {
			if !c.start.IsZero() {
				r.Running++
				r.Oldest = max(r.Oldest, now.Sub(c.start).Seconds())
			}
			switch {
			case c.deadline.IsZero():
			case now.Before(c.deadline):
				r.RunningInTime++
			default:
				r.RunningLate++
				r.Overdue = max(r.Overdue, now.Sub(c.deadline).Seconds())
			}
		}
		s.mu.Unlock()
	}
	return r
}
