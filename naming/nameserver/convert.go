package nameserver

import (
	"context"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// convertToGroups prepares for the admitted command c, which joins groups.  If such a name belongs
// to a single object, it becomes a group with that object as its first member, and keeps its tags
// and lease.  Lookups find the name throughout.
func (s *Server) convertToGroups(ctx context.Context, c *fsm.Command, groups []string) error {
	for len(groups) > 0 {
		v, err := s.view(ctx)
		if err != nil {
			return err
		}
		first := slices.IndexFunc(groups, func(name string) bool { _, ok := v.Entry(name); return ok })
		if first < 0 {
			break
		}
		groups = groups[first:]
		e, _ := v.Entry(groups[0])
		// The idempotency key belongs to c.  The condition alone makes the conversion happen once.
		done, err := s.commitIf(ctx, withOrigin(c, fsm.Command{
			Kind: fsm.KindTransact, Lease: fsm.Lease{ID: e.Lease},
			Conditions: []fsm.Condition{unchanged(v, e.Name)},
			Steps: []fsm.Command{
				{Kind: fsm.KindRemove, Names: []string{e.Name}},
				{Kind: fsm.KindRegister, Name: e.Name, URI: e.URI, Tags: conversionTags(v, &e, c)},
			},
		}))
		if err != nil {
			return err
		}
		if done {
			groups = groups[1:]
		}
	}
	return nil
}

// conversionTags returns the tags with which the server of an entry joins the group of that name.
// The server stays in its current groups.  If c sets the entry's tags, those are used instead.
func conversionTags(v *fsm.View, e *fsm.Entry, c *fsm.Command) []string {
	tags := e.Tags
	if c.Kind == fsm.KindSetTags && c.Name == e.Name {
		tags = c.Tags
	}
	// Drop group tags that name another entry or the name server: the state machine would refuse
	// them.
	tags = slices.DeleteFunc(slices.Clone(tags), func(tag string) bool {
		group, ok := fsm.GroupOfTag(tag)
		_, isEntry := v.Entry(group)
		return ok && group != e.Name && (isEntry || group == protocol.ObjectID)
	})
	return append(tags, groupTag(e.Name))
}

// groupTag returns the tag that makes a server a member of a group.
func groupTag(group string) string { return "group:" + group }
