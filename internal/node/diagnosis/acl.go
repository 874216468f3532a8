package diagnosis

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/internal/text/numtext"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Unenforced returns a note for each group whose members may let direct calls bypass the ACL; see
// [naming.Operator.Unenforced].  That is no problem if a firewall admits only the nodes.
func Unenforced(ctx context.Context, c *naming.Client, group string) (notes []string) {
	groups, err := c.Unenforced(ctx, group)
	if err != nil && !errors.Is(err, naming.ErrOldNodes) {
		return []string{fmt.Sprintf("Whether servers enforce the ACL could not be checked: %v", err)}
	}
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		notes = append(notes, fmt.Sprintf("Direct calls of %q may bypass the ACL: %s did not confirm enforcing it, such as %q.  Serve with acl=True, or in Go with both Authenticate and Intercept of an acl.Guard",
			name, numtext.Count(len(groups[name]), "member"), groups[name][0]))
	}
	return notes
}
