package conductor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/versions"
)

const (
	// relayRetry is the interval at which a relay checks whether an obstacle has gone.
	relayRetry = 250 * time.Millisecond
	// purgeBytes is how much a relay forwards between two purges.  A purge after each commit would
	// delete and create a segment file each time.
	purgeBytes = 1 << 20
)

// relay forwards the events of one outbox to their topics, while this node leads.  It needs no fencing:
// a command that acknowledges an entry for the second time is refused as a whole.
type relay struct {
	*Service
	outbox  string
	object  string
	created uint64        // [fsm.Topic].Created of the object's log
	wake    chan struct{} // size 1; signaled when the outbox has changed, or the object has ended
	waiting atomic.Pointer[WaitingEvents]

	// Only the goroutine of run uses the rest.
	read      uint64        // number of the last entry that was read
	settled   uint64        // number of the last entry that is known to be committed or rolled back
	committed []queuedEvent // unforwarded events with numbers up to settled
	staged    []queuedEvent // events with numbers above settled
	unpurged  int           // bytes that were forwarded since the last purge
}

// queuedEvent is an event in an outbox.
type queuedEvent struct {
	publication
	number uint64 // offset of its entry in the outbox
	time   time.Time
	size   int // bytes that it needs in a command

	committedAt int64 // commit time in Unix nanoseconds, at which its delay starts; 0 while staged
}

// run forwards events until ctx ends, or the outbox has been removed.
func (r *relay) run(ctx context.Context) {
	for ctx.Err() == nil {
		view := r.cluster.LocalView()
		t, exists := view.Topic(r.outbox)
		if !exists {
			return
		}
		progressed, blocked := r.step(ctx, view, &t)
		if ctx.Err() != nil {
			return
		}
		r.report(blocked)
		if progressed {
			continue
		}
		var retry <-chan time.Time
		if blocked != nil {
			retry = time.After(relayRetry)
		}
		select {
		case <-r.wake:
		case <-retry:
		case <-ctx.Done():
		}
	}
}

// step forwards the next events.  If it cannot, it returns the obstacle.
func (r *relay) step(ctx context.Context, view *fsm.View, t *fsm.Topic) (progressed bool, blocked *obstacle) {
	cursor, _ := t.Cursor(relayCursor)
	pending, next := t.Pending(&cursor)
	log, exists := view.Topic(topicOf(r.object))
	hasEnded := !exists || log.Created != r.created
	if pending == 0 && hasEnded {
		return r.apply(ctx, fsm.Command{Kind: fsm.KindRemoveTopics, Names: []string{r.outbox}})
	}
	if err := r.catchUp(ctx, t, next); err != nil {
		return false, obstacleOf(err)
	}
	if hasEnded { // nothing can commit the staged entries any more
		r.staged, r.settled = nil, r.read
	}

	if len(r.committed) > 0 {
		if blocked := r.earlierOutbox(view); blocked != nil {
			return false, blocked
		}
	}
	ready, blocked := r.readyEvents(ctx, view)
	last := r.settled
	if len(ready) < len(r.committed) {
		last = r.committed[len(ready)].number - 1
	}
	if last < next {
		return false, blocked
	}
	progressed, blocked = r.apply(ctx, r.forwarding(ready, fsm.Range{First: next, Last: last}))
	if progressed {
		r.purge(ctx, t, last)
	}
	return progressed, blocked
}

// earlierOutbox returns an obstacle while an ended object of the same name still has an outbox, whose
// events must go first.  Its relay removes that outbox when it is empty.
func (r *relay) earlierOutbox(view *fsm.View) *obstacle {
	var blocked *obstacle
	for t := range view.Topics(outboxPrefix + r.object + " ") {
		object, created, ok := parseOutboxName(t.Name)
		if !ok || object != r.object || created >= r.created {
			continue
		}
		blocked = &obstacle{reason: "events of an ended object of this name go first", remedy: "Wait until they are published"}
		if w := r.relays.waitingIn(t.Name); w != nil {
			return &obstacle{reason: w.Reason, remedy: w.Remedy}
		}
	}
	return blocked
}

// catchUp forgets the entries before next, and reads the outbox to its end.
func (r *relay) catchUp(ctx context.Context, t *fsm.Topic, next uint64) error {
	isForwarded := func(e queuedEvent) bool { return e.number < next }
	r.committed = slices.DeleteFunc(r.committed, isForwarded)
	// An earlier leader may have read further, and forwarded events that are only staged here.
	r.staged = slices.DeleteFunc(r.staged, isForwarded)
	r.read = max(r.read, next-1)
	for r.read < t.Last {
		entries, err := r.cluster.ReadEvents(ctx, r.outbox, r.read+1, readBytes)
		if err != nil {
			return err
		}
		if len(entries) == 0 { // an earlier leader has forwarded and purged them meanwhile
			return errors.New("the outbox has changed while it was read")
		}
		for i := range entries {
			if err := r.take(&entries[i]); err != nil {
				return fmt.Errorf("entry %d of the outbox: %w", entries[i].Number, err)
			}
		}
	}
	return nil
}

// take applies the next entry of the outbox.
func (r *relay) take(entry *fsm.Event) error {
	d := newReader(entry.Data)
	switch kind := d.Byte(); kind {
	case entryEvent, entryDelayedEvent:
		e := queuedEvent{publication: readPublication(kind, d), number: entry.Number, time: time.Unix(0, entry.Time), size: len(entry.Data) + entryOverhead}
		if err := d.Err(); err != nil {
			return err
		}
		r.staged = append(r.staged, e)
	case entryCommit:
		// The count is larger than what was read if some of the events have been forwarded before.
		count := int(min(d.Uint(), uint64(len(r.staged))))
		if err := d.End(); err != nil {
			return err
		}
		for _, e := range r.staged[len(r.staged)-count:] {
			e.committedAt = entry.Time
			r.committed = append(r.committed, e)
		}
		r.staged, r.settled = nil, entry.Number
	default:
		return fmt.Errorf("kind %d: %w", kind, versions.ErrNewer)
	}
	r.read = entry.Number
	return nil
}

// readyEvents returns the first committed events, as many as fit into a command.  It stops at one that
// has an obstacle, since later events must not pass it.
func (r *relay) readyEvents(ctx context.Context, view *fsm.View) ([]queuedEvent, *obstacle) {
	size := 0
	for i, e := range r.committed {
		size += e.size
		if i > 0 && size > maxCommandEvents {
			return r.committed[:i], nil
		}
		if i > 0 && e.topic == r.committed[i-1].topic && e.who == r.committed[i-1].who {
			continue
		}
		if blocked := r.obstacleTo(ctx, view, e.topic, e.who); blocked != nil {
			return r.committed[:i], blocked
		}
	}
	return r.committed, nil
}

// forwarding returns the command that appends events to their topics, and acknowledges entries.
func (r *relay) forwarding(events []queuedEvent, entries fsm.Range) fsm.Command {
	steps := []fsm.Command{{Kind: fsm.KindAck, Name: r.outbox, Cursor: &fsm.Cursor{Name: relayCursor, Acked: []fsm.Range{entries}}}}
	for _, e := range events {
		want := fsm.Command{Kind: fsm.KindAppend, Name: e.topic}
		if e.event.Delay > 0 {
			want.Kind, want.Number = fsm.KindAppendDelayed, uint64(e.committedAt)
		}
		if last := &steps[len(steps)-1]; last.Kind != want.Kind || last.Name != want.Name || last.Number != want.Number {
			steps = append(steps, want)
		}
		step := &steps[len(steps)-1]
		step.Events = append(step.Events, e.event)
		r.unpurged += e.size
	}
	return fsm.Command{Kind: fsm.KindTransactTopics, Steps: steps}
}

// apply runs a command.  If its outcome is unknown, the next step learns it from the replicated
// state.
func (r *relay) apply(ctx context.Context, c fsm.Command) (progressed bool, blocked *obstacle) {
	result, err := r.cluster.Apply(ctx, c)
	switch {
	case err != nil:
		return false, obstacleOf(err)
	case result.Code == fsm.DiskFull:
		return false, &obstacle{reason: fmt.Sprintf("the disk of node %s is full", r.fullNode(result)), remedy: "Free disk space there"}
	case result.Code != fsm.OK: // the view was outdated
		return false, obstacleOf(fmt.Errorf("the cluster has refused them with code %d", result.Code))
	}
	return true, nil
}

// purge drops the entries through last, if that is due.  If it fails, the next purge makes up for it.
func (r *relay) purge(ctx context.Context, t *fsm.Topic, last uint64) {
	// unpurged misses entries that were rolled back, or that earlier leaders have forwarded.  So the
	// size of the outbox triggers a purge too.
	isLargeAndDrained := t.Bytes >= purgeBytes && last >= t.Last
	if r.unpurged >= purgeBytes || isLargeAndDrained {
		r.unpurged = 0
		r.apply(ctx, fsm.Command{Kind: fsm.KindPurge, Name: r.outbox, Number: last + 1})
	}
}

// report shows an obstacle in the status, or clears it if blocked is nil.
func (r *relay) report(blocked *obstacle) {
	if blocked == nil {
		r.waiting.Store(nil)
		return
	}
	w := &WaitingEvents{Object: r.object, Count: len(r.committed), Reason: blocked.reason, Remedy: blocked.remedy}
	if len(r.committed) > 0 {
		w.Topic, w.Since = r.committed[0].topic, r.committed[0].time
	}
	if before := r.waiting.Swap(w); before == nil || before.Reason != w.Reason {
		r.log.Warn("conductor: committed events wait", "object", r.object, "reason", w.Reason)
	}
}

// relays holds the relay of each outbox while this node leads.  The zero value is ready.
type relays struct {
	mu       sync.Mutex
	byOutbox map[string]*relay
}

// followOutbox starts or wakes the relay of a topic that has changed, if that is an outbox.
func (s *Service) followOutbox(ctx context.Context, running *sync.WaitGroup, view *fsm.View, topic string) {
	object, created, isOutbox := parseOutboxName(topic)
	if !isOutbox {
		return
	}
	s.relays.mu.Lock()
	defer s.relays.mu.Unlock()
	if r := s.relays.byOutbox[topic]; r != nil {
		signal(r.wake)
		return
	}
	t, exists := view.Topic(topic)
	if !exists {
		return
	}
	if hasLostEvents(&t) {
		s.log.Error("conductor: "+lostEventsNote, "object", object)
	}
	r := &relay{Service: s, outbox: topic, object: object, created: created, wake: make(chan struct{}, 1)}
	if s.relays.byOutbox == nil {
		s.relays.byOutbox = make(map[string]*relay)
	}
	s.relays.byOutbox[topic] = r
	running.Go(func() {
		r.run(ctx)
		s.relays.mu.Lock()
		defer s.relays.mu.Unlock()
		delete(s.relays.byOutbox, topic)
	})
}

// waitingIn returns the events of an outbox that cannot be forwarded, or nil.
func (rs *relays) waitingIn(outbox string) *WaitingEvents {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if r := rs.byOutbox[outbox]; r != nil {
		return r.waiting.Load()
	}
	return nil
}

// allWaiting returns the waiting events of all objects, in no particular order.  If an object name
// has several outboxes, its entry has the obstacle of the oldest outbox, and the total count.
func (rs *relays) allWaiting() (all []WaitingEvents) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	byAge := func(a, b *relay) int { return cmp.Compare(a.created, b.created) }
	for _, r := range slices.SortedFunc(maps.Values(rs.byOutbox), byAge) {
		w := r.waiting.Load()
		if w == nil {
			continue
		}
		if i := slices.IndexFunc(all, func(older WaitingEvents) bool { return older.Object == w.Object }); i >= 0 {
			all[i].Count += w.Count
		} else {
			all = append(all, *w)
		}
	}
	return all
}

const lostEventsNote = "events that waited for their topics are lost, since the cluster was restored from a backup without states"

// hasLostEvents reports whether entries of an outbox have gone before they were forwarded.  That holds
// until the next event is forwarded.
func hasLostEvents(outbox *fsm.Topic) bool {
	cursor, ok := outbox.Cursor(relayCursor)
	return ok && cursor.Next < outbox.First
}
