package pipeline

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/internal/beat"
)

// Heartbeats sends the heartbeats to all followers at the same moments.  Raft sends each of them at
// a random time, a tenth to a fifth of the election time-out after the last one.  That wakes an
// idle leader more often than all else does.
type Heartbeats struct {
	Period time.Duration // somewhat longer than raft's longest pause; 0 leaves heartbeats to raft
	End    *End

	sent sync.Map // by raft.ServerID: the time.Time of the latest heartbeat
}

// Send calls send when a heartbeat is due, or at once if stop is closed.  It never makes the pause
// since the follower's last heartbeat longer than Period.
//
// A heartbeat whose packet is lost holds up the next ones until TCP repeats it.  So when there is
// no answer within Period, the pipelines speak for the leader, over their own connections.  They
// also do after an error, and after a late answer: the follower may have been restarted.
func (h *Heartbeats) Send(id raft.ServerID, stop <-chan struct{}, send func() error) error {
	if h.Period <= 0 {
		return send()
	}
	if last, ok := h.sent.Load(id); ok {
		select {
		case <-time.After(min(beat.Until(h.Period), h.Period-time.Since(last.(time.Time)))):
		case <-stop:
		}
	}
	h.sent.Store(id, time.Now())
	late := time.AfterFunc(h.Period, h.End.Stir)
	err := send()
	if !late.Stop() || err != nil {
		h.End.Stir()
	}
	return err
}
