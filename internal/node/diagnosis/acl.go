package diagnosis

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Unenforced returns a note for each name whose servers may let direct calls bypass the ACL; see
// [naming.Operator.SurveyACL].  That is no problem if a firewall admits only the nodes.
func Unenforced(ctx context.Context, c *naming.Client, group string) []string {
	s, err := c.SurveyACL(ctx, group)
	if err != nil && !errors.Is(err, naming.ErrOldNodes) {
		return []string{fmt.Sprintf("Whether servers enforce the ACL could not be checked: %v", err)}
	}
	return SurveyNotes(s)
}

// SurveyNotes returns the notes for the result of a survey.
func SurveyNotes(s naming.ACLSurvey) []string {
	notes := unconfirmedNotes(s.Unconfirmed)
	if len(s.Unchecked) > 0 {
		names := slices.Sorted(maps.Keys(s.Unchecked))
		notes = append(notes, fmt.Sprintf("Whether all servers of %s enforce the ACL was not checked, since time ran out.  %s", quotedList(names), checkOne))
	}
	return notes
}

const checkOne = `Check one with "pyro-cluster acl explain --do call:NAME.METHOD"`

// maxListed bounds the names that get a note, and the items in one note.
const maxListed = 20

// unconfirmedNotes returns the notes for the unconfirmed servers of each name.
func unconfirmedNotes(servers map[string][]string) (notes []string) {
	const advice = "Serve it with release 0.11 or later, without acl=False, NoACL or PCLUSTER_SERVE_ACL=false.  If you do, check that the nodes can connect.  " +
		"A stock Pyro server cannot enforce it, so let only the nodes reach that server"
	for i, name := range slices.Sorted(maps.Keys(servers)) {
		if i == maxListed {
			return append(notes, fmt.Sprintf("Direct calls of %s may bypass the ACL.  %s", display.Count(len(servers)-i, "more name"), checkOne))
		}
		notes = append(notes, fmt.Sprintf("Direct calls of %q may bypass the ACL: %s did not confirm enforcing it.  %s", name, quotedList(servers[name]), advice))
	}
	return notes
}

func quotedList(items []string) string {
	var quoted []string
	for _, item := range items[:min(len(items), maxListed)] {
		quoted = append(quoted, strconv.Quote(item))
	}
	list := strings.Join(quoted, ", ")
	if more := len(items) - maxListed; more > 0 {
		list += fmt.Sprintf(" and %d more", more)
	}
	return list
}
