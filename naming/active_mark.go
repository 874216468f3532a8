package naming

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/namerules"
	"github.com/pyro-cluster/pyro-cluster/internal/client/onemember"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// activeMark tells the other members of an active/standby group that this one may be running calls.
//
// It is a lock, whose value is the member's URI and its drain timeout.  The renewals of its short
// lease are the heartbeats that distinguish a member that is finishing its calls from a dead one.
type activeMark struct {
	ns         *Client
	group, uri string
	fence      atomic.Uint64 // the lock's fencing token, which orders the marks of a group
	remove     func(context.Context) error
}

// setActiveMark returns a mark that lasts until it is removed.
func setActiveMark(ctx context.Context, ns *Client, group, uri string, drainTimeout time.Duration) (*activeMark, error) {
	m := &activeMark{ns: ns, group: group, uri: uri}
	var err error
	m.remove, err = ns.Keep(ctx, namerules.HandoverTimeout, func(ctx context.Context, l *Lease) error {
		// Client.Lock would give the mark up in an outage, during which the member stays active.
		var fence uint64
		err := ns.write(ctx, "lock", &fence, protocol.ActiveMarks(group)+l.id, l.id, uri+" "+drainTimeout.String())
		m.fence.Store(fence)
		return err
	})
	if err != nil {
		return nil, err
	}
	return m, nil
}

// takeoverTimeout returns the longest drain timeout of the members that were active before this one, and may
// still be running calls.  It returns zero if there is none.
func (m *activeMark) takeoverTimeout(ctx context.Context) (time.Duration, error) {
	marks, err := m.ns.Locks(ctx, protocol.ActiveMarks(m.group))
	if err != nil {
		return 0, err
	}
	var longest time.Duration
	for _, other := range marks {
		uri, timeout, _ := strings.Cut(other.Value, " ")
		// A mark with this member's URI is left over from an earlier process of this member.
		isPredecessor := other.Fence < m.fence.Load() && uri != m.uri
		if !isPredecessor {
			continue
		}
		members, err := m.ns.Members(onemember.With(ctx, uri), m.group)
		if err != nil {
			return 0, err
		}
		if isListedAsDead(members, uri) {
			continue
		}
		if drainTimeout, err := time.ParseDuration(timeout); err == nil {
			longest = max(longest, drainTimeout)
		}
	}
	return longest, nil
}

func isListedAsDead(members []MemberHealth, uri string) bool {
	return slices.ContainsFunc(members, func(m MemberHealth) bool {
		suspect := fsm.Member{Health: fsm.Suspect, Reason: m.Reason}
		return m.URI == uri && !m.Alive && suspect.IsDead()
	})
}
