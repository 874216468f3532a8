package naming

import (
	"context"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// RulesDocument is the name of the [fsm.Document] with the rules of who may do what.
const RulesDocument = "acl"

// Rules are those of the cluster, which say who may do what (package acl).
type Rules struct {
	Text     string    // empty if nobody has set any, and the default holds
	Revision uint64    // of the last change, 0 without a text
	Changed  time.Time // by the clock of the leader
	Actor    string    // who made the last change
}

// Rules returns the rules of the cluster.  Everybody may read them.
func (o *Operator) Rules(ctx context.Context) (Rules, error) {
	var parts []any
	if err := o.client.read(ctx, "rules", &parts); err != nil {
		return Rules{}, oldIfUnknown(err)
	}
	var r Rules
	var seconds float64
	for i, to := range []any{&r.Text, &r.Revision, &seconds, &r.Actor} {
		if i >= len(parts) {
			return r, python.ProtocolError.New("%d parts of rules, want 4", len(parts))
		}
		if err := python.Convert(to, parts[i]); err != nil {
			return r, err
		}
	}
	if seconds > 0 {
		r.Changed = time.UnixMicro(int64(seconds * 1e6))
	}
	return r, nil
}

// SetRules replaces the rules of the cluster.  An empty text brings back the default.  If revision
// is not 0, and not that of the present rules, the error is [ErrConflict].  Rules that would take
// the right to change them from the caller are refused.  The error is [ErrOldNodes] if a node of
// the cluster does not know rules yet.
func (o *Operator) SetRules(ctx context.Context, text string, revision uint64) error {
	return oldIfUnknown(o.client.session.Change(ctx, func(ctx context.Context) error {
		return o.client.read(ctx, "set_rules", nil, text, revision)
	}))
}

// Explain returns what the rules say about an action of this program, and who the cluster takes it
// for. name is that of a name, topic or lock, NAME.METHOD for the action "call", and empty for
// "admin".
func (o *Operator) Explain(ctx context.Context, action, name string) (allowed bool, reason string, err error) {
	var parts []any
	if err := o.client.read(ctx, "explain", &parts, action, name); err != nil {
		return false, "", oldIfUnknown(err)
	}
	if len(parts) != 2 {
		return false, "", python.ProtocolError.New("%d parts of an explanation, want 2", len(parts))
	}
	err = python.Convert(&allowed, parts[0])
	if err == nil {
		err = python.Convert(&reason, parts[1])
	}
	return allowed, reason, err
}

func (s *Server) rulesMethods() []expose.Method {
	return []expose.Method{
		{Name: "rules", Contract: expose.ReadOnly, Func: s.rules},
		{Name: "set_rules", Params: []expose.Param{{Name: "text"}, {Name: "revision", Optional: true, Default: 0}}, Func: s.setRules},
		{Name: "explain", Params: []expose.Param{{Name: "action"}, {Name: "name", Optional: true, Default: ""}}, Contract: expose.ReadOnly, Func: s.explain},
	}
}

// rules returns the text, the revision, the time in seconds since 1970 and who made the last
// change.
func (s *Server) rules(ctx context.Context, _ []any) (any, error) {
	v, err := s.read(ctx)
	if err != nil {
		return nil, err
	}
	d, ok := v.Document(RulesDocument)
	if !ok {
		d = &fsm.Document{}
	}
	return []any{d.Text, d.Modified, float64(d.Time) / 1e9, d.Actor}, nil
}

func (s *Server) setRules(ctx context.Context, args []any) (any, error) {
	text, ok := args[0].(string)
	if !ok {
		return nil, typeError("text must be str, not %s", python.ClassName(args[0]))
	}
	var revision uint64
	if err := python.Convert(&revision, args[1]); err != nil {
		return nil, python.ValueError.New("revision: %v", err)
	}
	if err := s.guard.CheckRules(ctx, text); err != nil {
		return nil, python.ValueError.New("%v", err)
	}
	r, err := s.apply(ctx, fsm.Command{Kind: fsm.KindPutDocument, Name: RulesDocument, Settings: text, Expect: revision})
	if err == nil && r.Code == fsm.ConditionFailed {
		err = python.NamingError.New("%sthe rules have changed since revision %d", textConflict, revision)
	}
	return nil, err
}

// explain returns whether the caller may do something, and the reason.
func (s *Server) explain(ctx context.Context, args []any) (any, error) {
	action, err := nameArg("action", args[0])
	if err != nil {
		return nil, err
	}
	name, err := nameArg("name", args[1])
	if err != nil {
		return nil, err
	}
	allowed, reason := s.guard.Explain(ctx, action, name)
	return []any{allowed, reason}, nil
}
