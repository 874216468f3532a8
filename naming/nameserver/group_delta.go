package nameserver

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/client/onemember"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// listToken describes the list of members that a client has.  The client treats it as opaque text.
//
// A revision alone proves nothing, since another cluster, or this one on copies of its disks, may
// have had another list at that revision.  So a node sends a delta only if undoing the delta on its
// current list yields the token's digest.
type listToken struct {
	revision uint64 // revision at which the list was read
	digest   uint64
}

func (t listToken) String() string {
	return strconv.FormatUint(t.revision, 36) + "." + strconv.FormatUint(t.digest, 36)
}

func parseListToken(text string) (listToken, bool) {
	first, second, _ := strings.Cut(text, ".")
	revision, revisionErr := strconv.ParseUint(first, 36, 64)
	digest, digestErr := strconv.ParseUint(second, 36, 64)
	return listToken{revision, digest}, revisionErr == nil && digestErr == nil
}

// groupAnswer returns the result of members and members_after, in the form that the request asks for.
func (s *Server) groupAnswer(ctx context.Context, v *fsm.View, g *fsm.Group) map[string]any {
	isStored := g.Created != 0 // Plain names and groups of nodes are short, and not in the history.
	if !isStored {
		return groupDict(v, g, g.Members, standbysOf(g))
	}
	summary := s.summaries.of(g)
	if uri, ok := core.RequestAnnotation(ctx, onemember.Annotation); ok {
		return groupDict(v, g, membersAt(g, uri), summary.standbys)
	}
	known, wantsDelta := core.RequestAnnotation(ctx, protocol.ListAnnotation)
	if !wantsDelta {
		return groupDict(v, g, g.Members, summary.standbys)
	}
	current := listToken{v.Revision(), summary.digest + digestOf(fmt.Append(nil, v.ClusterID(), " ", g.Created))}
	var answer map[string]any
	if ids, ok := changedMembers(v, g, known, current); ok {
		answer = deltaDict(g, ids, summary.standbys)
	} else {
		answer = groupDict(v, g, g.Members, summary.standbys)
	}
	answer["token"] = current.String()
	return answer
}

// membersAt returns the members with that URI.
func membersAt(g *fsm.Group, uri string) (members []fsm.Member) {
	for i := range g.Members {
		if g.Members[i].URI == uri {
			members = append(members, g.Members[i])
		}
	}
	return members
}

// changedMembers returns the ids of the members that have joined, changed or left since a client got
// its token.  It returns false if the client needs the whole list.
func changedMembers(v *fsm.View, g *fsm.Group, token string, current listToken) (ids []string, ok bool) {
	known, ok := parseListToken(token)
	if !ok || known.revision > current.revision {
		return nil, false
	}
	changes, err := v.Since(known.revision)
	if err != nil {
		return nil, false
	}
	if known.digest == current.digest {
		return nil, true
	}
	undone := current.digest
	for i := range changes {
		c := &changes[i]
		if c.Name != g.Name {
			continue
		}
		if c.Member != nil {
			undone -= memberDigest(c.Member)
			ids = append(ids, c.Member.ID)
		}
		if c.OldMember != nil {
			undone += memberDigest(c.OldMember)
			ids = append(ids, c.OldMember.ID)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids), undone == known.digest
}

// deltaDict describes the members with these ids.
func deltaDict(g *fsm.Group, ids []string, standbys standbys) map[string]any {
	var changed, left []any
	for _, id := range ids {
		if m, ok := findMember(g, id); ok {
			changed = append(changed, withoutDefaults(memberDict(m, standbys)))
		} else {
			left = append(left, id)
		}
	}
	dict := map[string]any{"version": g.Version}
	if changed != nil {
		dict["changed"] = changed
	}
	if left != nil {
		dict["left"] = left
	}
	if standbys.hasPrimary {
		// The primary is always sent, since a handover can promote a member that has not changed
		// itself.
		dict["primary"] = standbys.primary
	}
	return dict
}

// withoutDefaults removes the fields of a member that have default values.
func withoutDefaults(member map[string]any) map[string]any {
	defaults := map[string]any{"id": member["uri"], "zone": "", "weight": 1, "alive": true, "reason": "", "standby": false}
	for key, usual := range defaults {
		if member[key] == usual {
			delete(member, key)
		}
	}
	return member
}
