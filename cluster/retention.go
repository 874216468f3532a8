package cluster

import (
	"context"
	"log/slog"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/deadline"
)

const (
	// expireTick is how late events may go that are too old.  To look at 10,000 topics takes the
	// leader about a millisecond.
	expireTick    = time.Second
	diskAlarmTick = time.Second // how often a node looks at its disk; see also [diskAlarm].Grown
)

// expireEvents enforces retention by age until ctx ends.  Only the leader runs it.  clock returns
// the cluster's time.
func expireEvents(ctx context.Context, clock func() int64, view func() *fsm.View, apply func(context.Context, fsm.Command) (fsm.Result, error)) {
	for deadline.WaitTick(ctx, expireTick) {
		now := clock()
		for t := range view().Topics("") {
			if t.Expired(now) {
				_, _ = apply(ctx, fsm.Command{Kind: fsm.KindExpire}) // if it failed, the next tick tries again
				break
			}
		}
	}
}

// diskAlarm reports to the cluster when this node's disk is too full for more events, and when it
// has room again.  No node may accept events that another one cannot store.
type diskAlarm struct {
	ID    string // of this node
	View  func() *fsm.View
	Apply func(context.Context, fsm.Command) (fsm.Result, error)
	Space func() (size, free int64, err error) // of the disk
	Grown <-chan struct{}                      // has a token whenever many events were written
	Log   *slog.Logger
}

// Run looks at the disk until ctx ends.
func (r *diskAlarm) Run(ctx context.Context) {
	for {
		select {
		case <-deadline.Tick(diskAlarmTick):
		case <-r.Grown:
		case <-ctx.Done():
			return
		}
		if size, free, err := r.Space(); err == nil { // else the node finds out when it writes
			r.tell(ctx, size, free)
		}
	}
}

// tell tells the cluster if the disk has become full, or has room again.  If that fails, the next
// look tries again.
func (r *diskAlarm) tell(ctx context.Context, size, free int64) {
	v := r.View()
	was := v.IsFull(r.ID)
	is := isFull(was, size, free)
	if is == was || is && !v.HasTopics() {
		return
	}
	c := fsm.Command{Kind: fsm.KindDiskFree, Node: fsm.Node{ID: r.ID}}
	if is {
		c.Kind = fsm.KindDiskFull
	}
	if result, err := r.Apply(ctx, c); err != nil || result.Code != fsm.OK {
		return
	}
	room := slog.Group("disk", "free_bytes", free, "size_bytes", size)
	if is {
		r.Log.Warn("cluster: the disk is too full for more events, and no node takes any until it has room", room)
	} else {
		r.Log.Info("cluster: the disk has room for events again", room)
	}
}

// isFull reports whether a disk is too full for events.  One that was must have half as much again
// free, so that the answer does not change all the time.
func isFull(was bool, size, free int64) bool {
	reserve := storage.Reserve(size)
	if was {
		reserve += reserve / 2
	}
	return free < reserve
}
