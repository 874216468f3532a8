package diagnosis

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/text/numtext"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Unenforced returns a note for each name whose servers may let direct calls bypass the ACL; see
// [naming.Operator.Unenforced].  That is no problem if a firewall admits only the nodes.
func Unenforced(ctx context.Context, c *naming.Client, group string) []string {
	groups, err := c.Unenforced(ctx, group)
	if err != nil && !errors.Is(err, naming.ErrOldNodes) {
		return []string{fmt.Sprintf("Whether servers enforce the ACL could not be checked: %v", err)}
	}
	return UnenforcedNotes(groups)
}

// maxListed bounds the names that get a note, and the servers in one note.
const maxListed = 20

// UnenforcedNotes returns the notes for the unconfirmed servers of each name.
func UnenforcedNotes(servers map[string][]string) (notes []string) {
	const advice = "Serve with acl=True, or in Go with both Authenticate and Intercept of an acl.Guard.  If you do, check that the nodes can connect"
	for i, name := range slices.Sorted(maps.Keys(servers)) {
		if i == maxListed {
			return append(notes, fmt.Sprintf(`Direct calls of %s may bypass the ACL.  Check one with "pyro-cluster acl explain --do call:NAME.METHOD"`,
				numtext.Count(len(servers)-i, "more name")))
		}
		notes = append(notes, fmt.Sprintf("Direct calls of %q may bypass the ACL: %s did not confirm enforcing it.  %s", name, listServers(servers[name]), advice))
	}
	return notes
}

func listServers(uris []string) string {
	var quoted []string
	for _, uri := range uris[:min(len(uris), maxListed)] {
		quoted = append(quoted, strconv.Quote(uri))
	}
	list := strings.Join(quoted, ", ")
	if more := len(uris) - maxListed; more > 0 {
		list += fmt.Sprintf(" and %d more", more)
	}
	return list
}
