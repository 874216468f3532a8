package nameserver

import (
	"context"
	"fmt"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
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
	// Only a change of readiness is committed, since the text may differ each time.
	if c, isNews := reportCommand(v, group, m, problem); checked && isNews {
		if _, err := s.apply(ctx, c); err != nil {
			return nil, err
		}
		if !m.IsDead() && !m.IsDrained() { // whether a member is dead is for the prober to say
			m.Health, m.Reason = readiness(problem)
		}
	}
	return map[string]any{"alive": m.Health == fsm.Alive, "reason": m.Reason}, nil
}

// reportCommand returns the command that records a member's problem, and whether that changes its readiness.
func reportCommand(v *fsm.View, group string, m fsm.Member, problem string) (c fsm.Command, isNews bool) {
	isInService := !m.IsDead() && !m.IsDrained()
	isNews = isInService && m.IsUnready() != (problem != "")
	if v.KeepsReadiness() {
		return problemReport(group, m.ID, m.Joined, problem), isNews || (m.Problem != "") != (problem != "")
	}
	verdict := fsm.Verdict{Group: group, Member: m.ID, Joined: m.Joined}
	verdict.Health, verdict.Reason = readiness(problem)
	return fsm.Command{Kind: fsm.KindHealth, Verdicts: []fsm.Verdict{verdict}}, isNews
}

func problemReport(group, member string, joined uint64, problem string) fsm.Command {
	return fsm.Command{Kind: fsm.KindReport, Name: group, Member: fsm.Member{ID: member, Joined: joined, Problem: shortProblem(problem)}}
}

// readiness returns the health of a member in service that has reported a problem, or none.
func readiness(problem string) (health fsm.Health, reason string) {
	if problem == "" {
		return fsm.Alive, ""
	}
	return fsm.Suspect, fsm.UnreadyPrefix + shortProblem(problem)
}

func shortProblem(problem string) string {
	return fmt.Sprintf("%.*s", maxReason-len(fsm.UnreadyPrefix), strings.ToValidUTF8(problem, "?"))
}

// withProblem makes a join also record the problem that its request names, so that the member is never
// listed as ready.  Before the log format allows that, the member's first report has to follow.
func (s *Server) withProblem(ctx context.Context, join fsm.Command, group, member string) (fsm.Command, error) {
	problem, _ := core.RequestAnnotation(ctx, protocol.UnreadyAnnotation)
	if problem == "" {
		return join, nil
	}
	v, err := s.view(ctx)
	if err != nil || !v.KeepsReadiness() {
		return join, err
	}
	if join.Kind != fsm.KindTransact {
		join = fsm.Command{Kind: fsm.KindTransact, Steps: []fsm.Command{join}}
	}
	join.Steps = append(join.Steps, problemReport(group, member, 0, problem))
	return join, nil
}
