package nameserver

import (
	"context"
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
)

// setDrained takes a member out of service or puts it back, and reports whether the member is known.
func (s *Server) setDrained(ctx context.Context, args []any) (any, error) {
	group, id, err := groupAndMember(args)
	if err != nil {
		return nil, err
	}
	c := fsm.Command{Kind: fsm.KindResumeMember, Name: group, Member: fsm.Member{ID: id}}
	if python.Truth(args[2]) {
		c.Kind = fsm.KindDrainMember
	}
	if err := s.admit(ctx, &c); err != nil {
		return nil, err
	}
	v, err := s.view(ctx)
	if err != nil {
		return nil, err
	}
	if c.Kind == fsm.KindDrainMember && isReplicated(v, group) {
		return nil, errcode.ConditionFailed.New("%s is a replicated Python object: stop the server instead, and another takes over", group)
	}
	g, _ := v.Group(group)
	c.Member.ID = memberID(g, id)
	isNamed := func(m fsm.Member) bool { return m.ID == c.Member.ID }
	there := slices.DeleteFunc(slices.Clone(g.Members), func(m fsm.Member) bool { return !strings.HasSuffix(m.URI, "@"+id) })
	if len(there) == 1 && !slices.ContainsFunc(g.Members, isNamed) {
		c.Member.ID = there[0].ID
	}
	r, err := s.commit(ctx, c)
	if err == nil && r.Code == fsm.ConditionFailed {
		err = errcode.ConditionFailed.New("no other member of %s is ready to take the calls", group)
	}
	return r.Code == fsm.OK, err
}
