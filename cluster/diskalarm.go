package cluster

import (
	"context"
	"log/slog"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

const diskAlarmTick = time.Second // how often a node checks its disk; see also [diskAlarm].Grown

// diskAlarm reports to the cluster when this node's disk is too full for more events, and when it has
// room again.  diskfull.go handles the consequences.
type diskAlarm struct {
	ID     string // this node's id
	View   func() *fsm.View
	Apply  func(context.Context, fsm.Command) (fsm.Result, error)
	Space  func() (size, free int64, err error) // returns the disk's size and free space in bytes
	Growth func() int64                         // bytes that the log and snapshots may still take
	Grown  <-chan struct{}                      // has a token whenever many events were written
	Log    *slog.Logger
}

// Run monitors the disk until ctx ends.
func (r *diskAlarm) Run(ctx context.Context) {
	for {
		select {
		case <-deadline.Tick(diskAlarmTick):
		case <-r.Grown:
		case <-ctx.Done():
			return
		}
		if size, free, err := r.Space(); err == nil { // after an error, the next write reveals a full disk
			r.tell(ctx, size, free)
		}
	}
}

// tell reports to the cluster that the disk has become full, or has room again.  If that fails, the
// next check retries.
func (r *diskAlarm) tell(ctx context.Context, size, free int64) {
	v := r.View()
	was := v.IsFull(r.ID)
	is := isFull(was, size, free, r.Growth())
	if is == was {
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
		r.Log.Warn("cluster: the disk is too full for more events; topics take them only while a quorum of other nodes stores them", room)
	} else {
		r.Log.Info("cluster: the disk has room for events again", room)
	}
}

// isFull reports whether a disk is too full for events.  It keeps room for growth, but a small disk
// still gives half of itself to events.  A disk that was full needs more free space, so that the
// answer does not flap.
func isFull(was bool, size, free, growth int64) bool { return free < reserveOf(was, size, growth) }

func reserveOf(wasFull bool, size, growth int64) int64 {
	reserve := max(storage.Reserve(size), min(growth, size/2))
	if wasFull {
		reserve += storage.Reserve(size) / 2
	}
	return reserve
}

// diskGrowth implements [diskAlarm].Growth.
func (n *Node) diskGrowth() int64 {
	return n.disk.Log.Growth(n.machine.stateBytes.Load())
}

// answerWhileFull answers an append by a linearizable read while a disk is full.  A refusal in the log
// would take as much room there as the events.
func (n *Node) answerWhileFull(ctx context.Context, c *fsm.Command) (r fsm.Result, answered bool, err error) {
	if n.LocalView().FullNode() == "" {
		return r, false, nil
	}
	v, err := n.View(ctx)
	if err != nil {
		return r, false, err
	}
	r, answered = v.AppendWhileFull(c)
	return r, answered, nil
}
