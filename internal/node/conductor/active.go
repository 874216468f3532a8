package conductor

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/admission"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/notify"
)

// memberTimeout is how long a client waits while no member can be reached.
const memberTimeout = 5 * time.Second

// active is the engine of active mode: it sends each call in the log to all members.
type active struct {
	*assignment
	id    uint64 // random
	fence *fence
	saver activeSaver
	drops chan struct{} // size 1; signaled when toDrop grows
	wg    sync.WaitGroup

	appender              appender
	writeQueue, readQueue admission.Queue

	mu      sync.Mutex      // guards what follows, and parts of calls and members
	life    context.Context // context of the goroutines; nil unless conduct is running
	members []*activeMember
	lost    time.Time        // when a member was last connected
	err     error            // error that stopped the reading of the log
	changed notify.Broadcast // woken when read, err, paused or the members in sync change

	paused    int // number of pauses in force
	submitted int // calls that submit has let into the log, and that have no reply yet

	read     uint64 // number of the last event that was read
	writerID uint64 // id in the latest begin record; 0 if that was purged
	begun    uint64 // number of this engine's begin record; 0 until it is read
	sealed   uint64 // number of the last event whose call may run
	state    *savedState
	parts    stateReader
	writing  uint64 // last event covered by the checkpoint that the saver is writing, or 0

	calls      []*activeCall // all calls after the checkpoint and some before it, in log order
	dropped    uint64        // number of the last call that is no longer in calls
	cached     int           // size of the requests in calls
	evicted    uint64        // number of the last call whose request was evicted
	logged     int           // size of all calls that were read
	replies    []*activeCall // calls with a cached reply, the oldest first
	replyBytes int           // size of replies
	answers    uint64        // number of the last call that a member has answered
	// survived is the number of the last call that a member has run without losing its connection.
	// Clients may have seen its effects, so it is never skipped.
	survived uint64
	toDrop   []*activeCall // calls whose skip record is still to be written

	keys     *results                // idempotency keys of the calls read so far; nil until begun is set
	awaited  map[callKey]*activeCall // keyed calls that have no reply yet
	reads    int                     // round-robin counter for reads
	skipRead *activeRead             // the last read that an operator has skipped
}

func newActive(a *assignment) *active {
	c := &active{
		assignment: a, id: rand.Uint64(), fence: newFence(a.Service, a.object, a.until), drops: make(chan struct{}, 1),
		lost: time.Now(), sealed: math.MaxUint64, awaited: make(map[callKey]*activeCall),
		appender:   appender{ctx: a.ctx, service: a.Service, object: a.object},
		writeQueue: admission.Queue{Window: logWindow}, readQueue: admission.Queue{Window: logWindow},
	}
	c.saver = activeSaver{active: c, wake: make(chan struct{}, 1), checkpointLock: make(chan struct{}, 1)}
	for _, e := range a.endpoints {
		c.members = append(c.members, newActiveMember(c, e))
	}
	return c
}

// run implements [engine].
func (c *active) run() error {
	err := c.readLog()
	if err == nil && c.state == nil { // no lock is needed: the other goroutines have not started
		return errNoCheckpoint
	}
	if err == nil {
		err = c.conduct()
	}
	if c.ctx.Err() == nil {
		c.log.Error("conductor: log of a replicated object", "object", c.object, "error", err)
		c.mu.Lock()
		c.err = err
		c.notifyLocked()
		c.mu.Unlock()
		<-c.ctx.Done()
	}
	return nil
}

// conduct keeps the members in sync until reading the log fails, or the engine stops.
func (c *active) conduct() error {
	life, stop := context.WithCancel(c.ctx)
	c.mu.Lock()
	c.life = life
	for _, m := range c.members {
		m.startLocked(nil)
	}
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		c.life = nil
		c.mu.Unlock()
		stop()
		c.wg.Wait()
	}()
	c.wg.Go(func() { c.saver.run(life) })
	c.wg.Go(func() { c.writeRecords(life) })
	for {
		select {
		case <-c.logChanged:
		case <-life.Done():
			return context.Cause(life)
		}
		if err := c.readLog(); err != nil {
			return err
		}
	}
}

// notifyLocked wakes the goroutines that wait for the log.
func (c *active) notifyLocked() {
	c.changed.Wake()
	for _, m := range c.members {
		signal(m.wake)
	}
}

// await waits until holds returns true.  It calls holds with c.mu locked.
func (c *active) await(ctx context.Context, holds func() bool) error {
	for {
		c.mu.Lock()
		ok, changed, err := holds(), c.changed.Channel(), c.err
		c.mu.Unlock()
		if ok {
			return nil
		} else if err != nil {
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// whileRunning returns a context that also ends when the engine stops.
func (c *active) whileRunning(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	release := context.AfterFunc(c.ctx, cancel)
	return ctx, func() {
		release()
		cancel()
	}
}

// answer implements [engine].
func (c *active) answer(ctx context.Context, q *leaderRequest) ([]byte, error) {
	ctx, cancel := c.whileRunning(ctx)
	defer cancel()
	switch q.kind {
	case requestCall:
		return c.submit(ctx, q)
	case requestRead:
		return c.admitRead(ctx, q)
	case requestMetadata:
		if q.number == refuseInOutage && c.noMemberReachable() {
			return nil, python.ConnectionClosedError.New("no member of %s can be reached", c.object)
		}
		if _, err := c.awaitMember(ctx, nil); err != nil {
			return nil, err
		}
		return json.Marshal(c.offered())
	case requestStatus:
		return json.Marshal(c.status())
	}
	return nil, fmt.Errorf("conductor: question %d of a later version", q.kind)
}

// setMembers implements [engine].
func (c *active) setMembers(ctx context.Context, endpoints []endpoint) {
	c.mu.Lock()
	rest := slices.Clone(c.members)
	c.members = nil
	for _, e := range endpoints {
		if i := slices.IndexFunc(rest, func(m *activeMember) bool { return m.endpoint == e && !m.leaving }); i >= 0 {
			c.members = append(c.members, rest[i])
			rest = slices.Delete(rest, i, i+1)
			continue
		}
		m := newActiveMember(c, e)
		c.members = append(c.members, m)
		if c.life != nil {
			m.startLocked(slices.DeleteFunc(slices.Clone(rest), func(old *activeMember) bool { return old.uri != e.uri }))
		}
	}
	rest = slices.DeleteFunc(rest, func(m *activeMember) bool { return m.stop == nil }) // never started
	c.members = append(c.members, rest...)
	for _, m := range rest {
		m.countLeaseLossLocked()
		if !m.inSync {
			m.stop()
		}
		m.leaving = true
		signal(m.wake)
	}
	c.mu.Unlock()
	for _, m := range rest {
		release := context.AfterFunc(ctx, m.stop)
		<-m.ended
		release()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.members = slices.DeleteFunc(c.members, func(m *activeMember) bool { return slices.Contains(rest, m) })
	c.syncChangedLocked()
}

// awaitLeavers implements [engine].  setMembers has waited already.
func (c *active) awaitLeavers(context.Context) error { return nil }

func (c *active) logger(m *activeMember) *slog.Logger {
	return c.log.With("object", c.object, "member", m.uri.String())
}
