package nameserver

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// maxChanges bounds the changes in one reply.  A reply exceeds it rather than split a revision.
const maxChanges = 1000

func (s *Server) historyMethods() []expose.Method {
	read := func(name string, f methodFunc, params ...expose.Param) expose.Method {
		return expose.Method{Name: name, Params: params, Contract: expose.ReadOnly, Func: f}
	}
	text := func(name string) expose.Param { return expose.Param{Name: name, Optional: true, Default: ""} }
	return []expose.Method{
		read("revision", s.revision),
		read("changes", s.changes, expose.Param{Name: "after"}, text("name"), text("prefix"), text("tag"),
			expose.Param{Name: "wait", Optional: true, Default: 0}),
		read("members_after", s.membersAfter, expose.Param{Name: "group"}, expose.Param{Name: "version"}, expose.Param{Name: "wait"}),
		paged(read("list_at", s.listAt, expose.Param{Name: "revision"}, text("prefix"), text("form"))),
	}
}

func (s *Server) revision(ctx context.Context, _ []any) (any, error) {
	v, err := s.view(ctx)
	if err != nil {
		return nil, err
	}
	return v.Revision(), nil
}

// changes is the long poll of a watch.  It returns the changes after a revision, and the revision
// up to which they are complete.  If there are none, it waits for up to wait seconds.
func (s *Server) changes(ctx context.Context, args []any) (any, error) {
	var after uint64
	var sel selection
	var wait time.Duration
	for i, to := range []any{&after, &sel.name, &sel.prefix, &sel.tag, &wait} {
		if err := python.Convert(to, args[i]); err != nil {
			return nil, python.ValueError.New("changes: %v", err)
		}
	}
	var err error
	if sel.visible, err = s.guard.visibleNames(ctx); err != nil {
		return nil, err
	}
	waiting, cancel := s.waiting(ctx, wait)
	defer cancel()
	for {
		v, err := s.next(waiting, after, sel.subject(), fsm.Subject{Kind: fsm.AboutHistory})
		quiet := err != nil
		if quiet {
			// A partitioned node sees no changes either, so confirm with a linearizable read.
			if v, err = s.view(ctx); err != nil {
				return nil, err
			}
		}
		changes, revision, err := sel.since(v, after)
		if err != nil {
			return nil, err
		}
		if len(changes) > 0 || quiet {
			return &protocol.ChangesReply{Revision: revision, Changes: changes, Cluster: v.ClusterID()}, nil
		}
		after = revision
	}
}

// membersAfter is members as a long poll: it waits for up to wait seconds until the group's version
// exceeds the given one.
func (s *Server) membersAfter(ctx context.Context, args []any) (any, error) {
	name, err := nameArg("group", args[0])
	if err != nil {
		return nil, err
	}
	if err := s.guard.checkLookup(ctx, name); err != nil {
		return nil, err
	}
	s.hearClient(ctx, name)
	var version uint64
	var wait time.Duration
	if err := errors.Join(python.Convert(&version, args[1]), python.Convert(&wait, args[2])); err != nil {
		return nil, python.ValueError.New("members_after: %v", err)
	}
	g, v, err := s.groupAfter(ctx, name, version, wait)
	if err != nil {
		return nil, err
	}
	return s.groupAnswer(ctx, v, &g), nil
}

// groupAfter returns a group when its version is later than the given one, or after wait.  The view is
// the one that the group is from.
func (s *Server) groupAfter(ctx context.Context, name string, version uint64, wait time.Duration) (fsm.Group, *fsm.View, error) {
	waiting, cancel := s.waiting(ctx, wait)
	defer cancel()
	v, err := s.view(ctx)
	if err != nil {
		return fsm.Group{}, nil, err
	}
	first, err := s.group(v, name)
	for g := first; err == nil; g, err = s.group(v, name) {
		// The version of a group of nodes grows with every change of the registry.
		ofNodes := s.isEvents(name) || isReplicated(v, name)
		if g.Version > version && (!ofNodes || len(g.Members) != len(first.Members)) {
			return g, v, nil
		}
		next, ended := s.next(waiting, v.Revision(), groupSubjects(name, ofNodes)...)
		if ended != nil {
			return g, v, nil
		}
		v = next
	}
	s.callers.Missed(name, true)
	return fsm.Group{}, nil, err
}

// listAt is list as of a past revision.  The result is a dict, or blocks if form is
// [protocol.InBlocks].
func (s *Server) listAt(ctx context.Context, args []any) (any, error) {
	var revision uint64
	var prefix string
	if err := errors.Join(python.Convert(&revision, args[0]), python.Convert(&prefix, args[1])); err != nil {
		return nil, python.ValueError.New("list_at: %v", err)
	}
	v, err := s.view(ctx)
	if err != nil {
		return nil, err
	}
	past, err := v.At(revision)
	switch {
	case errors.Is(err, fsm.ErrForgotten):
		return nil, forgotten(v, revision)
	case err != nil:
		return nil, python.ValueError.New("revision %d is still to come: the latest is %d", revision, v.Revision())
	}
	visible, err := s.guard.visibleNames(ctx)
	if err != nil {
		return nil, err
	}
	notOwn := func(f found) bool { return f.name != protocol.ObjectID } // the name server's own entry is not in the history
	var withTags any = true
	if args[2] == any(protocol.InBlocks) {
		withTags = protocol.InBlocks
	}
	return filter{visible: visible, accept: notOwn}.answer(ctx, s.all(past, prefix), withTags, &s.pager)
}

// selection says which changes a watcher wants.
type selection struct {
	name, prefix, tag string
	visible           func(name string) bool // the names that the watcher may see; nil means all
}

// since returns the selected changes after a revision, and the revision up to which they are
// complete.
func (s *selection) since(v *fsm.View, after uint64) (list []protocol.ChangeRecord, revision uint64, err error) {
	all, err := v.Since(after)
	if after == 0 && err != nil {
		all, err = v.Since(v.Oldest())
	}
	if err != nil {
		return nil, 0, forgotten(v, after)
	}
	tagged := s.tagged(v, all)
	for i := range all {
		c := &all[i]
		if len(list) >= maxChanges && c.Revision != all[i-1].Revision {
			return list, all[i-1].Revision, nil
		}
		if !s.wants(c) || (s.tag != "" && !tagged[i]) {
			continue
		}
		if r := protocol.RecordOf(c); r.Action != "" {
			list = append(list, r)
		}
	}
	return list, max(v.Revision(), after), nil
}

// wants reports whether the name of a change is selected.
func (s *selection) wants(c *fsm.Change) bool {
	return (s.name == "" || c.Name == s.name) && strings.HasPrefix(c.Name, s.prefix) && (s.visible == nil || s.visible(c.Name))
}

// tagged reports for each of the latest changes of v whether the tag selects it.  It returns nil if
// the selection has no tag.
//
// A change of a member does not have the tags of its group.  They are the old tags in the next
// change that tags or ends the group, or those in v if no such change follows.  So tagged goes
// through the changes backward.
func (s *selection) tagged(v *fsm.View, changes []fsm.Change) []bool {
	if s.tag == "" {
		return nil
	}
	hasTag := func(e *fsm.Entry) bool { return e != nil && slices.Contains(e.Tags, s.tag) }
	selected := make([]bool, len(changes))
	next := map[string]*fsm.Change{} // maps a name to the next change that tags it or ends its group
	for i := len(changes) - 1; i >= 0; i-- {
		c := &changes[i]
		if c.Kind == fsm.ChangeNameTags || (c.Kind == fsm.ChangeMemberLeft && c.OldEntry != nil) {
			next[c.Name] = c
		}
		switch later := next[c.Name]; {
		case c.Member == nil && c.OldMember == nil:
			selected[i] = hasTag(c.Entry) || hasTag(c.OldEntry)
		case later == nil:
			g, _ := v.Group(c.Name)
			selected[i] = slices.Contains(g.Tags, s.tag)
		default:
			// A server that registers its group's name joins first and tags the group then, in one
			// command.
			selected[i] = hasTag(later.OldEntry) || (later.Revision == c.Revision && hasTag(later.Entry))
		}
	}
	return selected
}
