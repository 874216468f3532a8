package conductor

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/callmeta"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/admission"
)

// connectTimeout is shorter than a daemon's handshake timeout, so that the client learns why the
// connection failed.
const connectTimeout = 5 * time.Second

// annotationCaller names the client of a request.  It is appended, and so overrides a forged one.
const annotationCaller = "PCWH"

// annotationIsLeader says in a reply that this node leads.  Further calls save a hop if they come here.
const annotationIsLeader = "PCIL"

// maxMarkedBytes bounds the replies that get annotationIsLeader, since adding it copies them.
const maxMarkedBytes = 1 << 20

// annotationPacked marks the handshake of the Python package.  Other clients would show annotationIsLeader to their callers.
const annotationPacked = "PCPK"

// forwardFunc is [core.DaemonOptions].Forward.
type forwardFunc = func(ctx context.Context, v *core.Visitor) (core.Forwarder, error)

// Forward returns a function for [core.DaemonOptions].Forward that handles connections to
// replicated objects.  Connections to other objects go to others, which may be nil.
func (s *Service) Forward(others forwardFunc) forwardFunc {
	keys := new(keyPool)
	return func(ctx context.Context, v *core.Visitor) (core.Forwarder, error) {
		if s.isRunning() {
			if t, ok := s.cluster.LocalView().Topic(topicOf(v.Object)); ok {
				return s.forward(ctx, v, &t, keys)
			}
		}
		if others == nil {
			return nil, errors.New("unknown object")
		}
		return others(ctx, v)
	}
}

func (s *Service) forward(ctx context.Context, v *core.Visitor, t *fsm.Topic, keys *keyPool) (core.Forwarder, error) {
	c := &client{service: s, visitor: v, keys: keys, object: v.Object}
	_, isPackage := core.RequestAnnotation(ctx, annotationPacked)
	c.seeksLeader = isPackage && !s.opts.SpreadClients
	if s.opts.Caller != nil {
		c.caller = []byte(s.opts.Caller(ctx))
	}
	if err := c.follow(t); err != nil {
		return nil, err
	}
	if err := s.refusal(ctx); err != nil {
		return nil, err
	}
	withoutMember := uint64(alwaysWait) // a stock client does not retry
	if v.IsNative() {
		withoutMember = refuseInOutage
	}
	var err error
	if c.offered, err = s.interfaceOf(ctx, v.Object, withoutMember); err != nil {
		return nil, err
	}
	if v.IsNative() {
		s.watchInterface(c)
	}
	core.AnnotateReply(ctx, "PCNS", nil) // all clients share the object, so they may share connections
	v.Describe(c.definition.announce(c.offered))
	s.clients.Add(1)
	return c, nil
}

// HasClients reports whether any client of a replicated object is connected to this node.
func (s *Service) HasClients() bool { return s.clients.Load() > 0 }

// client is a client's connection to a replicated object through this node.  Its calls are
// sequential.
type client struct {
	service    *Service
	visitor    *core.Visitor
	keys       *keyPool
	object     string
	caller     []byte // data of annotationCaller
	created    uint64 // [fsm.Topic].Created
	settings   string // the topic's settings, parsed into the next two fields
	definition Definition
	suspended  bool
	offered    core.Metadata

	seeksLeader bool // the client gets annotationIsLeader

	mu          sync.Mutex // guards what follows; see [client.retire]
	outdated    bool
	busy, used  bool
	sendsOneway bool
}

// Close implements core.Forwarder.
func (c *client) Close() error {
	c.service.unwatchInterface(c)
	c.service.clients.Add(-1)
	return nil
}

// Forward implements core.Forwarder.
func (c *client) Forward(ctx context.Context, r *core.Forwarded) error {
	outdated := c.beginCall(r.IsOneway())
	defer c.endCall()
	if r.IsBound() {
		return python.TypeError.New("%s is replicated, and has no item streams", c.object)
	}
	if err := c.refresh(c.service.cluster.LocalView()); err != nil {
		return notRun(python.ExceptionOf(err))
	}
	if c.suspended { // in active mode the call would wait in the log, and run after a resume
		return notRun(python.ConnectionClosedError.New("%s is %s", c.object, suspendedText(c.object)))
	}
	if err := c.service.refusal(ctx); err != nil && !r.IsOneway() { // a refused one-way call would be lost
		return err
	}
	if err := r.Rewrite(); err != nil {
		return err
	}
	methods := r.Methods()
	if i := slices.IndexFunc(methods, c.isReserved); i >= 0 {
		return notRun(python.PermissionError.New("%s is a state method of the replicated object %s: only the nodes may call it", methods[i], c.object))
	}
	if c.definition.reads(methods, c.offered.Contracts) { // a change gets its id from its idempotency key
		id := callmeta.IDFrom(ctx)
		if err := r.Annotate(callmeta.IDAnnotation, id[:]); err != nil {
			return err
		}
	}
	message, err := r.Message()
	if err == nil && c.definition.hasPackageMethods() {
		message, err = pipeline.Annotate(message, annotationCaller, c.caller)
	}
	if err != nil {
		return err
	}
	if outdated && !r.IsOneway() && isKeyed(message) { // only a client that retries sends keys
		return c.errReconnect()
	}
	answer, err := c.run(ctx, methods, message, r.IsOneway())
	if err == admission.ErrOverloaded {
		return &servedcall.NotRunError{Err: errcode.ErrOverloaded}
	}
	if err != nil || r.IsOneway() {
		return asException(err)
	}
	if err := c.checkReturned(ctx, r.Method(), answer); err != nil {
		return err
	}
	wantsMark := c.seeksLeader && len(answer) <= maxMarkedBytes
	if wantsMark && c.service.supervisorOf(c.object) != nil {
		if answer, err = pipeline.Annotate(answer, annotationIsLeader, nil); err != nil {
			return err
		}
	}
	return r.Answer(answer)
}

// run executes a call, as a read if its methods are read-only, and otherwise as a write.
func (c *client) run(ctx context.Context, methods []string, message []byte, oneway bool) ([]byte, error) {
	if c.definition.reads(methods, c.offered.Contracts) {
		c.service.counted.reads.Add(1)
		answer, err := c.callLeader(ctx, leaderRequest{kind: requestRead, request: message, oneway: oneway})
		if err != errNotReadOnly {
			return answer, err
		}
		// The client believes that the method is read-only, and would hedge and retry the call without
		// an idempotency key.
		if c.visitor.IsNative() && !oneway {
			return nil, c.errReconnect()
		}
	}
	c.service.counted.changes.Add(1)
	return c.change(ctx, message, oneway)
}

// refresh reloads the object's definition if it has changed, as after a switch of modes.
func (c *client) refresh(view *fsm.View) error {
	t, ok := view.Topic(topicOf(c.object))
	if !ok {
		return unknownObject(c.object)
	}
	return c.follow(&t)
}

func (c *client) follow(t *fsm.Topic) error {
	if t.Created == c.created && t.Settings == c.settings {
		return nil
	}
	s, err := settingsIn(t)
	if err == nil {
		c.created, c.settings, c.definition, c.suspended = t.Created, t.Settings, s.Definition, s.Suspended
	}
	return err
}

// isReserved reports whether only the nodes may call a method: the state setter, and the getter by
// which servers of the Python package return their pickled object.
func (c *client) isReserved(method string) bool {
	returnsPickle := method == c.definition.Get && c.definition.hasPackageMethods()
	return method == c.definition.Set || returnsPickle
}

// change has the leader run a call that may change the object, at most once.  It also waits for one-way
// calls, which keeps the client's calls in order and slows down a flood.
func (c *client) change(ctx context.Context, message []byte, oneway bool) ([]byte, error) {
	if limit := callLimit(c.definition.mode()); len(message) > limit {
		return nil, errTooLarge(len(message), limit)
	}
	request, err := pipeline.ParseRequest(message)
	if err != nil {
		return nil, notRun(python.ProtocolError.New("%v", err))
	}
	_, keyed, err := keyOf(request)
	if err != nil {
		return nil, notRun(python.ExceptionOf(err))
	}
	if !keyed {
		key := c.keys.take()
		defer c.keys.giveBack(key)
		if message, err = withKey(message, key); err != nil {
			return nil, err
		}
	}
	return c.callLeader(ctx, leaderRequest{kind: requestCall, request: message, oneway: oneway})
}

// callLeader sends the leader a request about the object.  It fails if the object has ended.
func (c *client) callLeader(ctx context.Context, q leaderRequest) ([]byte, error) {
	q.object, q.created = c.object, c.created
	if !q.oneway {
		q.deadline, _ = ctx.Deadline()
	}
	return c.service.callLeader(ctx, &q)
}

// refusingCluster is a [Cluster] that knows when its clients are better off at another node.
type refusingCluster interface {
	Refusal(ctx context.Context) error
}

// refusal returns the exception for a client that would wait in vain at this node, or nil.
func (s *Service) refusal(ctx context.Context) error {
	node, ok := s.cluster.(refusingCluster)
	if !ok {
		return nil
	}
	if err := node.Refusal(ctx); err != nil {
		return notRun(python.ConnectionClosedError.New("%v", err))
	}
	return nil
}

func notRun(e *python.Exception) error {
	e.NotExecuted = true
	return e
}

// asException turns err into a ConnectionClosedError, which is what a client sees when a server
// dies.  Exceptions and nil are returned unchanged.
func asException(err error) error {
	if err == nil {
		return nil
	}
	if _, ok := err.(*python.Exception); ok {
		return err
	}
	return python.ConnectionClosedError.New("%v", err)
}
