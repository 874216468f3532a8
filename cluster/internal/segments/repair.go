package segments

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/backoff"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

const (
	// partBytes is how much of a segment a node asks for at a time.
	partBytes = 128 << 10
	// maxRepairs is how many segments a node repairs at a time.  It is small, so that repairs leave
	// bandwidth for elections.
	maxRepairs = 4
	// saveAfter is the number of repairs after which progress is saved.  A crash loses the progress
	// since.
	saveAfter = 64
	// repairAgain is the first delay before failed repairs are retried.  It doubles up to
	// repairAtLeast.
	repairAgain   = 2 * time.Second
	repairAtLeast = 2 * time.Minute
)

// Repairer fetches this node's missing events from other nodes.  A snapshot of the leader has no
// events, and files may be lost or damaged.
type Repairer struct {
	Files   *Files
	View    func() *fsm.View
	CatchUp func(context.Context) error // waits until this node has applied all committed entries
	// Others returns the ids of the other members.  Ask gives one of them a request, which it passes
	// to [Repairer.Answer].  Ping waits for a trivial answer on the connection that Ask uses.  If it
	// times out, the next request must get a new connection.
	Others func() []string
	Ask    func(ctx context.Context, node string, request []byte) ([]byte, error)
	Ping   func(ctx context.Context, node string) error
	Log    *slog.Logger

	mu   sync.Mutex      // guards what follows
	busy map[ID]*attempt // the repairs that are running
	lost map[ID]bool     // segments that no other node has
}

// attempt is a repair of one segment, which concurrent callers wait for.
type attempt struct {
	done chan struct{}
	err  error // set before done is closed
}

// Run repairs what is missing, and scrubs the files, until ctx ends.
func (r *Repairer) Run(ctx context.Context) {
	var scrubber sync.WaitGroup
	defer scrubber.Wait()
	scrubber.Go(func() { r.scrub(ctx) })
	retry := backoff.New(repairAgain, repairAtLeast)
	for {
		// Catch up first: log entries that are still to be replayed may remove segments that seem
		// missing.
		if r.CatchUp(ctx) != nil {
			if !deadline.Sleep(ctx, time.Second) {
				return
			}
			continue
		}
		if err := r.Files.Clean(r.View()); err != nil {
			r.Log.Warn("cluster: files of events that are gone stay", "err", err)
		}
		var again <-chan time.Time
		if r.repairAll(ctx) > 0 {
			again = time.After(retry.Next())
		} else {
			retry.Reset()
		}
		select {
		case <-again:
		case <-r.Files.Compared:
		case <-ctx.Done():
			return
		}
	}
}

// Sweep deletes the files of events that were removed, until ctx ends.
func (r *Repairer) Sweep(ctx context.Context) {
	for {
		select {
		case <-r.Files.Removed:
		case <-ctx.Done():
			return
		}
		if err := r.Files.Delete(); err != nil {
			r.Log.Warn("cluster: files of events that are gone stay until the next start", "err", err)
		}
	}
}

// repairAll fetches missing segments from peers, and returns how many remain missing.
func (r *Repairer) repairAll(ctx context.Context) int {
	missing := r.needed()
	if len(missing) == 0 || r.Files.InDiskFullMode() { // Run is woken when there is room
		return 0
	}
	r.Log.Info("cluster: files of events are incomplete or unverified on this node; what they lack comes from the others", "segments", len(missing))
	var repairs sync.WaitGroup
	room := make(chan struct{}, maxRepairs)
	var failed error
	for i, m := range missing {
		room <- struct{}{}
		if ctx.Err() != nil || r.Files.InDiskFullMode() {
			break
		}
		repairs.Go(func() {
			defer func() { <-room }()
			if err := r.Repair(ctx, m.topic.Name, m.ID); err != nil {
				r.mu.Lock()
				failed = err
				r.mu.Unlock()
			}
		})
		if i%saveAfter == saveAfter-1 {
			r.save()
		}
	}
	repairs.Wait()
	r.save()
	left := len(r.needed())
	if failed != nil && ctx.Err() == nil {
		r.Log.Warn("cluster: events are still missing on this node", "segments", left, "err", failed)
	} else if left == 0 {
		r.Log.Info("cluster: this node has all events again")
	}
	return left
}

func (r *Repairer) save() {
	if err := r.Files.Save(); err != nil {
		r.Log.Warn("cluster: repaired events are fetched again after a restart", "err", err)
	}
}

var (
	// ErrRemoved is the answer of a node whose state does not have a segment any more.
	ErrRemoved = errors.New("segments: the events were removed")
	// ErrLost means that all other nodes lack a segment, too.
	ErrLost = fsm.ErrEventsLost
)

// Repair gets a segment from another node.  It returns nil if the segment is intact afterwards, or
// was removed.  The error is [ErrLost] if all other nodes say that they lack it, too.
func (r *Repairer) Repair(ctx context.Context, topic string, id ID) error {
	for {
		a, isOwn := r.begin(id)
		if isOwn {
			a.err = r.fetch(ctx, topic, id)
			r.end(id, a)
			return a.err
		}
		select {
		case <-a.done:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if a.err == nil || errors.Is(a.err, ErrLost) {
			return a.err
		}
		// The other caller may only have run out of time, so this one makes its own attempt.
	}
}

// begin returns the running repair of a segment.  If there is none it begins one, which the caller
// must carry out and end.
func (r *Repairer) begin(id ID) (a *attempt, isOwn bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if running := r.busy[id]; running != nil {
		return running, false
	}
	if r.busy == nil {
		r.busy, r.lost = map[ID]*attempt{}, map[ID]bool{}
	}
	a = &attempt{done: make(chan struct{})}
	r.busy[id] = a
	return a, true
}

func (r *Repairer) end(id ID, a *attempt) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.busy, id)
	delete(r.lost, id)
	if errors.Is(a.err, ErrLost) {
		r.lost[id] = true
	}
	close(a.done)
}

func (r *Repairer) fetch(ctx context.Context, topic string, id ID) error {
	if done, err := r.check(topic, id); done || err != nil {
		return err
	}
	before, _ := segmentOf(r.View(), topic, id)
	last, lost := errors.New("there is no other node"), true
	for node := range r.sources(ctx) {
		// The first round fills the gaps.  A second one is for events that are wrong although their
		// own checksums are right, which shows only once there are no gaps.
		for range 2 {
			failed := r.salvage(ctx, node, topic, id)
			if errors.Is(failed, ErrRemoved) {
				return r.CatchUp(ctx)
			}
			if done, err := r.check(topic, id); done || err != nil {
				return err
			}
			if failed != nil {
				last = fmt.Errorf("node %s: %w", node, failed)
				lost = lost && errors.Is(failed, ErrMissing)
				break
			}
			last = fmt.Errorf("node %s: wrong checksum", node)
			// In disk-full mode the mismatch may be due only to events that have arrived meanwhile.
			if now, _ := segmentOf(r.View(), topic, id); now.Bytes > before.Bytes && r.Files.InDiskFullMode() {
				lost = false
			}
		}
	}
	if lost {
		last = fmt.Errorf("%w: %w", ErrLost, last)
	}
	return fmt.Errorf("segments: topic %q, from event %d on: %w", topic, id.Segment, last)
}

// check reports whether a segment is intact or removed.  Otherwise it records the segment's gaps.
func (r *Repairer) check(topic string, id ID) (done bool, err error) {
	v := r.View()
	// Settle after taking the view, or events of v that are still pending would seem lost.
	if err := r.Files.Settle(); err != nil {
		return false, err
	}
	if s, ok := segmentOf(v, topic, id); ok {
		if ok, err := r.Files.Check(id, &s); !ok || err != nil {
			return false, err
		}
		v = r.View()
	}
	if isGone(v, topic, id) { // the segment may have been removed during the check
		r.Files.forget(id)
	}
	return true, nil
}

// segmentOf returns a segment if the state has it.
func segmentOf(v *fsm.View, topic string, id ID) (fsm.Segment, bool) {
	t, ok := v.Topic(topic)
	if !ok || t.Created != id.Topic {
		return fsm.Segment{}, false
	}
	return t.Segment(id.Segment)
}

// isGone reports whether a segment was removed.  It returns false if v is merely too old to have the
// segment.
func isGone(v *fsm.View, topic string, id ID) bool {
	t, ok := v.Topic(topic)
	if !ok || t.Created != id.Topic {
		return id.Topic <= v.Revision()
	}
	_, ok = t.Segment(id.Segment)
	return !ok && id.Segment <= t.Last
}

// incomplete is a segment that may lack events.
type incomplete struct {
	ID
	topic fsm.Topic // zero if the state does not have it
	gaps  []gap     // excludes gaps whose events were all purged
}

// needed returns the segments that may lack events which their topics still have.
func (r *Repairer) needed() (segments []incomplete) {
	missing := r.Files.Missing()
	if len(missing) == 0 {
		return nil
	}
	topics := map[uint64]fsm.Topic{}
	for t := range r.View().Topics("") {
		topics[t.Created] = t
	}
	for _, id := range missing {
		t, all := topics[id.Topic], r.Files.lacks(id)
		gaps := slices.DeleteFunc(slices.Clone(all), func(g gap) bool { return g.Next != 0 && g.Next <= t.First })
		if len(gaps) > 0 || len(all) == 0 {
			segments = append(segments, incomplete{id, t, gaps})
		}
	}
	return segments
}

func (r *Repairer) isLost(id ID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lost[id]
}

// Missing counts the segments that this node lacks.  Another node may have the wanted ones, and no
// node has the lost ones.
func (r *Repairer) Missing() (wanted, lost int) {
	for _, s := range r.needed() {
		if r.isLost(s.ID) {
			lost++
		} else {
			wanted++
		}
	}
	return wanted, lost
}

// Lost returns the events that this node lacks and no other one has, until they are purged.
func (r *Repairer) Lost() (lost []Lost) {
	for _, s := range r.needed() {
		for _, g := range s.gaps {
			if g.Next != 0 && r.isLost(s.ID) {
				lost = append(lost, Lost{s.topic.Name, max(g.First, s.topic.First), g.Next - 1})
			}
		}
	}
	return lost
}
