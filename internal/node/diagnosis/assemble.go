package diagnosis

import (
	"context"

	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Assemble returns the whole status, as a client sees it.  It asks about groups and servers only if
// the cluster has a quorum.
func Assemble(ctx context.Context, c *naming.Client, rows []Node, hasQuorum bool) *Status {
	s := Judge(rows)
	if hasQuorum {
		groups, err := c.Groups(ctx, "")
		s.AddGroups(groups)
		if err != nil {
			s.AddUnchecked("Object groups", err)
		}
		s.Notes = append(s.Notes, Unenforced(ctx, c, "")...)
	}
	s.NoteUnchecked(rows)
	s.Conclude(rows)
	return s
}
