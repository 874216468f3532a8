package replica

import (
	"bytes"
	"context"
	"fmt"
	"hash/crc32"
	"log/slog"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/loggedcall"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/memberstats"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/jsonstate"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/paniclog"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/admission"
)

// state is the replicated state: the object and its reply cache.  It is a function of the log.
type state struct {
	object  Object
	methods map[string]*expose.Method // the methods that change the object
	initial []byte                    // the object's snapshot before the first call; nil if it has none
	build   buildID
	logger  *slog.Logger
	panics  paniclog.Log
	running memberstats.Serial
	// intercept is the object's interceptor, or nil.  It runs here only for calls that were logged
	// without it.
	intercept func(ctx context.Context, member string, run func(context.Context) error) error

	caching sync.Mutex // held to change results, and by hasRun
	results *results
	time    int64  // time of the last event, in nanoseconds since 1970
	sum     uint32 // checksum of the results of all calls
	votes   votes

	tracksReplies bool    // the replica is in primary mode
	newReplies    []reply // with tracksReplies, the additions to results since the last save or restore

	policy         lossPolicy
	hasDropped     bool // a restore has dropped values, which the saved state still has
	isUnverifiable bool // Snapshot is not deterministic

	isAtomic bool   // a call that fails is undone
	undo     []byte // with isAtomic, the object's snapshot after the last call; nil after a restore
	spoiled  error  // why a call could not be undone; the object is then unusable, but undo is right
}

func newState(object Object, methods map[string]*expose.Method, logger *slog.Logger) *state {
	s := &state{
		object: object, methods: methods, logger: logger, panics: paniclog.Log{Logger: logger},
		results: newResults(), votes: votes{members: make(map[memberID]uint64)},
	}
	initial, _ := s.snapshotObject()  // an object may become savable only by its first call
	s.initial = slices.Clone(initial) // Snapshot may reuse its buffer
	s.build = identifyBuild(initial)
	return s
}

// tick advances the time to that of an event.  It never goes back, though a new leader's clock may.
func (s *state) tick(now int64) { s.time = max(s.time, now) }

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// hasRun reports whether a call would be a duplicate.  It may be called while a method runs.
func (s *state) hasRun(k callKey) bool {
	s.caching.Lock()
	defer s.caching.Unlock()
	_, known := s.results.lookup(k.session, k.sequence)
	return known
}

// run runs a call, unless it is a duplicate, and returns its outcome and its service time.  It must
// be called within [despiteGoexit].
func (s *state) run(c *call, seed [32]byte) (o outcome, took time.Duration) {
	if o, known := s.results.lookup(c.session, c.sequence); o != nil {
		return *o, admission.NotRun
	} else if known {
		return s.outcome(c, nil, errcode.ErrKeyExpired), admission.NotRun
	}
	ctx := &orderedCall{Context: context.Background(), now: time.Unix(0, s.time).UTC(), key: c.key(), from: c.from, seed: seed}
	defer func() {
		if o.payload == nil {
			o = s.outcome(c, nil, python.RuntimeError.New("the method has called runtime.Goexit"))
		}
		if s.isAtomic {
			o = s.keepOrUndo(c, o)
		}
		s.caching.Lock()
		defer s.caching.Unlock()
		s.results.remember(c, o, s.time)
		if s.tracksReplies {
			s.newReplies = append(s.newReplies, reply{c.session, c.sequence, c.floor, s.time, o})
		}
		s.sum = crc32.Update(s.sum, castagnoli, o.payload)
	}()
	began := time.Now()
	var result any
	var err error
	if s.tracksReplies { // The log of a primary has states, and no calls.
		result, err = s.call(ctx, c)
	} else {
		loggedcall.Run(func() { result, err = s.call(ctx, c) })
	}
	o = s.outcome(c, result, err)
	return o, time.Since(began)
}

// despiteGoexit calls f in a goroutine, and calls it again whenever a method ends that goroutine
// with [runtime.Goexit].  The interrupted call then counts as a duplicate, whose cached outcome is
// an exception.
func despiteGoexit(f func()) {
	for returned := false; !returned; {
		var running sync.WaitGroup
		running.Go(func() {
			f()
			returned = true
		})
		running.Wait()
	}
}

// call runs the method of a call.
func (s *state) call(ctx context.Context, c *call) (result any, err error) {
	defer func() {
		if p := recover(); p != nil {
			s.panics.Record(ctx, c.method, slog.Any("error", p), slog.String("stack", string(debug.Stack())))
			result, err = nil, python.RuntimeError.New("panic: %v", p)
		}
	}()
	s.running.Enter()
	defer s.running.Leave()
	m := s.methods[c.method]
	format := c.format()
	if m.Ordered {
		format = python.InOrder(format)
	}
	list, err := format.ParseValue(c.args)
	if err != nil {
		return nil, err
	}
	args, _ := python.Sequence(list)
	if m.Kwargs && len(args) > 0 {
		args = slices.Clone(args)
		named, _ := python.TextItems(args[len(args)-1])
		args[len(args)-1] = python.Kwargs(named)
	}
	if !c.unintercepted || s.intercept == nil {
		return m.Run(ctx, args)
	}
	// Stored data: the interceptor may have refused this call when it was first applied.
	err = s.intercept(ctx, c.method, func(ctx context.Context) (err error) {
		result, err = m.Run(ctx, args)
		return err
	})
	return result, err
}

func (c *call) format() python.Serializer {
	if s, ok := python.SerializerByID(c.serializer); ok {
		return s
	}
	return python.Msgpack{}
}

// outcome encodes what a method returned, before another call can change it.
func (s *state) outcome(c *call, result any, err error) (o outcome) {
	defer func() {
		if p := recover(); p != nil { // the encoder has called a method of the value, which panicked
			s.panics.Record(context.Background(), c.method, slog.Any("error", p), slog.String("stack", string(debug.Stack())))
			o = s.outcome(c, nil, python.RuntimeError.New("panic: %v", p))
		}
	}()
	if err == nil {
		payload, encodeErr := c.format().AppendValue(nil, result)
		if encodeErr == nil {
			return outcome{payload: payload}
		}
		err = python.SerializeError.New("result of %s() cannot be sent: %v", c.method, encodeErr)
	}
	e := *python.ExceptionOf(errcode.OfMethod(err))
	e.Traceback = nil // file paths may differ between replicas
	payload, err := c.format().AppendValue(nil, &e)
	if err != nil {
		payload, _ = c.format().AppendValue(nil, python.PyroError.New("%s (its arguments cannot be sent: %v)", e.Error(), err))
	}
	return outcome{raised: true, payload: payload}
}

// value returns what a method returned, or its exception.
func (o outcome) value(s python.Serializer) (any, error) {
	v, err := s.ParseValue(o.payload)
	if err != nil || !o.raised {
		return v, err
	}
	if e, ok := v.(*python.Exception); ok {
		if e.Is(python.CommunicationError) && !e.Is(python.ProtocolError) { // clients would retry it in vain
			e = python.PyroError.New("the method has failed with %v", e)
		}
		return nil, e
	}
	return nil, fmt.Errorf("replica: exception is %s", python.TypeName(v))
}

// snapshot returns what replicas compare of the object's snapshot, and the whole state in the form that restore takes.
func (s *state) snapshot() (object, all []byte, err error) {
	m, err := s.image()
	if err != nil {
		return nil, nil, err
	}
	if _, isJSON := s.object.(jsonObject); isJSON {
		// Two fields may point to one global value on this replica, and to a restored copy and that value on another.
		return jsonstate.Values(m.object), m.encode(), nil
	}
	return m.object, m.encode(), nil
}

// image takes the object's snapshot, unless an atomic call has just done so.  The result is valid until the next call.
func (s *state) image() (_ *image, err error) {
	object := s.undo
	if object == nil {
		if object, err = s.snapshotObject(); err != nil {
			return nil, err
		}
	}
	return &image{time: s.time, sum: s.sum, build: s.build, votes: s.votes, results: s.results, object: object}, nil
}

func (s *state) snapshotObject() (object []byte, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("replica: panic in Snapshot: %v", p)
		}
	}()
	if object, err = s.object.Snapshot(); err != nil {
		return nil, fmt.Errorf("replica: snapshot: %w", err)
	}
	return object, nil
}

// isStable reports whether equal states seem to give equal snapshots.  It takes samples for at most
// about the given time.
func (s *state) isStable(limit time.Duration) bool {
	snapshot, err := s.snapshotObject()
	snapshot = bytes.Clone(snapshot) // Snapshot may reuse its buffer
	return err == nil && !s.varies(snapshot, limit)
}
