package nameserver

import (
	"context"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
)

// RulesDocument is the name of the [fsm.Document] that holds the ACL.
const RulesDocument = "acl"

func (s *Server) rulesMethods() []expose.Method {
	return []expose.Method{
		{Name: "rules", Contract: expose.ReadOnly, Func: s.rules},
		{Name: "set_rules", Params: []expose.Param{{Name: "text"}, {Name: "revision", Optional: true, Default: 0}}, Func: s.setRules},
		{Name: "explain", Params: []expose.Param{{Name: "action"}, {Name: "name", Optional: true, Default: ""}}, Contract: expose.ReadOnly, Func: s.explain},
	}
}

// rules returns the ACL's text and revision, and the Unix time and author of its last change.
func (s *Server) rules(ctx context.Context, _ []any) (any, error) {
	// Allowed fails until a starting node has the ACL.  Before that the store may have none, and a
	// server that follows this answer would allow every call.
	if _, err := s.guard.Allowed(ctx, lookupAction); err != nil {
		return nil, err
	}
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
		err = errcode.ConditionFailed.New("the rules have changed since revision %d", revision)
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
