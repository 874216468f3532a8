package broker

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/jobview"
)

// workRequest begins a message that asks the leader for the workers and the running jobs of a
// subscription.  The JSON of its topic and its name follows.
const workRequest = 0xce

const maxListedWorkers = 100

// leaderWork returns what the leader knows of a subscription, or nil if no leader answers.
func (cs *cursors) leaderWork(ctx context.Context, id cursorID) *jobview.Work {
	if cs.cluster.IsLeader() {
		return cs.localWork(id)
	}
	names, _ := json.Marshal([2]string{id.topic, id.name})
	answer, ok := cs.askLeader(ctx, cs.cluster.LocalView(), append([]byte{workRequest}, names...))
	work := new(jobview.Work)
	if !ok || json.Unmarshal(answer, work) != nil {
		return nil
	}
	return work
}

// answerWork handles a workRequest.
func (cs *cursors) answerWork(request []byte) ([]byte, error) {
	if !cs.isRunning() || !cs.cluster.IsLeader() {
		return nil, errNotLeader
	}
	var names [2]string
	if err := json.Unmarshal(request[1:], &names); err != nil {
		return nil, err
	}
	return json.Marshal(cs.localWork(cursorID{names[0], names[1]}))
}

// localWork returns the workers that this node serves, and their jobs.
func (cs *cursors) localWork(id cursorID) *jobview.Work {
	cs.mu.Lock()
	c := cs.all[id]
	members := slices.Collect(maps.Values(cs.members))
	cs.mu.Unlock()
	work := new(jobview.Work)
	if c == nil {
		return work
	}
	members = slices.DeleteFunc(members, func(m *member) bool { return m.cursor != c })
	slices.SortFunc(members, func(a, b *member) int {
		return cmp.Or(cmp.Compare(a.name, b.name), cmp.Compare(a.address, b.address))
	})

	c.mu.Lock()
	defer c.mu.Unlock()
	c.syncLocked(c.cluster.LocalView()) // another node may have taken an acknowledgement
	now := time.Now()
	running := map[*member]int{}
	for i := range c.pending.deliveries {
		x := &c.pending.deliveries[i]
		if job, runs := x.runningJob(now); runs {
			running[x.holder]++
			work.Running = append(work.Running, job)
			work.Offsets = append(work.Offsets, x.number)
		}
	}
	slices.SortStableFunc(work.Running, func(a, b jobview.Job) int { return cmp.Compare(b.Age, a.Age) })
	work.Running = work.Running[:min(len(work.Running), jobview.MaxListed)]

	work.WorkerCount = len(members)
	for _, m := range members[:min(len(members), maxListedWorkers)] {
		work.Workers = append(work.Workers, jobview.Worker{
			Name: m.name, Address: m.address, Identity: m.identity,
			Connected: now.Sub(m.joined), Away: m.awaited, Silent: m.isSilent(), Running: running[m],
		})
	}
	return work
}

// runningJob describes a delivery if a program is working on it.  An event that a subscriber has
// only prefetched counts as waiting.
func (x *pendingDelivery) runningJob(now time.Time) (job jobview.Job, runs bool) {
	if x.reserved && x.until.After(now) {
		return jobview.Job{Offset: x.number, Attempt: x.mark.Attempts}, true
	}
	if !x.isHeld(now) {
		return job, false
	}
	job = jobview.Job{Offset: x.number, Attempt: x.attempt(), Worker: cmp.Or(x.holder.name, x.holder.address)}
	switch {
	case x.holder.isCallback():
		job.Age = now.Sub(x.since)
	case x.received:
		job.Age = now.Sub(x.begun)
	case x.isLongJob(now) && now.Sub(x.notBegun) >= reclaimGrace:
		// The worker is so busy that it sends nothing, not even the receipt.
		job.Age = now.Sub(x.notBegun)
	default:
		return job, false
	}
	return job, true
}
