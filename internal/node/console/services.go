package console

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// ReplicatedStatus is the leader's summary of a replicated Python object.  It is sent to other
// nodes as JSON, so fields may be added but must keep their meaning.
type ReplicatedStatus struct {
	Members     int    `json:"members"`
	InSync      int    `json:"in_sync"`
	Error       string `json:"error,omitempty"`        // why the object as a whole does not work properly
	MemberError string `json:"member_error,omitempty"` // why one of the members is out of sync
}

// replicatedRequest is the message that requests the result of [Options].Replicated.  A node passes
// a message to the web UI only if it has this prefix.
const replicatedRequest = reportRequest + " replicated"

// servicesPage lists what has health checks: object groups and replicated objects.
type servicesPage struct {
	list[service]
	OnlyFailing    bool
	Count, Failing int
}

type service struct {
	Name, Kind       string
	Members, Healthy int
	Unknown          bool   // the leader has not reported on it
	Impaired         bool   // it has a problem beyond the health of its members
	Verdict          health // health of the service as a whole; zero if no condition applies
	Reason           string
}

// health is the word and the CSS class for the state of a service.
type health struct{ Text, Level string }

var healthy = health{"healthy", "ok"}

func (s service) Health() health {
	switch {
	case s.Unknown:
		return health{"unknown", "warn"}
	case s.Verdict.Level == "bad":
		return s.Verdict
	case s.Healthy == 0:
		return health{"down", "bad"}
	case s.Healthy < s.Members || s.Impaired:
		return health{"degraded", "warn"}
	}
	return cmp.Or(s.Verdict, healthy)
}

// verdicts maps each condition on a service as a whole to the health that it implies.
var verdicts = map[string]health{
	diagnosis.GroupMissing:      {"down", "bad"},
	diagnosis.ReplicasDown:      {"down", "bad"},
	diagnosis.ReplicasDisagree:  {"inconsistent", "warn"},
	diagnosis.ServiceCrashing:   {"crashing", "bad"},
	diagnosis.ServiceHung:       {"hung", "bad"},
	diagnosis.ReplicatedStalled: {"hung", "bad"},
	diagnosis.ServiceOverloaded: {"overloaded", "bad"},
	diagnosis.ServiceRaising:    {"failing", "warn"},
}

// healthOf returns the health that one of the verdicts gives its service.
func healthOf(verdict naming.Condition) health {
	h := verdicts[verdict.Kind]
	if verdict.Kind == diagnosis.ServiceCrashing && !verdict.Outage { // a member has survived, and answers
		h.Level = "warn"
	}
	return h
}

// verdictsByObject returns each object's condition among the kinds in verdicts.  If there are
// several, the last wins as the most specific, unless it would hide a worse one.
func (p *clusterState) verdictsByObject() map[string]naming.Condition {
	found := map[string]naming.Condition{}
	for _, n := range p.nodes {
		if n.Facts == nil {
			continue
		}
		for _, c := range n.Facts.Conditions {
			_, isVerdict := verdicts[c.Kind]
			hidesWorse := healthOf(found[c.Object]).Level == "bad" && healthOf(c).Level != "bad"
			if isVerdict && c.Object != "" && !hidesWorse {
				found[c.Object] = c
			}
		}
	}
	return found
}

// verdictOn returns the condition that the page of a service leads with, and its level.  Unlike the list
// of services, that page has no column that says "down".
func (p *clusterState) verdictOn(service string) (verdict naming.Condition, level string) {
	verdict = p.verdictsByObject()[service]
	level = healthOf(verdict).Level
	if level == "bad" {
		return verdict, level
	}
	for _, n := range p.nodes {
		if n.Facts == nil {
			continue
		}
		for _, c := range n.Facts.Conditions { // the last is the most specific
			if c.Object == service && diagnosis.IsOutage(c) {
				verdict, level = c, "bad"
			}
		}
	}
	return verdict, level
}

func (p *Page) showServices(w http.ResponseWriter, r *http.Request) {
	n, now := p.current(), p.watch.clusterState.Load()
	allowed, err := p.allowed(r.Context(), "lookup")
	if n == nil || now == nil || err != nil {
		p.refuseAsStarting(w, r)
		return
	}
	filter := r.URL.Query().Get("health")
	if filter != "" && filter != "failing" {
		p.refuse(w, r, http.StatusBadRequest, "There is no filter health=%s, only health=failing.", filter)
		return
	}
	x := &servicesPage{list: newList[service](r), OnlyFailing: filter != ""}
	all := p.services(r.Context(), n, now)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if !x.matches(name) || !allowed(name) {
			continue
		}
		x.Count++
		failing := all[name].Health() != healthy
		if failing {
			x.Failing++
		}
		if failing || !x.OnlyFailing {
			x.add(name, all[name])
		}
	}
	f := p.frame(r, "Services", "services")
	f.Page, f.Refresh = x, namesRefresh
	p.show(w, http.StatusOK, "services.html", f)
}

// services returns all services by name.  A replicated object replaces the group of its name.
func (p *Page) services(ctx context.Context, n Node, now *clusterState) map[string]service {
	v, leader := n.LocalView(), now.leader()
	all := map[string]service{}
	for g := range v.Groups("") {
		all[g.Name] = groupService(&g, p.opts.Members(g.Name))
	}
	for g := range v.ExpiredGroups(time.Now().UnixNano()) {
		all[g.Name] = service{Name: g.Name, Kind: "group", Reason: "all its servers have died"}
	}
	for name := range diagnosis.ReplicatedGoObjects(v) {
		s := cmp.Or(all[name], service{Name: name, Reason: "no replica is running"})
		s.Kind = "replicated (Go)"
		all[name] = s
	}
	reported := p.replicated(ctx, n, leader)
	for t := range v.Topics(naming.ReplicatedPrefix) {
		name := strings.TrimPrefix(t.Name, naming.ReplicatedPrefix)
		s := service{Name: name, Kind: "replicated (Python)"}
		if o, ok := reported[name]; ok {
			s.Members, s.Healthy, s.Impaired, s.Reason = o.Members, o.InSync, o.Error != "", cmp.Or(o.Error, o.MemberError)
		} else {
			s.Unknown, s.Reason = true, "no report from the leader"
		}
		all[name] = s
	}
	if leader == nil { // only a leader runs health checks, so the stored results prove nothing
		for name, s := range all {
			all[name] = service{Name: name, Kind: s.Kind, Unknown: true, Reason: "the cluster has no leader"}
		}
		return all
	}
	for name, c := range now.verdictsByObject() {
		s := cmp.Or(all[name], service{Name: name, Kind: "group"}) // a group that is missing has no row yet
		s.Verdict, s.Reason = healthOf(c), c.What
		all[name] = s
	}
	return all
}

func groupService(g *fsm.Group, stats []naming.MemberStats) service {
	s := service{Name: g.Name, Kind: "group", Members: len(g.Members)}
	if _, standby := g.Primary(); standby {
		s.Kind = "active/standby"
	}
	for _, m := range g.Members {
		if i := troubled(stats, m.URI); i >= 0 && m.Health == fsm.Alive {
			s.Reason = where(m.URI) + " is " + stats[i].Problem
		} else if m.IsHealthy() {
			s.Healthy++
		} else if s.Reason == "" && m.IsDrained() {
			s.Reason = cmp.Or(where(m.URI), m.ID) + " is drained"
		} else if s.Reason == "" && m.IsUnready() {
			s.Reason = cmp.Or(where(m.URI), m.ID) + " is unready"
		} else if s.Reason == "" {
			s.Reason = cmp.Or(where(m.URI), m.ID) + " is unreachable"
		}
	}
	return s
}

// replicated fetches the leader's report on replicated Python objects.  It returns nil if there is
// no leader, or the leader is slow.
func (p *Page) replicated(ctx context.Context, n Node, leader *member) (all map[string]ReplicatedStatus) {
	if leader == nil {
		return nil
	}
	if leader.ID == n.ID() {
		return p.opts.Replicated()
	}
	ctx, cancel := context.WithTimeout(ctx, replicasWait)
	defer cancel()
	body, err := n.Send(ctx, leader.ID, []byte(replicatedRequest))
	if err != nil || json.Unmarshal(body, &all) != nil {
		return nil
	}
	return all
}

// troubled returns the index of a member's statistics if they show a problem, and otherwise -1.
func troubled(stats []naming.MemberStats, uri string) int {
	return slices.IndexFunc(stats, func(s naming.MemberStats) bool { return s.Problem != "" && s.URI == uri })
}
