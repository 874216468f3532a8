package conductor

import (
	"context"
	"errors"
	"strings"
	"time"
	"unicode"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// ObjectID is the id of the Pyro object, on every node, that administers replicated objects.
const ObjectID = "Pyro.Replicator"

// BeginTimeout is how long the members of a new object may take to get in sync, unless the caller
// has a deadline.
const BeginTimeout = 8 * time.Second

// Servant returns the object to register under [ObjectID].  A definition and a status are JSON texts.
//
//   - replicate(name, definition) makes an object or changes it, and returns its status when the
//     members are in sync.  define is the same, but unknown to nodes that would ignore a mode or a group.
//   - status(name) returns the status, and list() the names.
//   - end(name, force=False) returns whether there was such an object.  Without force it refuses to
//     lose the state, which servers of pc.serve never keep.
//   - suspend(name) takes the members from an object, and resume(name) gives them its state again.
//     resume(name, allow_empty=True) lets an object whose state a backup lacked start with an initial one.
//   - save(name) writes a checkpoint, and skip(name) drops the call that blocks and returns its method.
//   - state(name) returns None or a dict: "state" in Python's marshal format and, if that is not up
//     to date, why ("trouble") and the later "calls" as Pyro messages.
//   - load(name, file, discard_calls=False) replaces the state by that in a file of "replicate state".
//   - A state with tables travels in parts.  state(name, in_parts=True) has a "cursor" in place of "state".
//     read_part(name, cursor) returns a "part" and the next "cursor", which is empty at the end, or raises
//     KeyError if the reader must start again.  write_part(name, part, upload) returns the upload for the next
//     part, which is None at first, and load_parts(name, upload) is load.
//   - rewrite(name) stores some more entries of the object's tables in the primary's form, and returns a
//     [RewriteProgress].  The caller repeats it until none are left.
//   - join(name, uri, lease, token), member(name, uri) and leave(name, uri) are for servers that join
//     by themselves.  may_publish(name, token, topic) lets their calls publish to a topic.
func (s *Service) Servant() *expose.Servant {
	name, uri := expose.Param{Name: "name"}, expose.Param{Name: "uri"}
	return &expose.Servant{Class: "Replicator", Methods: []expose.Method{
		{Name: "replicate", Params: []expose.Param{name, {Name: "definition"}}, Contract: expose.Idempotent, Func: s.callReplicate},
		{Name: "define", Params: []expose.Param{name, {Name: "definition"}}, Contract: expose.Idempotent, Func: s.callReplicate},
		{Name: "status", Params: []expose.Param{name}, Contract: expose.ReadOnly, Func: s.callStatus},
		{Name: "list", Contract: expose.ReadOnly, Func: s.callList},
		{Name: "end", Params: []expose.Param{name, {Name: "force", Optional: true, Default: false}}, Contract: expose.Idempotent, Func: s.callEnd},
		{Name: "suspend", Params: []expose.Param{name}, Contract: expose.Idempotent, Func: s.callSuspend},
		{Name: "resume", Params: []expose.Param{name, {Name: "allow_empty", Optional: true, Default: false}}, Contract: expose.Idempotent, Func: s.callResume},
		{Name: "state", Params: []expose.Param{name, {Name: "in_parts", Optional: true, Default: false}}, Contract: expose.Idempotent, Func: s.callState},
		{Name: "save", Params: []expose.Param{name}, Contract: expose.Idempotent, Func: s.callSave},
		{Name: "skip", Params: []expose.Param{name}, Func: s.callSkip},
		{Name: "load", Params: []expose.Param{name, {Name: "file"}, {Name: "discard_calls", Optional: true, Default: false}}, Func: s.callLoad},
		{Name: "read_part", Params: []expose.Param{name, {Name: "cursor"}}, Contract: expose.ReadOnly, Func: s.callReadPart},
		{Name: "write_part", Params: []expose.Param{name, {Name: "part"}, {Name: "upload"}}, Func: s.callWritePart},
		{Name: "load_parts", Params: []expose.Param{name, {Name: "upload"}}, Func: s.callLoadParts},
		{Name: "rewrite", Params: []expose.Param{name}, Contract: expose.Idempotent, Func: s.callRewrite},
		{Name: "join", Params: []expose.Param{name, uri, {Name: "lease"}, {Name: "token"}}, Contract: expose.Idempotent, Func: s.callJoin},
		{Name: "member", Params: []expose.Param{name, uri}, Contract: expose.ReadOnly, Func: s.callMember},
		{Name: "may_publish", Params: []expose.Param{name, {Name: "token"}, {Name: "topic"}, {Name: "delay", Optional: true, Default: 0.0}},
			Contract: expose.Idempotent, Func: s.callMayPublish},
		{Name: "leave", Params: []expose.Param{name, uri}, Contract: expose.Idempotent, Func: s.callLeave},
	}}
}

// The ACL actions that a [Guard] checks.
const (
	lookupAction   = "lookup"
	registerAction = "register"
	removeAction   = "remove"
	publishAction  = "publish"
	callAction     = "call"
)

// checkRunning returns an error that sends the client to another node, while this one starts.
func (s *Service) checkRunning() error {
	if !s.isRunning() {
		return notRun(python.ConnectionClosedError.New("this node is starting"))
	}
	return nil
}

// nameFor validates the name of an object, and checks the caller's permission for the action.
func (s *Service) nameFor(ctx context.Context, action string, arg any) (string, error) {
	if err := s.checkRunning(); err != nil {
		return "", err
	}
	name, ok := arg.(string)
	if !ok || name == "" {
		return "", python.ValueError.New("name is %v, want a text", arg)
	}
	return name, s.opts.Guard.Check(ctx, action, name)
}

// newName returns the name for an object that the caller may create.
func (s *Service) newName(ctx context.Context, arg any) (string, error) {
	name, err := s.nameFor(ctx, registerAction, arg)
	if err == nil && (strings.HasPrefix(name, "Pyro.") || strings.ContainsFunc(name, func(r rune) bool { return r == '@' || unicode.IsSpace(r) })) {
		err = python.ValueError.New("name is %q, want one without @ and spaces that does not begin with Pyro.", name)
	}
	return name, err
}

// objectFor checks the caller's permission, and does a linearizable read of an object.  The error
// is a NamingError if there is none.  The definition is empty if this version cannot parse it.
func (s *Service) objectFor(ctx context.Context, action string, arg any) (name string, view *fsm.View, d Definition, err error) {
	if name, err = s.nameFor(ctx, action, arg); err != nil {
		return "", nil, d, err
	}
	if view, err = s.cluster.View(ctx); err != nil {
		return "", nil, d, asException(err)
	}
	t, ok := view.Topic(topicOf(name))
	if !ok {
		return "", nil, d, unknownObject(name)
	}
	d, _ = definitionIn(&t) // the status has the error
	return name, view, d, nil
}

func (s *Service) callStatus(ctx context.Context, args []any) (any, error) {
	name, _, _, err := s.objectFor(ctx, lookupAction, args[0])
	if err != nil {
		return nil, err
	}
	answer, err := s.callLeader(ctx, &leaderRequest{kind: requestStatus, object: name})
	return string(answer), asException(err)
}

func (s *Service) callList(ctx context.Context, _ []any) (any, error) {
	if err := s.checkRunning(); err != nil {
		return nil, err
	}
	view, err := s.cluster.View(ctx)
	if err != nil {
		return nil, asException(err)
	}
	allowed, err := s.opts.Guard.Allowed(ctx, lookupAction)
	if err != nil {
		return nil, err
	}
	names := []string{}
	for t := range view.Topics(topicOf("")) {
		if name := objectOf(&t); allowed(name) {
			names = append(names, name)
		}
	}
	return names, nil
}

func (s *Service) callEnd(ctx context.Context, args []any) (any, error) {
	name, _, d, err := s.objectFor(ctx, removeAction, args[0])
	switch {
	case errors.Is(err, python.NamingError):
		return false, nil
	case err != nil:
		return nil, err
	case python.Truth(args[1]):
		if d.mode() == ModePrimary {
			s.suspendBeforeEnd(ctx, name)
		}
	default:
		if _, err = s.command(ctx, requestEnd, name, nil); errors.Is(err, errEnded) {
			err = nil
		}
		return true, asException(err)
	}
	ended, err := s.remove(ctx, name)
	return ended, asException(err)
}
