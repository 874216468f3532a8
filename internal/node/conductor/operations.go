package conductor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// Requests about an object itself.  Their number is a random id, by which the leader deduplicates
// retries, and their payload is an [operationArgs].
const (
	requestDefine  requestKind = 15 // replace the definition
	requestSettle  requestKind = 16 // reply once the engine has the current members
	requestSuspend requestKind = 17
	requestResume  requestKind = 18
	requestEnd     requestKind = 19
	requestState   requestKind = 20 // the latest checkpoint: through, why it is stale, and its data or its chain
	requestSave    requestKind = 21
	requestSkip    requestKind = 22 // the reply is the method of the skipped call
	requestLoad    requestKind = 23 // replace the state by an uploaded one
)

// operationArgs are the arguments of an operation.
type operationArgs struct {
	Timeout    time.Duration `json:"timeout"`
	Definition *Definition   `json:"definition,omitempty"`
	Upload     uint64        `json:"upload,omitempty"`
	Parts      *upload       `json:"parts,omitempty"`       // replaces Upload for a state with tables
	AllowEmpty bool          `json:"allow_empty,omitempty"` // only requestResume uses it
}

// operation is an administrative operation on an object.  It outlives the request that started it.
type operation struct {
	run    func() ([]byte, error)
	done   chan struct{} // closed when answer and err are set
	answer []byte
	err    error
}

// operationTTL is how long the result of an operation is cached for a retried request.
const operationTTL = 30 * time.Second

// errEnded is the result of [Service.command] for an object that has ended meanwhile.
var errEnded = errors.New("conductor: the object has ended")

// budget returns how long an operation may take so that its result still reaches the caller in
// time.
func budget(ctx context.Context) time.Duration {
	if end, ok := ctx.Deadline(); ok {
		return time.Until(end) * 4 / 5
	}
	return BeginTimeout
}

// command has the leader run an operation on an object that the local view has.
func (s *Service) command(ctx context.Context, kind requestKind, object string, d *Definition) ([]byte, error) {
	return s.commandWith(ctx, kind, object, operationArgs{Definition: d})
}

func (s *Service) commandWith(ctx context.Context, kind requestKind, object string, args operationArgs) ([]byte, error) {
	args.Timeout = budget(ctx)
	request, err := json.Marshal(args)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	watched := make(chan struct{})
	go func() { // nobody answers for an object that has ended
		defer close(watched)
		for view, err := s.cluster.LocalView(), error(nil); err == nil; view, err = s.cluster.Next(ctx, view.Revision()) {
			if _, ok := view.Topic(topicOf(object)); !ok {
				cancel(errEnded)
				return
			}
		}
	}()
	answer, err := s.callLeader(ctx, &leaderRequest{kind: kind, object: object, number: rand.Uint64(), request: request})
	cancel(nil)
	<-watched
	return answer, err
}

// operate runs the operation of a request, unless it has started already, and returns its result.
func (v *supervisor) operate(ctx context.Context, q *leaderRequest) ([]byte, error) {
	var o operationArgs
	if err := json.Unmarshal(q.request, &o); err != nil {
		return nil, fmt.Errorf("conductor: question %d: %w", q.kind, err)
	}
	v.mu.Lock()
	op := v.operations[q.number]
	if op == nil {
		op = &operation{done: make(chan struct{})}
		v.operations[q.number] = op
		v.late.Go(func() { v.perform(op, q.number, q.kind, o) })
	}
	v.mu.Unlock()
	select {
	case <-op.done:
		return op.answer, op.err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

func (v *supervisor) perform(op *operation, id uint64, kind requestKind, o operationArgs) {
	ctx, cancel := context.WithTimeout(v.ctx, o.Timeout)
	defer cancel()
	op.run = func() ([]byte, error) {
		answer, err := v.do(ctx, kind, o)
		if err != nil && v.ctx.Err() == nil { // flatten it: the requesting node would retry some errors
			return nil, python.PyroError.New("%s", plainText(err))
		}
		return answer, err
	}
	if kind >= requestState && kind <= requestSkip { // these change no settings, and must work while another operation waits
		op.answer, op.err = op.run()
		close(op.done)
	} else {
		select {
		case v.queue <- op:
			<-op.done
		case <-ctx.Done():
			op.err = python.PyroError.New("%s is busy with another operation", v.object)
			close(op.done)
		}
	}
	time.AfterFunc(operationTTL, func() {
		v.mu.Lock()
		defer v.mu.Unlock()
		delete(v.operations, id)
	})
}

// plainText returns the message of an error, without the class of an exception.
func plainText(err error) string {
	if e, ok := err.(*python.Exception); ok {
		return e.Text()
	}
	return textOf(err)
}

func (v *supervisor) do(ctx context.Context, kind requestKind, o operationArgs) (answer []byte, err error) {
	switch kind {
	case requestDefine:
		if o.Definition == nil {
			return nil, errors.New("no definition")
		}
		return nil, v.define(ctx, *o.Definition)
	case requestSuspend:
		return nil, v.suspend(ctx)
	case requestResume:
		return nil, v.resume(o.AllowEmpty)
	case requestEnd:
		return nil, v.end(ctx)
	case requestLoad:
		if o.Parts != nil {
			return nil, v.loadParts(ctx, o.Parts)
		}
		return nil, v.load(ctx, o.Upload)
	case requestState:
		return v.latestState(ctx)
	case requestSave:
		err = v.withSuccessiveEngines(ctx, func(e engine) error {
			_, err := e.save(ctx)
			if p, ok := e.(*primary); ok && err == nil {
				return p.compact(ctx)
			}
			return err
		})
	case requestSkip:
		err = v.withEngine(ctx, func(e engine) error {
			method, err := e.skip(ctx)
			answer = []byte(method)
			return err
		})
	}
	return answer, err
}

// latestState serves requestState.  The reply is empty if the object has never had a state.
func (v *supervisor) latestState(ctx context.Context) (answer []byte, err error) {
	if t, _ := v.cluster.LocalView().Topic(topicOf(v.object)); t.First > t.Last {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, budget(ctx)/2) // the transfer takes time, too
	defer cancel()
	err = v.withSuccessiveEngines(ctx, func(e engine) error {
		last, err := e.save(ctx)
		if last == nil {
			return err
		}
		answer = varint.AppendBytes(varint.AppendUint(nil, last.through), textOf(err))
		if last.state.hasTables() {
			answer = append(answer, byte(recordChainState))
		}
		answer = append(answer, last.state.encode()...)
		return nil
	})
	return answer, err
}

// store replaces the object's settings.  It ignores the timeout of the operation, which must not be
// left half done.
func (v *supervisor) store(s settings) error {
	if err := v.fence.pass(v.ctx); err != nil {
		return err
	}
	if v.isOutdated() {
		return errEnded
	}
	return v.putSettings(v.ctx, v.object, s)
}

func (s *Service) putSettings(ctx context.Context, object string, next settings) error {
	text, err := json.Marshal(next)
	if err != nil {
		return err
	}
	r, err := s.cluster.Apply(ctx, fsm.Command{Kind: fsm.KindPutTopic, Name: topicOf(object), Settings: string(text)})
	if err == nil && r.Code != fsm.OK {
		err = python.PyroError.New("the cluster refuses the log of %s (code %d): update all nodes", object, r.Code)
	}
	return err
}

// define replaces the definition, which resumes a suspended object, and then switches the mode.
func (v *supervisor) define(ctx context.Context, d Definition) error {
	old, want := v.settings, d.Mode
	t, _ := v.cluster.LocalView().Topic(topicOf(v.object))
	hasState := t.First <= t.Last
	isRepeated := d.Get == old.Get && d.Set == old.Set && d.Group == old.Group && slices.Equal(d.Members, old.Members)
	if isRepeated { // An author with fewer permissions must not stop an object that works.
		d.Callable = slices.Compact(slices.Sorted(slices.Values(slices.Concat(old.Callable, d.Callable))))
	}
	next := settings{Definition: d, StateLost: old.wasRestoredWithoutState(&t)}
	if d.isOnlyMode() {
		next = old
	}
	next.Mode = old.Mode
	if want != "" && !hasState {
		next.Mode = want
	}
	switch {
	case old.NextMode != "":
		return fmt.Errorf("%s is switching to %s mode: try again", v.object, old.NextMode)
	case hasState && d.From != "" && d.From != old.From:
		return fmt.Errorf("%s has a state already, which its members get: to start from that of %s, end the object first", v.object, d.From)
	case want != "" && want != next.mode() && next.Suspended:
		return fmt.Errorf("%s is %s", v.object, suspendedText(v.object))
	case want != "" && want != next.mode():
		next.NextMode, next.Switch = want, rand.Uint64()
	}
	if hasState {
		if err := v.checkChange(ctx, &next.Definition); err != nil {
			return err
		}
	}
	if err := v.store(next); err != nil {
		return err
	}
	if !hasState {
		v.halt() // makes reconcile retry a start that was refused
	}
	v.reconcile()
	if next.NextMode == "" {
		return nil
	}
	return v.switchMode(ctx)
}

// resume undoes a suspension, and an end that has failed halfway.
func (v *supervisor) resume(allowEmpty bool) error {
	view := v.cluster.LocalView()
	if isEnding(view, v.object) {
		if err := v.putTombstone(v.ctx, v.object, ""); err != nil {
			return err
		}
	}
	t, _ := view.Topic(topicOf(v.object))
	next := v.settings
	next.StateLost = next.wasRestoredWithoutState(&t)
	awaitsConsent := allowEmpty && next.StateLost && v.engineNow() == nil
	if !next.Suspended && !awaitsConsent {
		return nil
	}
	// AllowEmpty applies to this restore only.  Overwrite it, because the backup's settings may have
	// the value from an earlier restore.
	next.Suspended, next.AllowEmpty = false, allowEmpty
	return v.store(next)
}

// suspend suspends the object.  The nodes do not use the members of a suspended object.
func (v *supervisor) suspend(ctx context.Context) error {
	next := v.settings
	if next.Suspended {
		return nil
	}
	next.Suspended = true
	sealed := v.engineNow()
	sealing, cancel := context.WithTimeout(ctx, budget(ctx)/2)
	defer cancel()
	if _, err := v.seal(sealing); err != nil { // the log keeps what the checkpoint lacks
		v.log.Warn("conductor: suspended without a fresh checkpoint", "object", v.object, "error", err)
	}
	if err := v.store(next); err != nil {
		return err
	}
	if p, ok := sealed.(*primary); ok {
		v.catchUpStandbys(ctx, p)
	}
	return nil
}

// seal saves the state, and stops the engine even if that fails.
func (v *supervisor) seal(ctx context.Context) (state *savedState, err error) {
	defer v.halt()
	err = v.withEngine(ctx, func(e engine) (err error) {
		state, err = e.seal(ctx)
		return err
	})
	return state, err
}

// retire is like seal, for an operation that then sets the members' state.  A late call would change
// that state again.  So retire first waits until all members are idle, and leaves the engine running
// if the wait fails.
func (v *supervisor) retire(ctx context.Context) (*savedState, error) {
	switch {
	case v.settings.Suspended:
		return nil, errors.New("it is suspended, so its members do not get the state")
	case !v.hasMemberInSync(ctx):
		return nil, errors.New("no member is in sync")
	}
	ctx, resume := context.WithCancel(ctx)
	defer resume()
	for {
		err := v.withEngine(ctx, func(e engine) error { return e.pause(ctx) })
		if err == nil {
			return v.seal(ctx)
		}
		// Retry while members are busy: a member that seems to hang may only be slow.
		if !errors.Is(err, errMembersBusy) || !deadline.Sleep(ctx, retryDelay) {
			return nil, err
		}
	}
}
