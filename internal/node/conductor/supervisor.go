package conductor

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/memberstats"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/backoff"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

const (
	// startTimeout is how long a request waits for an object to start.  It is below connectTimeout,
	// so that the client learns the reason.
	startTimeout = 4 * time.Second
	// leaveGrace is how long a member that leaves may take to finish its calls in active mode.
	leaveGrace = 5 * time.Second
)

// supervisor keeps an engine running for one object while this node leads.  It follows the object's
// definition and group, and runs administrative operations one at a time.
type supervisor struct {
	*Service
	ctx        context.Context
	stop       context.CancelFunc
	object     string
	created    uint64 // [fsm.Topic].Created
	fence      *fence
	changed    chan struct{} // size 1; signaled when the definition or the group may have changed
	logChanged chan struct{} // see [assignment]
	queue      chan *operation
	ended      chan struct{} // closed when no member is in use any more
	stall      stallClock
	meter      *memberstats.Meter
	pinned     atomic.Uint64 // an event that a load needs, and that must not be purged; or 0

	mu         sync.Mutex // guards what follows, which only the goroutine of run replaces
	settings   settings
	endpoints  []endpoint
	current    *engineRun
	operations map[uint64]*operation // recent operations, by id
	uploads    map[uint64][]byte     // data for requestLoad and requestUploaded, keyed by upload ID
}

// engineRun is the lifetime of one engine, including the attempts to start it.
type engineRun struct {
	ctx   context.Context
	stop  context.CancelFunc
	retry chan struct{} // size 1; signaled when the members have changed
	ready chan struct{} // closed when the first engine was created
	ended chan struct{}
	since time.Time

	// The supervisor's lock guards the rest.
	engine  engine // nil while the object starts
	lastErr error  // why the engine has not started
}

func newSupervisor(ctx context.Context, s *Service, t *fsm.Topic, until func(context.Context) (time.Time, error)) *supervisor {
	v := &supervisor{
		Service: s, object: objectOf(t), created: t.Created, fence: newFence(s, objectOf(t), until),
		changed: make(chan struct{}, 1), logChanged: make(chan struct{}, 1), queue: make(chan *operation),
		ended: make(chan struct{}), operations: make(map[uint64]*operation), uploads: make(map[uint64][]byte),
		meter: memberstats.NewMeter(),
	}
	v.ctx, v.stop = context.WithCancel(ctx)
	v.reconcile()
	return v
}

func (v *supervisor) run() {
	defer close(v.ended)
	defer v.halt()
	for {
		var started <-chan struct{}
		if v.settings.NextMode != "" { // an earlier leader has begun the switch
			started = v.current.ready
		}
		select {
		case <-v.changed:
			v.reconcile()
			v.dropTokensOf(v.ctx, v.object, false)
		case op := <-v.queue:
			v.reconcile()
			op.answer, op.err = op.run()
			v.reconcile()
			close(op.done)
		case <-started:
			ctx, cancel := context.WithTimeout(v.ctx, BeginTimeout)
			if err := v.switchMode(ctx); err != nil && v.ctx.Err() == nil {
				v.log.Warn("conductor: switch the mode", "object", v.object, "error", err)
			}
			cancel()
			v.reconcile()
		case <-v.ctx.Done():
			return
		}
	}
}

// reconcile brings the engine in line with the local view.
func (v *supervisor) reconcile() {
	view := v.cluster.LocalView()
	t, ok := view.Topic(topicOf(v.object))
	if !ok || t.Created != v.created {
		v.stop()
	}
	next, err := settingsIn(&t)
	var members []endpoint
	if err == nil && !next.Suspended {
		members = next.endpointsIn(view, v.object)
	}
	r := v.current
	restart := r == nil || r.ctx.Err() != nil || err != nil || !next.sameEngine(&v.settings)
	if restart {
		v.halt()
		r = &engineRun{retry: make(chan struct{}, 1), ready: make(chan struct{}), ended: make(chan struct{}), since: time.Now(), lastErr: err}
		r.ctx, r.stop = context.WithCancel(v.ctx)
	}
	v.mu.Lock()
	e, moved := r.engine, !slices.Equal(members, v.endpoints)
	v.settings, v.endpoints, v.current = next, members, r
	if moved && err == nil {
		r.lastErr = nil
	}
	v.mu.Unlock()
	switch {
	case err != nil:
		close(r.ended)
	case restart:
		go v.keepRunning(r) // halt waits for it
	case moved && e != nil:
		ctx, cancel := context.WithTimeout(r.ctx, leaveGrace)
		defer cancel()
		e.setMembers(ctx, members)
	case moved:
		signal(r.retry)
	}
}

// halt stops the engine, and waits for it.  The next reconcile starts another.
func (v *supervisor) halt() {
	if r := v.current; r != nil {
		r.stop()
		<-r.ended
	}
}

// keepRunning starts the engine of a run, and retries with backoff until that succeeds.
func (v *supervisor) keepRunning(r *engineRun) {
	defer close(r.ended)
	for retry := backoff.New(retryDelay, maxRetryDelay); ; {
		err := v.runEngine(r, false)
		if errors.Is(err, errNoCheckpoint) && r.ctx.Err() == nil {
			// Seed the first state in the same attempt.  If seeding fails, the status then shows that
			// error throughout the backoff.
			v.dropEngine(r, nil)
			err = v.runEngine(r, true)
		}
		if r.ctx.Err() != nil {
			return
		}
		v.dropEngine(r, cmp.Or(err, errors.New("its engine has stopped")))
		wait := retry.Next()
		var again <-chan time.Time
		if _, final := errors.AsType[permanentError](err); !final {
			again = time.After(wait)
		}
		select {
		case <-again:
		case <-r.retry:
		case <-r.ctx.Done():
			return
		}
	}
}

// dropEngine records that the engine of a run has stopped, and the cause if it is a failure.
func (v *supervisor) dropEngine(r *engineRun, cause error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	r.engine, r.lastErr = nil, cause
}

func (v *supervisor) runEngine(r *engineRun, unsaved bool) error {
	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()
	term, err := v.newTerm(ctx)
	if err != nil {
		return err
	}
	t, _ := v.cluster.LocalView().Topic(topicOf(v.object))
	latest, err := settingsIn(&t)
	if err != nil {
		return err
	}
	v.mu.Lock()
	s, members := v.settings, v.endpoints
	v.mu.Unlock()
	if !latest.sameEngine(&s) { // the view was behind
		signal(v.changed)
		<-ctx.Done()
		return context.Cause(ctx)
	}
	if latest.NextMode != "" {
		if done, err := v.recoverSwitch(ctx, latest); err != nil {
			return err
		} else if done { // the new settings end this run
			<-ctx.Done()
			return context.Cause(ctx)
		}
	}
	if unsaved || t.First > t.Last {
		if err := v.seed(ctx, &s, members, term); err != nil {
			return err
		}
	}
	v.mu.Lock()
	a := &assignment{
		Service: v.Service, ctx: ctx, object: v.object, created: v.created, definition: s.Definition,
		endpoints: v.endpoints, term: term, until: v.fence.until, logChanged: v.logChanged, pinned: &v.pinned,
	}
	var e engine
	if s.mode() == ModePrimary {
		e = newPrimary(a)
	} else {
		e = newActive(a)
	}
	r.engine, r.lastErr = e, nil
	v.mu.Unlock()
	select {
	case <-r.ready:
	default:
		close(r.ready)
	}
	return e.run()
}

// newTerm returns a fencing token above those of all earlier engines: the revision of a no-op
// command.  A deposed leader could get one through its successor, so the lease is checked
// afterwards.
func (v *supervisor) newTerm(ctx context.Context) (uint64, error) {
	r, err := v.cluster.Apply(ctx, fsm.Command{Kind: fsm.KindNoop})
	if err != nil {
		return 0, err
	}
	return r.Revision, v.fence.pass(ctx)
}

// withEngine calls use with the engine, for which it waits up to startTimeout.  The error is
// errNotLeading if the engine has stopped meanwhile.
func (v *supervisor) withEngine(ctx context.Context, use func(engine) error) error {
	v.mu.Lock()
	r := v.current
	e := r.engine
	v.mu.Unlock()
	if e == nil {
		select {
		case <-r.ready:
		case <-time.After(startTimeout):
		case <-r.ctx.Done():
			return errNotLeading
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		v.mu.Lock()
		e = r.engine
		why := cmp.Or(textOf(r.lastErr), "it is starting")
		v.mu.Unlock()
		if e == nil {
			return python.ConnectionClosedError.New("%s has not started: %s", v.object, why)
		}
	}
	err := use(e)
	if err != nil && r.ctx.Err() != nil {
		return errNotLeading
	}
	return err
}

// withSuccessiveEngines is withEngine for work that is safe to repeat.  If another operation stops
// the engine, the next engine does the work.  A queued operation must not call it, since no engine
// starts while a queued operation runs.
func (v *supervisor) withSuccessiveEngines(ctx context.Context, use func(engine) error) error {
	for {
		err := v.withEngine(ctx, use)
		if !errors.Is(err, errNotLeading) {
			return err
		}
		if !deadline.Sleep(ctx, pollInterval) {
			return fmt.Errorf("%s is busy with another operation", v.object)
		}
	}
}

func (v *supervisor) answer(ctx context.Context, q *leaderRequest) (answer []byte, err error) {
	switch {
	case q.kind == requestStatus && v.isOutdated():
		return nil, errNotLeading
	case q.kind == requestStatus:
		return json.Marshal(v.status())
	case q.kind >= requestDefine && q.kind <= requestLoad:
		answer, err = v.operate(ctx, q)
		if e := v.engineNow(); q.kind == requestSettle && err == nil && e != nil {
			err = e.awaitLeavers(ctx)
		}
		return answer, err
	case q.kind == requestUpload:
		return nil, v.upload(q)
	case q.isCall() && !q.oneway:
		v.stall.begin()
		metered := v.beginMetered(q)
		defer func() {
			v.stall.end(err == nil)
			metered.end(ctx, answer, err)
		}()
	}
	v.mu.Lock()
	suspended := v.settings.Suspended
	v.mu.Unlock()
	if suspended {
		return nil, python.ConnectionClosedError.New("%s is %s", v.object, suspendedText(v.object))
	}
	err = v.withEngine(ctx, func(e engine) (err error) {
		answer, err = e.answer(ctx, q)
		return err
	})
	return answer, err
}

// engineNow returns the present engine, or nil while the object starts.
func (v *supervisor) engineNow() engine {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.current.engine
}

// isOutdated reports whether the object has ended.  Another one may have its name already.
func (v *supervisor) isOutdated() bool {
	t, ok := v.cluster.LocalView().Topic(topicOf(v.object))
	return !ok || t.Created != v.created
}

func suspendedText(object string) string {
	return fmt.Sprintf(`suspended, as after a restore: "pyro-cluster replicate resume %s" sets its members to the saved state`, display.ShellWord(object))
}

func suspendedWithoutStateText(object string, d *Definition) string {
	source := "the state that its servers have now, which is their initial one if they were restarted"
	if d.isOfPackage(object) {
		source = "the state of a server that has kept running, and starts it empty only with --allow-empty"
	}
	return fmt.Sprintf(`suspended after a restore from a backup that lacks its state: "pyro-cluster replicate resume %s" takes %s`, display.ShellWord(object), source)
}

func (v *supervisor) status() *Status {
	v.mu.Lock()
	r, d, members := v.current, v.settings, v.endpoints
	e, lastErr := r.engine, r.lastErr
	v.mu.Unlock()
	s := &Status{Object: v.object, Different: []string{}, Starting: true, Trouble: textOf(lastErr)}
	if e != nil {
		s = e.status()
	}
	s.Mode, s.Group, s.SeedSize, s.Suspended = d.mode(), d.Group, d.SeedSize, d.Suspended
	s.OfPackage = d.isOfPackage(v.object)
	s.StalledSince = v.stall.stalledSince()
	outbox := outboxOf(v.object, v.created)
	s.Waiting = v.relays.waitingIn(outbox)
	if t, _ := v.cluster.LocalView().Topic(outbox); hasLostEvents(&t) {
		s.Notes = append(s.Notes, lostEventsNote)
	}
	why := errNotConnected.Error()
	if d.Suspended {
		s.Trouble, why, members = suspendedText(v.object), "suspended", d.endpointsIn(v.cluster.LocalView(), v.object)
	}
	if t, _ := v.cluster.LocalView().Topic(topicOf(v.object)); t.First > t.Last && d.wasRestoredWithoutState(&t) {
		s.StateLost = true
		if d.Suspended {
			s.Trouble = suspendedWithoutStateText(v.object, &d.Definition)
		}
	}
	if d.Group != "" && len(members) == 0 && s.Trouble == "" && !s.Starting {
		s.Trouble = "its group has no members"
	}
	known := s.Members
	s.Members = make([]MemberStatus, len(members))
	for i, m := range members {
		s.Members[i] = MemberStatus{URI: m.uri.String(), Since: r.since, Trouble: why}
		if j := slices.IndexFunc(known, func(k MemberStatus) bool { return k.URI == s.Members[i].URI }); j >= 0 && !d.Suspended {
			s.Members[i] = known[j]
		}
	}
	return s
}
