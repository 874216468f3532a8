package nameserver

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

func (s *Server) join(ctx context.Context, args []any) (any, error) {
	group, err := nameArg("group", args[0])
	if err != nil {
		return nil, err
	}
	m, err := memberArgs(args)
	if err != nil {
		return nil, err
	}
	kind, err := styleArg(args[5])
	if err != nil {
		return nil, err
	}
	if group == protocol.ObjectID {
		return nil, noGroup(group)
	}
	lease, err := optionalLease(args[6])
	if err != nil {
		return nil, err
	}
	contract, err := contractArg(args[7])
	if err != nil {
		return nil, err
	}
	c := fsm.Command{Kind: kind, Name: group, Member: m}
	// Check the ACL first, or an error could reveal the group's contract to a caller without
	// permission.
	if err := s.admit(ctx, &c); err != nil {
		return nil, err
	}
	s.warnOfLocalAddress(ctx, group, m.URI)
	if err := s.convertToGroups(ctx, &c, []string{group}); err != nil {
		return nil, err
	}
	c = fsm.Command{Kind: kind, Name: group, Member: m}
	if contract != nil {
		v, err := s.view(ctx)
		if err != nil {
			return nil, err
		}
		renew := python.Truth(args[8]) || s.onlyLeftoversDiffer(ctx, v, c, contract)
		if c, err = joinWithContract(v, c, contract, renew); err != nil {
			return nil, err
		}
	}
	if c, err = s.withProblem(ctx, c, group, m.ID); err != nil {
		return nil, err
	}
	r, err := s.apply(ctx, withLease(lease, c))
	switch {
	case err != nil:
		return nil, err
	case r.Code == fsm.ConditionFailed:
		return nil, errcode.ConditionFailed.New("%s has changed", group)
	case r.Code != fsm.OK:
		return nil, noGroup(group)
	}
	return m.ID, nil
}

func memberArgs(args []any) (fsm.Member, error) {
	var m fsm.Member
	var err error
	if m.URI, err = uriArg(args[1]); err != nil {
		return m, err
	}
	if m.ID, err = optionalText("member", args[2]); err != nil {
		return m, err
	}
	if m.ID == "" {
		m.ID = m.URI
	}
	if m.Zone, err = optionalText("zone", args[3]); err != nil {
		return m, err
	}
	m.Weight, err = weightArg(args[4])
	return m, err
}

// styleArg returns the kind of command that joins a load-balanced group ("" or "all") or an
// active/standby one ("primary").
func styleArg(v any) (fsm.Kind, error) {
	switch style, err := optionalText("style", v); {
	case err != nil:
		return 0, err
	case style == "", style == "all":
		return fsm.KindJoin, nil
	case style == protocol.StylePrimary:
		return fsm.KindJoinPrimary, nil
	default:
		return 0, python.ValueError.New("style is %q, want all or primary", style)
	}
}

// groupAndMember reads the name of a group, and the id or URI of a member.
func groupAndMember(args []any) (group, id string, err error) {
	if group, err = nameArg("group", args[0]); err != nil {
		return "", "", err
	}
	member := args[1]
	if uri, ok := member.(python.URI); ok {
		member = uri.String()
	}
	id, err = nameArg("member", member)
	return group, id, err
}

func (s *Server) leave(ctx context.Context, args []any) (any, error) {
	group, id, err := groupAndMember(args)
	if err != nil {
		return nil, err
	}
	v, err := s.view(ctx)
	if err != nil {
		return nil, err
	}
	g, _ := v.Group(group)
	r, err := s.apply(ctx, fsm.Command{Kind: fsm.KindLeave, Name: group, Member: fsm.Member{ID: memberID(g, id)}})
	if err != nil {
		return nil, err
	}
	return r.Count > 0, nil
}

// findMember returns the member with that id.  The members must be sorted by id, as they are in a
// view.
func findMember(g *fsm.Group, id string) (fsm.Member, bool) {
	i, found := slices.BinarySearchFunc(g.Members, id, func(m fsm.Member, id string) int { return strings.Compare(m.ID, id) })
	if !found {
		return fsm.Member{}, false
	}
	return g.Members[i], true
}

// memberID returns the id of the member with that id or URI.  If there is none, it returns its
// argument.
func memberID(g fsm.Group, idOrURI string) string {
	if _, isID := findMember(&g, idOrURI); isID {
		return idOrURI
	}
	id := idOrURI
	for _, m := range g.Members {
		if m.URI == idOrURI {
			id = m.ID
		}
	}
	return id
}

func (s *Server) members(ctx context.Context, args []any) (any, error) {
	name, err := nameArg("group", args[0])
	if err != nil {
		return nil, err
	}
	if err := s.checkResolve(ctx, name); err != nil {
		return nil, err
	}
	s.hearClient(ctx, name)
	v, err := s.read(ctx)
	if err != nil {
		return nil, err
	}
	g, err := s.group(v, name)
	if err != nil {
		s.callers.Missed(name, false)
		return nil, err
	}
	return s.groupAnswer(ctx, v, &g), nil
}

// group returns a name as a group.  A single object is a group of one.
func (s *Server) group(v *fsm.View, name string) (fsm.Group, error) {
	if isReplicated(v, name) {
		return nodeGroup(v, name, s.uri), nil
	}
	if g, ok := v.Group(name); ok {
		return g, nil
	}
	f, _, ok := s.find(v, name)
	if !ok {
		return fsm.Group{}, notFound(v, name)
	}
	e, registered := v.Entry(name)
	if !registered && s.isEvents(name) {
		return nodeGroup(v, name, s.events), nil
	}
	return fsm.Group{Name: name, Version: e.Modified, Members: []fsm.Member{{ID: f.uri, URI: f.uri}}}, nil
}

// nodeGroup returns the nodes as the group of an object that any node serves.  The address here comes
// first, also while this node stops, because the clients of a group fail over.
func nodeGroup(v *fsm.View, name string, here python.URI) fsm.Group {
	here.Object = name
	own := here.String()
	g := fsm.Group{Name: name, Version: v.Revision(), Members: []fsm.Member{{ID: own, URI: own}}}
	for _, n := range v.Nodes() {
		if uri := "PYRO:" + name + "@" + n.PyroAddress; uri != own && n.PyroAddress != "" {
			g.Members = append(g.Members, fsm.Member{ID: uri, URI: uri})
		}
	}
	return g
}

// standbys decides which members get no calls.  In an active/standby group that is all but the
// primary.  Otherwise it is the unready and the drained members, while a healthier member exists.
// If no member is alive, the replicas that wait to take over count as the healthiest.
type standbys struct {
	hasPrimary             bool
	primary                string // the primary's member id
	anyAlive, anyInService bool
	isHandover             bool // no member is alive, and a replica of another build is about to take over
}

func standbysOf(g *fsm.Group) standbys {
	if primary, ok := g.Primary(); ok {
		return standbys{hasPrimary: true, primary: primary.ID}
	}
	anyAlive := slices.ContainsFunc(g.Members, passesChecks)
	anyInService := anyAlive || slices.ContainsFunc(g.Members, fsm.Member.IsUnready)
	isHandover := !anyAlive && slices.ContainsFunc(g.Members, fsm.Member.IsStandby)
	return standbys{anyAlive: anyAlive, anyInService: anyInService, isHandover: isHandover}
}

func (s standbys) include(m fsm.Member) bool {
	if s.hasPrimary {
		return m.ID != s.primary
	}
	hasBetter := s.anyAlive || (s.isHandover && !m.IsStandby())
	return (hasBetter && m.IsUnready()) || (s.anyInService && m.IsDrained())
}

func passesChecks(m fsm.Member) bool { return m.Health == fsm.Alive }

// memberDict describes a member to a client.  [memberDigest] has to cover each field that it reads.
func memberDict(m fsm.Member, standbys standbys) map[string]any {
	return map[string]any{
		"id": m.ID, "uri": m.URI, "zone": m.Zone, "weight": weight(m), "alive": m.Health == fsm.Alive, "reason": m.Reason,
		"standby": standbys.include(m),
	}
}

// groupDict describes a group with some or all of its members.
func groupDict(v *fsm.View, g *fsm.Group, members []fsm.Member, standbys standbys) map[string]any {
	list := make([]any, len(members))
	for i, m := range members {
		list[i] = memberDict(m, standbys)
	}
	dict := map[string]any{"name": g.Name, "version": g.Version, "members": list}
	if isReplicated(v, g.Name) {
		dict["replicated"] = true // the members are the nodes, which a client may know by other addresses
	}
	return dict
}

// pick chooses the member that a lookup returns.  In an active/standby group that is the primary.
// Otherwise it is a weighted random choice among the live members, or else among the standbys of
// another build, the unready ones, the drained ones, or all.
func pick(g *fsm.Group) fsm.Member {
	if m, ok := g.Primary(); ok {
		return m
	}
	for _, eligible := range []func(fsm.Member) bool{passesChecks, fsm.Member.IsStandby, fsm.Member.IsUnready, fsm.Member.IsDrained, fsm.Member.IsDead} {
		total := totalWeight(g.Members, eligible)
		if total == 0 {
			continue
		}
		n := rand.IntN(total)
		for _, m := range g.Members {
			if !eligible(m) {
				continue
			}
			n -= weight(m)
			if n < 0 {
				return m
			}
		}
	}
	return fsm.Member{}
}

func totalWeight(members []fsm.Member, counts func(fsm.Member) bool) int {
	total := 0
	for _, m := range members {
		if counts(m) {
			total += weight(m)
		}
	}
	return total
}

func weight(m fsm.Member) int { return min(max(m.Weight, 1), maxWeight) }

// groups returns the object groups whose name begins with a prefix.
func (s *Server) groups(ctx context.Context, args []any) (any, error) {
	prefix, err := optionalText("prefix", args[0])
	if err != nil {
		return nil, err
	}
	v, err := s.read(ctx)
	if err != nil {
		return nil, err
	}
	visible, err := s.guard.visibleNames(ctx)
	if err != nil {
		return nil, err
	}
	groups := map[string]any{}
	for g := range v.Groups(prefix) {
		if visible != nil && !visible(g.Name) {
			continue
		}
		alive := 0
		for _, m := range g.Members {
			if m.IsHealthy() {
				alive++
			}
		}
		_, primary := g.Primary()
		groups[g.Name] = map[string]any{"members": len(g.Members), "alive": alive, "primary": primary}
	}
	return groups, nil
}

// leaveDead removes the dead members of a group, with or without an id of their own, and returns
// their number.  One call removes at most maxReaped.  While others live, the last member that asks for
// active/standby stays, since all standbys would become active without it.
func (s *Server) leaveDead(ctx context.Context, args []any) (any, error) {
	name, err := nameArg("group", args[0])
	if err != nil {
		return nil, err
	}
	if err := s.guard.Check(ctx, registerAction, name); err != nil {
		return nil, err
	}
	v, err := s.view(ctx)
	if err != nil {
		return nil, err
	}
	g, ok := v.Group(name)
	if !ok {
		return nil, unknownName(name)
	}
	var dead []fsm.Verdict
	for _, m := range g.Members {
		if m.IsDead() {
			dead = append(dead, fsm.Verdict{Group: name, Member: m.ID, Joined: m.Joined, Health: fsm.Suspect})
		}
	}
	if len(dead) == 0 {
		return 0, nil
	}
	othersLive := len(dead) < len(g.Members)
	r, err := s.apply(ctx, fsm.Command{Kind: fsm.KindLeaveDead, Verdicts: fitInCommand(dead), Safe: othersLive})
	if err != nil {
		return nil, err
	}
	return r.Count, nil
}

// missingMembers takes pairs of a group and a member's id, and returns those that do not exist.  It
// requires permission to join these groups.
func (s *Server) missingMembers(ctx context.Context, args []any) (any, error) {
	var pairs [][2]string
	if err := python.Convert(&pairs, args[0]); err != nil {
		return nil, python.ValueError.New("members is %s, want pairs of a group and a member's id", python.TypeName(args[0]))
	}
	for _, pair := range pairs {
		if err := s.guard.Check(ctx, registerAction, pair[0]); err != nil {
			return nil, err
		}
	}
	v, err := s.view(ctx)
	if err != nil {
		return nil, err
	}
	missing := []any{}
	for _, pair := range pairs {
		g, _ := v.Group(pair[0])
		if _, found := findMember(&g, pair[1]); !found {
			missing = append(missing, python.Tuple{pair[0], pair[1]})
		}
	}
	return missing, nil
}
