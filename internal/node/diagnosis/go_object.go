package diagnosis

import (
	"slices"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// The roles of a [GoReplica].
const (
	RoleServing = "serving" // in active mode
	RolePrimary = "primary"
	RoleStandby = "standby" // waits for the primary to stop, or in active mode for another build
	RoleBlocked = "blocked" // cannot take over
	RoleUnready = "unready"
	RoleDrained = "drained"
	RoleDead    = "dead"
)

// GoObject describes a replicated Go object for the status, the command line and the web UI.
type GoObject struct {
	Object    string      `json:"object"`
	Language  string      `json:"language"` // "go", which tells it from the status of a Python object
	Mode      string      `json:"mode"`     // "active" or "primary"; empty without members
	StateLost bool        `json:"state_lost"`
	Members   []GoReplica `json:"members"`
}

// GoReplica is a member of a [GoObject].
type GoReplica struct {
	URI          string    `json:"uri"`
	Build        string    `json:"build"` // empty until it has reported, and for a release up to 0.10
	Role         string    `json:"role"`
	Since        time.Time `json:"since"`
	Reason       string    `json:"reason"` // why it is blocked, unready, drained or dead
	Disagreement string    `json:"disagreement"`
}

// DescribeGoObject describes an object by its group, and by the statistics of that group's members.
func DescribeGoObject(v *fsm.View, object string, stats []naming.MemberStats) GoObject {
	o := GoObject{Object: object, Language: "go", StateLost: topicsOf(object).HaveLostState(v), Members: []GoReplica{}}
	g, _ := v.Group(object)
	primary, hasPrimary := g.Primary()
	for _, m := range g.Members {
		r := describeReplica(m)
		o.Mode = "active"
		if hasPrimary {
			o.Mode = "primary"
		}
		if hasPrimary && r.Role == RoleServing {
			r.Role = RoleStandby
			if m.ID == primary.ID {
				r.Role = RolePrimary
			}
		}
		if i := slices.IndexFunc(stats, func(s naming.MemberStats) bool { return s.URI == m.URI }); i >= 0 {
			r.addReport(&stats[i])
		}
		o.Members = append(o.Members, r)
	}
	return o
}

func describeReplica(m fsm.Member) GoReplica {
	standing := builds.ParseStanding(m.Reason)
	r := GoReplica{URI: m.URI, Build: standing.Build, Since: time.Unix(0, m.Since).UTC()}
	switch {
	case m.Health == fsm.Alive:
		r.Role = RoleServing
	case standing.IsStandby():
		r.Role = RoleStandby
	case standing.IsBlocked():
		r.Role, r.Reason = RoleBlocked, standing.Obstacle
	case m.IsUnready():
		r.Role, r.Reason = RoleUnready, strings.TrimPrefix(m.Reason, fsm.UnreadyPrefix)
	case m.IsDrained():
		r.Role, r.Reason = RoleDrained, m.Reason
	default:
		r.Role, r.Reason = RoleDead, m.Reason
	}
	return r
}

func (r *GoReplica) addReport(stats *naming.MemberStats) {
	if r.Build == "" { // A standing is newer than a report, which may be that of a predecessor at this address.
		r.Build = stats.Total.Replica.Build
	}
	if r.Role != RoleDead {
		r.Disagreement = stats.Total.Replica.Disagreement
	}
}

// With returns the members that have one of the roles.
func (o *GoObject) With(roles ...string) []GoReplica {
	return slices.DeleteFunc(slices.Clone(o.Members), func(r GoReplica) bool { return !slices.Contains(roles, r.Role) })
}

// BuildsOf returns the known builds of some replicas, sorted and without duplicates.
func BuildsOf(replicas []GoReplica) (names []string) {
	for _, r := range replicas {
		if r.Build != "" {
			names = append(names, r.Build)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
