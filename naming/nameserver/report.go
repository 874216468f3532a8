package nameserver

import (
	"context"
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// report records a member's own readiness status, and returns its resulting health, or None if it is
// no member.  Keys of the status that this release does not know are ignored.
func (s *Server) report(ctx context.Context, args []any) (any, error) {
	group, id, err := groupAndMember(args)
	if err != nil {
		return nil, err
	}
	status, ok := python.TextItems(args[2])
	if !ok {
		return nil, python.TypeError.New("status is %s, want a dict", python.TypeName(args[2]))
	}
	value, checked := status["unready"]
	problem, err := optionalText("unready", value)
	if err != nil {
		return nil, err
	}
	if err := s.guard.Check(ctx, registerAction, group); err != nil {
		return nil, err
	}
	v, err := s.view(ctx)
	if err != nil {
		return nil, err
	}
	g, _ := v.Group(group)
	id = memberID(g, id)
	m, found := findMember(&g, id)
	if !found {
		return nil, nil
	}
	// Only a change of readiness is committed, since the text may differ each time.  Whether a member
	// is dead is for the prober to say.
	if checked && !m.IsDead() && !m.IsDrained() && m.IsUnready() != (problem != "") {
		m.Health, m.Reason = fsm.Alive, ""
		if problem != "" {
			m.Health, m.Reason = fsm.Suspect, fmt.Sprintf("%.*s", maxReason, fsm.UnreadyPrefix+problem)
		}
		verdict := fsm.Verdict{Group: group, Member: id, Joined: m.Joined, Health: m.Health, Reason: m.Reason}
		if _, err := s.apply(ctx, fsm.Command{Kind: fsm.KindHealth, Verdicts: []fsm.Verdict{verdict}}); err != nil {
			return nil, err
		}
	}
	return map[string]any{"alive": m.Health == fsm.Alive, "reason": m.Reason}, nil
}
