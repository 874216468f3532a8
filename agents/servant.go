package agents

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Object returns the Pyro object through which programs send agents to the host and call them.
// examples/agents/README.md shows how to use it.
func (h *Host) Object() *expose.Servant {
	id := expose.Param{Name: "agent"}
	method := func(name, doc string, f func(context.Context, []any) (any, error), params ...expose.Param) expose.Method {
		return expose.Method{Name: name, Doc: doc, Func: relayingNamingErrors(f), Params: params}
	}
	optional := func(name string, value any) expose.Param {
		return expose.Param{Name: name, Optional: true, Default: value}
	}
	return &expose.Servant{Class: "AgentHost", Doc: "runs mobile agents", Methods: []expose.Method{
		method("send", "starts an agent here: a signed module, with a state as JSON.  Returns its id", h.send,
			expose.Param{Name: "module"}, optional("state", nil), optional("agent", "")),
		method("call", "calls a method of an agent that is here", h.call, id, expose.Param{Name: "method"}, optional("args", []any{})),
		method("recall", "ends an agent that is here after its visit, and returns its state", h.recall, id),
		method("end", "ends an agent that is here at once, forgets it, and returns its last state", h.endNow, id),
		method("list", "returns the ids of the agents that are here", h.list),
	}}
}

// relayingNamingErrors forwards the NamingErrors of the host's own requests to its callers, who then
// look the agent up again.  It unwraps them, because the daemon would replace a wrapped NamingError.
func relayingNamingErrors(f func(context.Context, []any) (any, error)) func(context.Context, []any) (any, error) {
	return func(ctx context.Context, args []any) (any, error) {
		result, err := f(ctx, args)
		if errors.Is(err, python.NamingError) {
			return nil, python.ExceptionOf(err)
		}
		return result, err
	}
}

// currentTerm returns the current lease term.  Without one the host has neither its name nor
// agents, so the error is a NamingError, after which callers look the name up again.
func (h *Host) currentTerm() (*leaseTerm, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.leaseTerm == nil {
		return nil, python.NamingError.New("the host %s has no lease now: try again", h.name)
	}
	return h.leaseTerm, nil
}

// ownerOf returns the name of the caller, if it has one.
func ownerOf(ctx context.Context) string {
	c, _ := acl.CallerFrom(ctx)
	return c.Name
}

// maxModuleBytes bounds what each node has to store for a module.
const maxModuleBytes = 32 << 20

func (h *Host) send(ctx context.Context, args []any) (_ any, err error) {
	var module []byte
	var id string
	if err := errors.Join(python.Convert(&module, args[0]), python.Convert(&id, args[2])); err != nil {
		return nil, python.ValueError.New("send: %v", err)
	}
	state, err := stateOf(args[1])
	if err != nil {
		return nil, err
	}
	if len(state) > h.opts.Message {
		return nil, python.ValueError.New("a state of %d bytes: an agent has at most %d", len(state), h.opts.Message)
	}
	mayBeReused := id != ""
	if id == "" {
		id = strings.ToLower(rand.Text()[:12])
	}
	if len(id) > 100 || strings.ContainsFunc(id, func(r rune) bool { return !unicode.IsPrint(r) || unicode.IsSpace(r) }) {
		return nil, python.ValueError.New("the id of an agent is %q, want up to 100 bytes without spaces", id)
	}
	if len(module) > maxModuleBytes {
		return nil, python.ValueError.New("a module of %d bytes: a host takes at most %d", len(module), maxModuleBytes)
	}
	g, err := h.opts.Signers.open(module)
	if err != nil {
		return nil, python.SecurityError.New("%v", err)
	}
	t, err := h.currentTerm()
	if err != nil {
		return nil, err
	}
	if err := t.reserve(id, g.signer); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			t.mu.Lock()
			defer t.mu.Unlock()
			delete(t.sent, id)
		}
	}()
	r := &record{Module: hashOf(module), Signer: g.signer, Owner: ownerOf(ctx), Status: Running, Saved: time.Now().UnixMilli(), at: h.name}
	h.cacheGrant(r.Module, g)
	if r.Code, err = h.storeCode(ctx, r.Module, module); err != nil {
		return nil, err
	}
	if _, err := h.storeState(ctx, r, state, nil); err != nil {
		return nil, err
	}
	if mayBeReused {
		// The calls of a new agent must not look like retries of a removed one with the same id.  No
		// agent has reached the name server's revision, since every step of every agent raises it.
		if r.FirstStep, err = h.names.Revision(ctx); err != nil {
			return nil, err
		}
		r.Step = r.FirstStep
	}
	var begin naming.Transaction
	begin.If(h.name, t.revision)
	begin.If(prefix+id, 0)
	if err := register(&begin, id, r, t.uri); err != nil {
		return nil, err
	}
	_, err = h.names.Transact(ctx, &begin)
	if errors.Is(err, naming.ErrConflict) {
		return nil, python.ValueError.New("there is an agent %s already, or the host has just lost its lease", id)
	}
	return id, err
}

// stateOf returns a state as JSON.
func stateOf(v any) ([]byte, error) {
	if v == nil {
		return nil, nil
	}
	b, err := toJSON(v)
	if err != nil {
		return nil, python.ValueError.New("the state is no JSON: %v", err)
	}
	return b, nil
}

// reserve counts an agent that is being sent against its signer's limit.  The agent arrives only
// after send has returned, so concurrent sends could otherwise exceed the limit.
func (t *leaseTerm) reserve(id, signer string) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, ok := t.sent[id]; ok {
		return python.ValueError.New("there is an agent %s already", id)
	}
	n := 0
	for _, r := range t.hosted {
		if r.signer == signer {
			n++
		}
	}
	for _, by := range t.sent {
		if by == signer {
			n++
		}
	}
	if n >= t.opts.PerSigner {
		return python.RuntimeError.New("%s has %d agents here, which is the most that this host takes", signer, n)
	}
	t.sent[id] = signer
	return nil
}

func errMoved(id string) error { return python.NamingError.New("the agent %s is not here", id) }

// find checks that the caller owns an agent, and returns it if it is here, or its entry if it has
// ended.
func (h *Host) find(ctx context.Context, arg any) (r *hostedAgent, ended naming.Entry, err error) {
	var id string
	if err := python.Convert(&id, arg); err != nil {
		return nil, ended, python.ValueError.New("the id of an agent: %v", err)
	}
	t, err := h.currentTerm()
	if err != nil {
		return nil, ended, err
	}
	e, err := h.names.Lookup(ctx, prefix+id)
	if errors.Is(err, naming.ErrUnknownName) {
		return nil, ended, python.NamingError.New("there is no agent %s", id)
	}
	if err != nil {
		return nil, ended, err
	}
	known, err := parseRecord(e.Tags)
	if err != nil {
		return nil, ended, err
	}
	if caller := ownerOf(ctx); known.Owner != "" && known.Owner != caller {
		return nil, ended, python.SecurityError.New("the agent %s belongs to %s, and not to %q", id, known.Owner, caller)
	}
	if known.Status.isFinal() {
		return nil, e, nil
	}
	r = t.hostedAgent(id)
	if r == nil {
		return nil, ended, errMoved(id)
	}
	return r, ended, nil
}

func (h *Host) call(ctx context.Context, args []any) (any, error) {
	r, _, err := h.find(ctx, args[0])
	if err != nil {
		return nil, err
	}
	if r == nil {
		return nil, python.RuntimeError.New("the agent %v has ended", args[0])
	}
	called, err := toJSON(map[string]any{"method": args[1], "args": args[2]})
	if err != nil {
		return nil, python.ValueError.New("the arguments are no JSON: %v", err)
	}
	q := &request{called: called, done: make(chan struct{})}
	select {
	case r.requests <- q:
	case <-r.gone:
		return nil, errMoved(r.id)
	case <-ctx.Done():
		return nil, python.TimeoutError.New("the agent %s does not wait for calls now", r.id)
	}
	select {
	case <-q.done:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	if q.err != nil || q.result == nil {
		return nil, q.err
	}
	return python.JSON{}.ParseValue(q.result)
}

func (h *Host) recall(ctx context.Context, args []any) (any, error) {
	return h.takeBack(ctx, args[0], h.opts.Time, false)
}

func (h *Host) endNow(ctx context.Context, args []any) (any, error) {
	return h.takeBack(ctx, args[0], 0, true)
}

// takeBack ends an agent, whose visit gets a grace period to finish, and returns its state.
func (h *Host) takeBack(ctx context.Context, arg any, grace time.Duration, forget bool) (any, error) {
	r, ended, err := h.find(ctx, arg)
	if err != nil {
		return nil, err
	}
	if r == nil {
		return h.lastState(ctx, ended, forget)
	}
	w := &withdrawal{forget: forget, done: make(chan struct{})}
	select {
	case r.withdrawn <- w:
	default:
		return nil, python.RuntimeError.New("another client is recalling the agent %s", r.id)
	}
	defer time.AfterFunc(grace, func() { r.abort(errWithdrawn) }).Stop()
	select {
	case <-w.done:
	case <-r.gone:
		select {
		case <-w.done:
		default:
			return nil, errMoved(r.id)
		}
	}
	if w.err != nil {
		return nil, w.err
	}
	return parseState(w.state)
}

// lastState returns the state of an agent that has ended.
func (h *Host) lastState(ctx context.Context, e naming.Entry, forget bool) (any, error) {
	r, err := parseRecord(e.Tags)
	if err != nil {
		return nil, err
	}
	state, _, err := h.loadState(ctx, r)
	if err != nil {
		return nil, err
	}
	if forget {
		id := strings.TrimPrefix(e.Name, prefix)
		if _, err := h.forget(ctx, id, e.Revision); errors.Is(err, naming.ErrConflict) {
			return nil, errMoved(id) // a host has just taken it over, or forgotten it
		} else if err != nil {
			return nil, err
		}
	}
	return parseState(state)
}

// forget removes the entry of an agent that has ended.
func (h *Host) forget(ctx context.Context, id string, revision uint64) (uint64, error) {
	var change naming.Transaction
	change.If(prefix+id, revision)
	change.Remove(prefix + id)
	return h.names.Transact(ctx, &change)
}

// parseState returns a state as callers get it: bytes if an agent has saved something else than
// JSON.
func parseState(state []byte) (any, error) {
	if len(state) == 0 {
		return nil, nil
	}
	if v, err := (python.JSON{}).ParseValue(state); err == nil {
		return v, nil
	}
	return state, nil
}

func (h *Host) list(context.Context, []any) (any, error) {
	t, err := h.currentTerm()
	if err != nil {
		return nil, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	ids := []string{}
	for id := range t.hosted {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	return ids, nil
}
