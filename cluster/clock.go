package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// newTimekeeper returns the timekeeper that keeps the batcher's clock close to the wall clocks of a
// quorum.
func (t *term) newTimekeeper() *timekeeper {
	return &timekeeper{
		Clock: t.batcher.clock, Self: t.id, Timeout: t.opts.timing.election, Log: t.opts.Logger,
		Read: t.readClock, Step: t.stepClock,
		Stamped: func() int64 { return t.view().Time() },
		Stamp: func(ctx context.Context) error {
			_, err := t.apply(ctx, fsm.Command{Kind: fsm.KindNoop})
			return err
		},
		Others: func() (ids []string) {
			for _, p := range t.otherVoters("") {
				ids = append(ids, p.ID)
			}
			return ids
		},
	}
}

// readClock returns the wall clock of a member.
func (t *term) readClock(ctx context.Context, id string) (time.Time, error) {
	if id == t.id {
		return t.opts.wall(), nil
	}
	body, err := t.members.call(ctx, peer{id, t.members.addressOf(raft.ServerID(id))}, requestClock, nil, nil)
	if err != nil {
		return time.Time{}, err
	}
	nanoseconds, err := parseUint(body)
	return time.Unix(0, int64(nanoseconds)), err
}

// handleClock answers a requestClock.
func (n *Node) handleClock(context.Context, *transport.Hello, []byte) ([]byte, error) {
	return binary.AppendUvarint(nil, uint64(n.opts.wall().UnixNano())), nil
}

// stepClock moves the time of the state, and then the batcher's clock.  The batcher pauses
// meanwhile: a command with a timestamp from before a step backward would undo the step.
func (t *term) stepClock(ctx context.Context, by time.Duration) error {
	if t.batcher.isTooNew(fsm.KindSetClock) { // Stored data: the first term on the directory of an old release
		return fmt.Errorf("cluster: step the clock: %w", errors.ErrUnsupported)
	}
	resume, err := t.batcher.pause(ctx)
	if err != nil {
		return err
	}
	defer resume()
	t.stepped.Store(math.MaxUint64)
	defer func() { t.stepped.Store(t.view().Index()) }()
	now := t.batcher.clock.Now()
	entry, err := fsm.EncodeEntry([]fsm.Command{{Kind: fsm.KindSetClock, Time: now, Number: uint64(now + int64(by)), Actor: t.id}})
	if err != nil {
		return err
	}
	if _, err := awaitApplied(t.raft.ApplyLog(raft.Log{Data: entry}, enqueueTimeout)); err != nil {
		return err
	}
	t.batcher.clock.Add(by)
	return nil
}

// TimeOf returns the present time of the cluster in nanoseconds since 1970, to be compared with the
// times in a view.  On the leader, one wrong wall clock does not change it.  Other nodes use their
// own wall clocks.
func (n *Node) TimeOf(v *fsm.View) int64 {
	t, err := n.leadership.term()
	if err != nil {
		return max(n.opts.wall().UnixNano(), v.Time())
	}
	stepped := t.stepped.Load()
	now := t.batcher.clock.Stamp(n.opts.wall())
	// A clock step first moves the times in the state, and then the clock.  The clock cannot be
	// compared with a view from before or during the step.
	if v.Index() < stepped || t.stepped.Load() != stepped {
		return v.Time()
	}
	return max(now, v.Time())
}

// WrongClocks returns the voters whose wall clocks differ from the cluster's time by more than ten
// seconds, by node id, and how far each is ahead (negative: behind).  Only the leader compares
// clocks, every ten seconds: on other nodes the result is empty.
func (n *Node) WrongClocks() map[string]time.Duration {
	t, err := n.leadership.term()
	if err != nil {
		return nil
	}
	return t.timekeeper.Wrong()
}
