package broker

import (
	"context"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// claims are the events that a subscriber has from the previous leader, or from its previous session at
// this one.
type claims struct {
	held    []fsm.Range
	running []protocol.Hold // details of the held events that the program is working on
	token   string          // the group token that the events were delivered with; empty if there was none
}

// resume lets a subscriber retain the events that it claims, except those that another subscriber now
// holds. It returns the retained ones, and the token of the subscription.
func (c *cursor) resume(ctx context.Context, m, previous *member, wanted claims) (retained []fsm.Range, token string, err error) {
	view, err := c.cluster.LeaseView(ctx)
	if err != nil {
		return nil, "", err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.syncLocked(view)
	now := time.Now()
	if previous != nil {
		// Release and reclaim under one lock, or another subscriber could take the events in between.
		c.pending.release(previous, now)
	} else {
		m.notBefore = c.awaitsUntil
	}
	token = tokenOf(view, &c.pending.cursor)
	if token != "" {
		m.tokenFor = c.pending.cursor.Created
	}
	if wanted.token == "" || wanted.token == token {
		retained = m.reclaimLocked(wanted, now)
	}
	c.freed.Wake() // later events may have been waiting for the reclaimed ones
	return retained, token, nil
}

func (m *member) reclaimLocked(wanted claims, now time.Time) []fsm.Range {
	retained := m.retainLocked(wanted.running, now)
	decided := make(map[uint64]bool, len(wanted.running))
	for _, hold := range wanted.running {
		decided[hold.Offset] = true
	}
	oldest := oldestUnacked(&m.pending.cursor)
	examined := 0
	for _, r := range wanted.held {
		for n := max(r.First, oldest); n <= min(r.Last, m.pending.last) && examined < protocol.MaxInFlight; n++ {
			examined++
			if !decided[n] && m.pending.reclaim(n, m, now) {
				retained = append(retained, n)
			}
		}
	}
	return protocol.RangesOf(retained)
}
