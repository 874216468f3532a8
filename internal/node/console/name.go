package console

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/outcomes"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const replicasWait = 300 * time.Millisecond // timeout for the leader's reply

// namePage is about one name.
type namePage struct {
	Verdict      naming.Condition // condition of the service as a whole; zero if there is none
	VerdictLevel string

	Name       string
	Path       []link
	Group      bool
	URI        string // set only for a single object
	Lease      *fsm.Lease
	Tags       []string
	Members    []memberRow
	Alive      int
	Standby    bool          // the group is active/standby
	Contract   []contractRow // the methods that have a contract
	Log        *logState     // nil unless the object is replicated
	Replicas   []Replica
	Stats      []naming.MemberStats
	Outcomes   outcomesPart
	ShowErrors bool                // whether to show error texts, which may quote callers' data
	GoObject   *diagnosis.GoObject // nil unless the group's members are the replicas of a Go object
	Unserved   bool                // it is a replicated Go object without replicas
	Expired    bool                // it is a group whose servers have all died
	Offers     *offer
	History    []historyRow
	// Forgot reports that the name is older than the registry's history.
	Forgot bool
	// MayRemove and MayLeave are the user's permissions.
	MayRemove, MayLeave bool
}

// logState is the size of a replicated object's log.
type logState struct{ Calls, Bytes uint64 }

type memberRow struct {
	fsm.Member
	Silent bool
	State  string
	Since  time.Time
	Where  string
	Called string // the member's id, if it differs from its URI
	// Replica is zero unless the member is a replica of a Go object.
	Replica diagnosis.GoReplica
}

// contractRow is the contract of one method of a group.
type contractRow struct{ Method, Text string }

func (p *Page) showName(w http.ResponseWriter, r *http.Request) {
	n, name := p.current(), r.URL.Query().Get("name")
	if n == nil {
		p.refuseAsStarting(w, r)
		return
	}
	if !p.permits(w, r, "lookup", name) {
		return
	}
	v := n.LocalView()
	x := &namePage{Name: name, Path: pathTo(name)}
	var oldest uint64
	e, isEntry := v.Entry(name)
	g, isGroup := v.Group(name)
	t, isReplicated := v.Topic(naming.ReplicatedPrefix + name)
	x.History = history(v, name)
	if now := p.watch.clusterState.Load(); now != nil {
		x.Verdict, x.VerdictLevel = now.verdictOn(name)
	}
	switch {
	case isEntry:
		x.URI, x.Tags, oldest = e.URI, e.Tags, e.Created
		if l, ok := v.Lease(e.Lease); ok {
			x.Lease = &l
		}
		x.Offers = p.objects.offer(p.opts.Describe, e.URI)
	case isGroup:
		x.Group, x.Tags, oldest = true, g.Tags, g.Created
		x.Stats = p.opts.Members(name)
		if diagnosis.IsGoObject(v, name) {
			x.GoObject = new(diagnosis.DescribeGoObject(v, name, x.Stats))
		}
		x.ShowErrors = p.allows(r.Context(), "register", name)
		x.addMembers(&g)
		if i := slices.IndexFunc(x.Members, func(m memberRow) bool { return !m.Silent }); i >= 0 {
			x.Offers = p.objects.offer(p.opts.Describe, x.Members[i].URI)
		}
	case isReplicated:
	case diagnosis.IsGoObject(v, name):
		x.Unserved = true
	case hasExpired(v, name):
		x.Expired = true
	case len(x.History) == 0 && x.Verdict.Kind == "":
		p.refuse(w, r, http.StatusNotFound, "Nothing is registered as %s.", name)
		return
	}
	if isReplicated {
		x.Log = &logState{t.Last, t.Bytes}
		if p.opts.Replicas != nil {
			ctx, cancel := context.WithTimeout(r.Context(), replicasWait)
			defer cancel()
			// On error, as when there is no leader, the page omits the replicas.  Replicated Go
			// objects have no conductor, and their members are those of the group.
			x.Replicas, _ = p.opts.Replicas(ctx, name)
		}
	}
	x.Group = x.Group && len(x.Replicas) == 0 // the replicas already list the group's members
	x.Forgot = (isEntry || isGroup) && oldest <= v.Oldest()
	x.readContract()
	x.Outcomes = p.outcomesOf(outcomes.Subject{Object: name}, "Calls")
	f := p.frame(r, name, "names")
	x.MayRemove = f.Who != "" && (isEntry || isGroup) && p.allows(r.Context(), "remove", name)
	x.MayLeave = f.Who != "" && isGroup && p.allows(r.Context(), "register", name)
	f.Page = x
	p.show(w, http.StatusOK, "name.html", f)
}

func hasExpired(v *fsm.View, group string) bool {
	for g := range v.ExpiredGroups(time.Now().UnixNano()) {
		if g.Name == group {
			return true
		}
	}
	return false
}

// IsCallable reports whether clients may call a method.  Only the nodes transfer a replica's state.
func (x *namePage) IsCallable(method string) bool {
	return x.Log == nil || (method != "pc_get_state" && method != "pc_set_state")
}

func (x *namePage) addMembers(g *fsm.Group) {
	primary, standby := g.Primary()
	x.Standby = standby
	for place, m := range g.Members {
		row := memberRow{Member: m, Silent: !m.IsHealthy(), State: "healthy", Since: time.Unix(0, m.Since), Where: where(m.URI)}
		if m.ID != m.URI {
			row.Called = m.ID
		}
		if x.GoObject != nil {
			row.Replica = x.GoObject.Members[place]
		}
		switch i := troubled(x.Stats, m.URI); {
		case row.Replica.Role == diagnosis.RoleBlocked:
			row.State, row.Reason = row.Replica.Role, row.Replica.Reason
		case m.IsStandby():
			row.State = "healthy, standby"
		case m.IsDrained():
			row.State = "drained"
		case m.IsUnready():
			row.State = "unready"
		case row.Silent:
			row.State = "unreachable"
		case i >= 0:
			row.Silent, row.State, row.Reason = true, x.Stats[i].Problem, x.Stats[i].Evidence
		case x.GoObject != nil:
			row.State = "healthy, " + row.Replica.Role
		case standby && m.ID == primary.ID:
			row.State = "healthy, active"
		case standby:
			row.State = "healthy, standby"
		}
		if !row.Silent {
			x.Alive++
		}
		x.Members = append(x.Members, row)
	}
	slices.SortStableFunc(x.Members, func(a, b memberRow) int { return cmp.Compare(rank(a), rank(b)) })
}

// rank sorts unreachable members first.
func rank(m memberRow) int {
	if m.Silent {
		return 0
	}
	return 1
}

// readContract takes the contract out of the tags.
func (x *namePage) readContract() {
	var tags []string
	for _, tag := range x.Tags {
		if !naming.IsContractTag(tag) {
			tags = append(tags, tag)
			continue
		}
		_, text, _ := strings.Cut(tag, ":")
		for method := range strings.SplitSeq(text, ";") {
			if name, promised, _ := strings.Cut(method, "="); name != "" && promised != "plain" {
				x.Contract = append(x.Contract, contractRow{name, promised})
			}
		}
	}
	x.Tags = tags
}
