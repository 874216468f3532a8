package replica

import (
	"bytes"
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

const (
	// vacancyTimeout is how long the primary keeps writing whole states after a replica has left, in
	// case an earlier release replaces it.  A replica of 0.4 reads the last state before it joins the
	// group, and fails if that is a delta.  So the primary cannot wait until such a replica appears.
	vacancyTimeout = 2 * time.Minute
	// negotiationTimeout bounds the requests of one round, and is the pause after a failed poll.
	negotiationTimeout = 3 * time.Second
	// minPollInterval prevents a busy loop against a node that is shutting down, and so ends long
	// polls at once.
	minPollInterval = 50 * time.Millisecond
)

// answerPrefix begins an answer.  Snapshot readers ignore an answer, as they do a handover's
// heartbeat: it looks like a part of a snapshot whose beginning was purged.
var answerPrefix = varint.AppendUint(nil, 0, 3, 0)

// negotiation is the capability negotiation of primary mode: it finds out whether all replicas can read
// deltas.
//
// Each replica that can read deltas appends an answer to the snapshot topic, with its URI and the
// version of the group.  An answer counts only for that version, since an earlier release may come
// back at the same URI.  Safety does not depend on the verdict: no replica takes over from a state
// that it cannot read.
type negotiation struct {
	topic  eventLog
	logger *slog.Logger
	// groupAfter is a long poll of the object's group, which returns within some seconds.
	groupAfter func(ctx context.Context, version uint64) (failover.Group, error)
	// registered receives this replica's URI once it is a member.
	registered chan python.URI

	alive  int       // current number of live members
	places int       // recent peak of alive
	filled time.Time // when alive was last equal to places

	heartbeat     uint64 // number of the last heartbeat of a handover that delayed an answer
	heartbeatSeen time.Time
}

// run reports its verdict after each poll of the group, until ctx ends.
func (c *negotiation) run(ctx context.Context, report func(allReadDeltas bool)) error {
	var own python.URI
	select {
	case own = <-c.registered:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	var version uint64
	for ctx.Err() == nil {
		group, err := c.groupAfter(ctx, version)
		if err != nil {
			// The last verdict stays, so that a change of the leader does not make writes large.
			deadline.Sleep(ctx, negotiationTimeout)
			continue
		}
		isChanged := group.Version != version
		version = group.Version
		verdict, err := c.round(ctx, own, group)
		if err != nil {
			c.logger.Debug("could not ask which replicas read deltas", slog.Any("error", err))
		}
		if err == nil || isChanged {
			report(verdict)
		}
		if !isChanged {
			deadline.Sleep(ctx, minPollInterval)
		}
	}
	return context.Cause(ctx)
}

// round answers for this replica, and reports whether all others have answered.
func (c *negotiation) round(ctx context.Context, own python.URI, group failover.Group) (bool, error) {
	isMember := slices.ContainsFunc(group.Members, func(m failover.Member) bool { return m.URI == own })
	c.countLiveMembers(group)
	if c.hasVacancy() || !isMember {
		return false, nil
	}
	if len(group.Members) == 1 {
		return true, nil
	}
	ctx, cancel := context.WithTimeout(ctx, negotiationTimeout)
	defer cancel()
	for {
		heard, err := c.listen(ctx, group.Version)
		if err == nil && !heard.answered[own.String()] {
			err = c.answer(ctx, own, group.Version, heard)
		}
		if err == errConflict {
			continue
		}
		isSilent := func(m failover.Member) bool { return m.URI != own && !heard.answered[m.URI.String()] }
		return err == nil && !slices.ContainsFunc(group.Members, isSilent), err
	}
}

// countLiveMembers notes the size of the group.  A smaller size replaces the usual one only when its
// vacancy has timed out.
func (c *negotiation) countLiveMembers(group failover.Group) {
	c.alive = 0
	for _, m := range group.Members {
		if m.Alive {
			c.alive++
		}
	}
	if !c.hasVacancy() {
		c.places, c.filled = c.alive, time.Now()
	}
}

// hasVacancy reports whether the group has lost a live member lately, and nobody has replaced it.
func (c *negotiation) hasVacancy() bool {
	return c.alive < c.places && time.Since(c.filled) < vacancyTimeout
}

// answers summarizes the snapshot topic for one version of the group.
type answers struct {
	answered map[string]bool // keyed by the replica's URI
	current  uint64          // number of the first answer for this version or a later one; else next
	next     uint64          // number of the next event
	draining bool            // the last event is the heartbeat of a handover
}

func (c *negotiation) listen(ctx context.Context, version uint64) (answers, error) {
	first, last, err := c.topic.bounds(ctx)
	heard := answers{answered: map[string]bool{}, current: last + 1, next: last + 1}
	if err != nil || first > last {
		return heard, err
	}
	err = scan(ctx, c.topic, first, func(e event) bool {
		heard.draining = bytes.Equal(e.data, eventDraining)
		if body, isAnswer := bytes.CutPrefix(e.data, answerPrefix); isAnswer {
			r := newReader(body)
			answeredFor, uri := r.Uint(), string(r.Rest())
			if answeredFor >= version {
				heard.current = min(heard.current, e.number)
			}
			if answeredFor == version {
				heard.answered[uri] = true
			}
		}
		return e.number < last
	})
	return heard, err
}

// answer appends this replica's answer, and purges those for earlier versions.
func (c *negotiation) answer(ctx context.Context, own python.URI, version uint64, heard answers) error {
	// A successor treats any other event after a heartbeat as the end of the handover.  So the answer
	// waits for a later round, and its append is conditional.
	if heard.draining && c.isFresh(heard.next-1) {
		return nil
	}
	event := varint.AppendUint(slices.Clone(answerPrefix), version)
	if err := c.topic.append(ctx, heard.next, append(event, own.String()...)); err != nil {
		return err
	}
	return c.topic.purge(ctx, heard.current)
}

// isFresh reports whether a heartbeat may come from a live primary.  A primary that crashes during
// its handover leaves its last heartbeat behind.
func (c *negotiation) isFresh(heartbeat uint64) bool {
	if heartbeat != c.heartbeat {
		c.heartbeat, c.heartbeatSeen = heartbeat, time.Now()
	}
	return time.Since(c.heartbeatSeen) < drainHeartbeatTimeout
}
