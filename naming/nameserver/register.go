package nameserver

import (
	"context"
	"log/slog"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

func (s *Server) register(ctx context.Context, args []any) (any, error) {
	r, err := registration(args)
	if err != nil || r.Name == protocol.ObjectID { // the name server's own entry is immutable, unlike in Pyro
		return nil, err
	}
	lease, err := optionalLease(args[4])
	if err != nil {
		return nil, err
	}
	_, err = s.registerNames(ctx, lease, []fsm.Registration{r})
	return nil, err
}

// registration reads the arguments of register.
func registration(args []any) (r fsm.Registration, err error) {
	if r.URI, err = uriArg(args[1]); err != nil {
		return r, err
	}
	if r.Name, err = nameArg("name", args[0]); err != nil {
		return r, err
	}
	if r.Tags, err = protocol.ParseTags(args[3]); err != nil {
		return r, err
	}
	r.Safe = python.Truth(args[2])
	if r.Name == protocol.ObjectID && r.Safe {
		return r, alreadyRegistered(r.Name)
	}
	return r, nil
}

// registerTogether registers the names of a batched call with as few commands as possible, because
// each costs a disk write on a quorum.
func (s *Server) registerTogether(ctx context.Context, calls [][]any) (results []any, err error) {
	var pending []fsm.Registration
	bytes := 0
	flush := func() error {
		count, err := s.registerNames(ctx, "", pending)
		results = append(results, make([]any, count)...)
		pending, bytes = nil, 0
		return err
	}
	for _, args := range calls {
		r, err := registration(args)
		n := protocol.EntrySize(r.Name, r.URI, r.Tags)
		alone := err == nil && args[4] != nil // a registration with a lease needs its own command
		if err != nil || r.Name == protocol.ObjectID || alone || bytes+n > protocol.MaxCommandBytes {
			if refused := flush(); refused != nil {
				return results, refused
			}
		}
		switch {
		case err != nil:
			return results, err
		case r.Name == protocol.ObjectID:
			results = append(results, nil)
		case alone:
			if _, err := s.register(ctx, args); err != nil {
				return results, err
			}
			results = append(results, nil)
		default:
			pending, bytes = append(pending, r), bytes+n
		}
	}
	err = flush()
	return results, err
}

// registerNames registers names in their order until one is refused, and returns how many it has
// registered.  With a lease there is one name.
func (s *Server) registerNames(ctx context.Context, lease string, names []fsm.Registration) (count int, err error) {
	if len(names) == 0 {
		return 0, nil
	}
	c := registerCommand(lease, names)
	if err := s.admit(ctx, &c); err != nil {
		return 0, err
	}
	var groups []string
	for _, r := range names {
		groups = append(groups, protocol.GroupsOf(r.Tags)...)
		s.warnOfLocalAddress(ctx, r.Name, r.URI)
	}
	if err := s.convertToGroups(ctx, &c, groups); err != nil {
		return 0, err
	}
	var result fsm.Result
	if isStock(&c) {
		result, err = s.registerStock(ctx, &c, names)
	} else {
		result, err = s.commit(ctx, c)
	}
	switch {
	case err != nil:
		return 0, err
	case result.Code != fsm.OK:
		return result.Count, s.refused(ctx, names[result.Count])
	}
	return len(names), nil
}

// registerCommand returns the command for registerNames.  If it is refused, its result counts the
// names before the refused one.
func registerCommand(lease string, names []fsm.Registration) fsm.Command {
	if len(names) > 1 {
		return fsm.Command{Kind: fsm.KindRegisterAll, Registrations: names}
	}
	return withLease(lease, registerStep(names[0]))
}

func registerStep(r fsm.Registration) fsm.Command {
	return fsm.Command{Kind: fsm.KindRegister, Name: r.Name, URI: r.URI, Tags: r.Tags, Safe: r.Safe}
}

// registerStock is registerNames for a stock Pyro program, whose command c was admitted.  Where
// the name is a group's, the server joins the group instead of replacing it.
func (s *Server) registerStock(ctx context.Context, c *fsm.Command, names []fsm.Registration) (fsm.Result, error) {
	var refusal *fsm.Result
	for conflict := false; len(names) > 0; {
		v, err := s.view(ctx)
		if err != nil {
			return fsm.Result{}, err
		}
		// Stop if a concurrent caller has registered the same values.  While commits are slow, a
		// caller that keeps doing so could otherwise starve this one.
		if conflict && areRegistered(v, c.Lease.ID, names) {
			break
		}
		planned, joining := joinInsteadOfReplace(v, names)
		next := withOrigin(c, fsm.Command{Kind: fsm.KindTransact, Lease: c.Lease})
		for _, r := range planned {
			next.Conditions = append(next.Conditions, unchanged(v, r.Name))
			next.Steps = append(next.Steps, registerStep(r))
		}
		result, err := s.commit(ctx, next)
		switch {
		case err != nil:
			return result, err
		case result.Code == fsm.ConditionFailed:
			conflict = true
			continue
		case result.Code != fsm.OK: // the transaction did nothing: retry with the names before the refused one
			refusal, names = &result, names[:result.Count]
			continue
		}
		if len(joining) > 0 {
			s.changeLog.record(ctx, "join instead of replace", slog.String("group", summary(joining)))
		}
		break
	}
	if refusal != nil {
		return *refusal, nil
	}
	return fsm.Result{}, nil
}

// areRegistered reports whether registering names would change nothing in v but revisions.
func areRegistered(v *fsm.View, lease string, names []fsm.Registration) bool {
	for _, r := range names {
		if _, isGroup := v.Group(r.Name); isGroup || r.Safe || len(protocol.GroupsOf(r.Tags)) > 0 {
			return false
		}
		tags := slices.Compact(slices.Sorted(slices.Values(r.Tags)))
		if e, ok := v.Entry(r.Name); !ok || e.URI != r.URI || e.Lease != lease || !slices.Equal(e.Tags, tags) {
			return false
		}
	}
	return true
}

// joinInsteadOfReplace adds the group's tag to the registrations that would replace a group, and
// returns those groups too.  A safe registration is left to be refused.
func joinInsteadOfReplace(v *fsm.View, names []fsm.Registration) (planned []fsm.Registration, joining []string) {
	planned = slices.Clone(names)
	made := map[string]bool{} // groups that earlier registrations in names create
	for i, r := range planned {
		groups := protocol.GroupsOf(r.Tags)
		if _, isGroup := v.Group(r.Name); (isGroup || made[r.Name]) && !r.Safe && !slices.Contains(groups, r.Name) {
			planned[i].Tags = append(slices.Clip(r.Tags), groupTag(r.Name))
			joining = append(joining, r.Name)
		}
		for _, group := range groups {
			made[group] = true
		}
	}
	return planned, joining
}

// refused returns the reason why the store refused a registration: the name exists, or one of its
// group tags names a single object.
func (s *Server) refused(ctx context.Context, r fsm.Registration) error {
	v, err := s.view(ctx)
	if err != nil {
		return err
	}
	if group := entryAmong(v, r.Tags); group != "" && (!r.Safe || group != r.Name) {
		return noGroup(group)
	}
	if r.Safe {
		return alreadyRegistered(r.Name)
	}
	return python.NamingError.New("cannot join group: a name in the tags %q is registered as a single object", r.Tags)
}

// entryAmong returns the first group in tags whose name belongs to a single object.
func entryAmong(v *fsm.View, tags []string) string {
	for _, group := range protocol.GroupsOf(tags) {
		if _, isEntry := v.Entry(group); isEntry || group == protocol.ObjectID {
			return group
		}
	}
	return ""
}

func (s *Server) setMetadata(ctx context.Context, args []any) (any, error) {
	name, err := nameArg("name", args[0])
	if err != nil {
		return nil, err
	}
	tags, err := protocol.ParseTags(args[1])
	if err != nil {
		return nil, err
	}
	if name == protocol.ObjectID {
		return nil, nil
	}
	c := fsm.Command{Kind: fsm.KindSetTags, Name: name, Tags: tags}
	if err := s.admit(ctx, &c); err != nil {
		return nil, err
	}
	if err := s.convertToGroups(ctx, &c, protocol.GroupsOf(tags)); err != nil {
		return nil, err
	}
	r, err := s.commit(ctx, c)
	if err != nil {
		return nil, err
	}
	switch r.Code {
	case fsm.UnknownName:
		return nil, unknownName(name)
	case fsm.AlreadyRegistered:
		return nil, s.refused(ctx, fsm.Registration{Name: name, Tags: tags})
	}
	return nil, nil
}
