package naming

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/patience"
)

// A watch has no state at the server.  The client asks for the changes after a revision, and the
// server answers when there are any.  So a client that loses its node goes on at another one, and
// no watcher can make a node keep anything for it.
const (
	// watchWait is how long a node waits for a change before it answers that there is none.
	watchWait = 2 * time.Second
	// watchPause is between two questions of a watcher while no node answers.
	watchPause = 200 * time.Millisecond
	// maxChanges is how many changes one answer has, but for those of the last revision.
	maxChanges = 1000
)

// Change is a change of a name or an object group.
type Change struct {
	Revision uint64    // of the command that made it; one command can make several changes
	Time     time.Time // by the clock of the leader
	// Action is registered, tagged or removed for a name, and joined, left, suspected or alive for
	// a member of a group.
	Action string
	Name   string   // of the entry or the group
	URI    string   // of the entry or the member; empty if it was removed
	Tags   []string // of the entry; of the group when it was tagged
	Member string   // id of the member
	Reason string   // why the member is suspected, or the one that was given for the change
	Actor  string   // who made the change: an address, or a part of the cluster
}

// WatchOptions select changes.  At most one of Name, Prefix and Tag may be set; without any of them
// all changes are selected.
type WatchOptions struct {
	Name   string // an entry or a group with its members
	Prefix string
	// Tag selects entries and groups that have the tag, or had it before the change.  A change of a
	// member is selected if its group had the tag at that time.
	Tag string
	// After is a revision.  The watch begins with the first change after it; zero means with what
	// changes from now on.  [Client.Revision] returns the present one.
	After uint64
	// FromLeader asks the node that leads, once the client has learnt by a change of its own which
	// one that is.  It has changes first: another node hears of one some 2 ms later if no other
	// follows.  But all such watches ask the same node.
	FromLeader bool
}

func (o *WatchOptions) check() error {
	if o.Name != "" && o.Prefix+o.Tag != "" || o.Prefix != "" && o.Tag != "" {
		return errFilters()
	}
	return nil
}

// Watch returns the changes that opts selects as they come, in the order in which they were made.
// None is left out and none comes twice, also when nodes fail: the watch goes on at another one.
// When no node answers any more, it waits until one does, and logs that.  It ends when ctx ends, or
// with an error.  The error is [ErrForgotten] if changes are missing, and a *failover.CallError if
// no node answered from the beginning.
//
// To follow a set of names, call [Client.Revision] first, read the names, and watch from that
// revision on.
func (c *Client) Watch(ctx context.Context, opts WatchOptions) iter.Seq2[Change, error] {
	return func(yield func(Change, error) bool) {
		if err := opts.check(); err != nil {
			yield(Change{}, err)
			return
		}
		after, err := opts.After, error(nil)
		if after == 0 {
			after, err = c.Revision(ctx)
		}
		answered, silent := opts.After == 0 && err == nil, false
		for {
			var a changesAnswer
			if err == nil {
				a, err = c.changes(ctx, &opts, after, watchWait)
			}
			if ctx.Err() != nil {
				return
			}
			if _, ok := errors.AsType[*failover.CallError](err); ok && answered {
				if !silent {
					c.opts.Logger.Warn("no node answers a watch of names, which waits for one", slog.Any("error", err))
				}
				silent, err = true, nil
				patience.Pause(ctx, watchPause)
				continue
			}
			if err != nil {
				yield(Change{}, err)
				return
			}
			answered, silent = true, false
			for _, change := range a.Changes {
				if !yield(change.change(), nil) {
					return
				}
			}
			after = a.Revision
		}
	}
}

// History returns the changes that opts selects, from the earliest that the name server remembers
// until now: the latest 50,000 changes of all names, for 30 days at most.
func (c *Client) History(ctx context.Context, opts WatchOptions) ([]Change, error) {
	if err := opts.check(); err != nil {
		return nil, err
	}
	until, err := c.Revision(ctx)
	var changes []Change
	for after := opts.After; err == nil && after < until; {
		var a changesAnswer
		if a, err = c.changes(ctx, &opts, after, 0); err == nil {
			for _, change := range a.Changes {
				changes = append(changes, change.change())
			}
			after = a.Revision
		}
	}
	return changes, err
}

// WithReason returns a context whose changes have a reason, of at most 1,024 bytes, for [Change].
func WithReason(ctx context.Context, reason string) context.Context {
	return core.WithAnnotations(ctx, core.Annotations{reasonAnnotation: []byte(reason)})
}

// Revision returns the number of commands that have changed the registry so far.  Every change that
// was acknowledged before the call is at or below it.
func (c *Client) Revision(ctx context.Context) (uint64, error) {
	var revision uint64
	err := c.read(ctx, "revision", &revision)
	return revision, err
}

// changes returns the changes after a revision, and the revision up to which they are complete.
func (c *Client) changes(ctx context.Context, o *WatchOptions, after uint64, wait time.Duration) (a changesAnswer, err error) {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, wait+c.opts.Timeout)
		defer cancel()
	}
	call := core.NewInvocation("changes")
	defer call.Free()
	call.Args.Uint64(after)
	for _, filter := range []string{o.Name, o.Prefix, o.Tag} {
		call.Args.String(filter)
	}
	call.Args.Float64(wait.Seconds())
	watches := c.watches
	if o.FromLeader {
		watches = c.followers
	}
	if err := withMeaning(watches.Invoke(ctx, call)); err != nil {
		return a, err
	}
	a.read(&call.Result)
	return a, call.Result.Err()
}

// changesAnswer is what the method changes returns: a dict, as are the changes in it.
type changesAnswer struct {
	Revision uint64
	Changes  []changeRecord
}

type changeRecord struct {
	Revision uint64
	Time     float64 // seconds since 1970
	Action   string
	Name     string
	URI      string
	Tags     []string
	Member   string
	Reason   string
	Actor    string
}

// read reads an answer.  Keys that a later version may add are skipped.
func (a *changesAnswer) read(d *expose.Decoder) {
	d.ShareTexts()
	for range d.Dict() {
		switch d.String() {
		case "revision":
			a.Revision = d.Uint64()
		case "changes":
			a.Changes = make([]changeRecord, d.List())
			for i := range a.Changes {
				a.Changes[i].read(d)
			}
		default:
			d.Value(new(any))
		}
	}
}

func (r *changeRecord) read(d *expose.Decoder) {
	for range d.Dict() {
		switch d.String() {
		case "revision":
			r.Revision = d.Uint64()
		case "time":
			r.Time = d.Float64()
		case "action":
			r.Action = d.String()
		case "name":
			r.Name = d.String()
		case "uri":
			r.URI = d.String()
		case "tags":
			r.Tags = make([]string, d.List())
			for i := range r.Tags {
				r.Tags[i] = d.String()
			}
		case "member":
			r.Member = d.String()
		case "reason":
			r.Reason = d.String()
		case "actor":
			r.Actor = d.String()
		default:
			d.Value(new(any))
		}
	}
}

// MarshalPython implements [python.Marshaler].
func (a *changesAnswer) MarshalPython() (any, error) {
	changes := make([]any, len(a.Changes))
	for i, r := range a.Changes {
		changes[i] = python.Dict{
			{Key: "revision", Value: r.Revision}, {Key: "time", Value: r.Time}, {Key: "action", Value: r.Action},
			{Key: "name", Value: r.Name}, {Key: "uri", Value: r.URI}, {Key: "tags", Value: texts(r.Tags)},
			{Key: "member", Value: r.Member}, {Key: "reason", Value: r.Reason}, {Key: "actor", Value: r.Actor},
		}
	}
	return python.Dict{{Key: "revision", Value: a.Revision}, {Key: "changes", Value: changes}}, nil
}

// WriteMsgpack implements [python.MsgpackMarshaler].
func (a *changesAnswer) WriteMsgpack(w *python.MsgpackWriter) {
	w.Dict(2)
	w.Text("revision")
	w.Uint(a.Revision)
	w.Text("changes")
	w.List(len(a.Changes))
	for i := range a.Changes {
		r := &a.Changes[i]
		w.Dict(9)
		w.Text("revision")
		w.Uint(r.Revision)
		w.Text("time")
		w.Float(r.Time)
		w.Text("tags")
		w.List(len(r.Tags))
		for _, tag := range r.Tags {
			w.Text(tag)
		}
		for _, text := range [...]struct{ key, value string }{
			{"action", r.Action}, {"name", r.Name}, {"uri", r.URI}, {"member", r.Member}, {"reason", r.Reason}, {"actor", r.Actor},
		} {
			w.Text(text.key)
			w.Text(text.value)
		}
	}
}

func (r *changeRecord) change() Change {
	return Change{r.Revision, time.UnixMicro(int64(r.Time * 1e6)), r.Action, r.Name, r.URI, r.Tags, r.Member, r.Reason, r.Actor}
}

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

// changes returns what has changed after a revision, and the revision up to which it looked.  If
// there is nothing it waits for as many seconds as the caller says.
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
	if sel.sees, err = s.guard.seen(ctx); err != nil {
		return nil, err
	}
	waiting, cancel := s.waiting(ctx, wait)
	defer cancel()
	for {
		v, err := s.store.Next(waiting, after)
		quiet := err != nil
		if quiet {
			// A node that is cut off hears of no changes either, so a majority has to confirm it.
			if v, err = s.view(ctx); err != nil {
				return nil, err
			}
		}
		changes, revision, err := sel.since(v, after)
		if err != nil {
			return nil, err
		}
		if len(changes) > 0 || quiet {
			return &changesAnswer{revision, changes}, nil
		}
		after = revision
	}
}

// selection says which changes a watcher wants.
type selection struct {
	name, prefix, tag string
	sees              func(name string) bool // says which names the watcher may know about; nil means all
}

// since returns the selected changes after a revision, and the revision up to which they are
// complete.
func (s *selection) since(v *fsm.View, after uint64) (list []changeRecord, revision uint64, err error) {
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
		if !s.wants(c) || s.tag != "" && !tagged[i] {
			continue
		}
		if r := describe(c); r.Action != "" {
			list = append(list, r)
		}
	}
	return list, max(v.Revision(), after), nil
}

// wants reports whether the name of a change is selected.
func (s *selection) wants(c *fsm.Change) bool {
	return (s.sees == nil || s.sees(c.Name)) && (s.name == "" || c.Name == s.name) && strings.HasPrefix(c.Name, s.prefix)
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
	next := map[string]*fsm.Change{} // by name: the next change that tags it or ends its group
	for i := len(changes) - 1; i >= 0; i-- {
		c := &changes[i]
		if c.Kind == fsm.ChangeNameTags || c.Kind == fsm.ChangeMemberLeft && c.OldEntry != nil {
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
			selected[i] = hasTag(later.OldEntry) || later.Revision == c.Revision && hasTag(later.Entry)
		}
	}
	return selected
}

// ChangeOf returns a change of the registry as callers of [Client.History] see it.  It returns
// false for changes that are not about a name.
func ChangeOf(c *fsm.Change) (Change, bool) {
	r := describe(c)
	return r.change(), r.Action != ""
}

// describe returns a change as callers see it, without an action if it is not about a name.
func describe(c *fsm.Change) changeRecord {
	d := changeRecord{Revision: c.Revision, Time: float64(c.Time/1000) / 1e6, Name: c.Name, Reason: c.Reason, Actor: c.Actor}
	if c.Entry != nil {
		d.URI, d.Tags = c.Entry.URI, c.Entry.Tags
	}
	m := c.Member
	switch c.Kind {
	case fsm.ChangeNameSet:
		d.Action = "registered"
	case fsm.ChangeNameTags:
		d.Action = "tagged"
	case fsm.ChangeNameRemoved:
		d.Action = "removed"
	case fsm.ChangeMemberJoined:
		d.Action = "joined"
	case fsm.ChangeMemberLeft:
		d.Action, m = "left", c.OldMember
	case fsm.ChangeMemberHealth:
		if d.Action = "alive"; m.Health == fsm.Suspect {
			d.Action = "suspected"
		}
		d.Reason = m.Reason
	default:
		return d
	}
	if m != nil {
		d.URI, d.Member = m.URI, m.ID
	}
	return d
}

// membersAfter returns the members of a group like the method members, but waits until its version
// is later than the given one, for as many seconds as the caller says.
func (s *Server) membersAfter(ctx context.Context, args []any) (any, error) {
	name, err := nameArg("group", args[0])
	if err != nil {
		return nil, err
	}
	if err := s.guard.checkLookup(ctx, name); err != nil {
		return nil, err
	}
	var version uint64
	var wait time.Duration
	if err := errors.Join(python.Convert(&version, args[1]), python.Convert(&wait, args[2])); err != nil {
		return nil, python.ValueError.New("members_after: %v", err)
	}
	g, err := s.groupAfter(ctx, name, version, wait)
	if err != nil {
		return nil, err
	}
	return groupDict(&g), nil
}

// groupAfter returns a group when its version is later than the given one, or after wait.
func (s *Server) groupAfter(ctx context.Context, name string, version uint64, wait time.Duration) (fsm.Group, error) {
	waiting, cancel := s.waiting(ctx, wait)
	defer cancel()
	v, err := s.view(ctx)
	if err != nil {
		return fsm.Group{}, err
	}
	first, err := s.group(v, name)
	for g := first; err == nil; g, err = s.group(v, name) {
		// The version of a group of nodes grows with every change of the registry.
		ofNodes := s.isEvents(name) || isReplicated(v, name)
		if g.Version > version && (!ofNodes || len(g.Members) != len(first.Members)) {
			return g, nil
		}
		next, ended := s.store.Next(waiting, v.Revision())
		if ended != nil {
			return g, nil
		}
		v = next
	}
	return fsm.Group{}, err
}

// listAt returns names as they were at a revision, in the form of the method list: a dict,
// or with the form [inBlocks] what list returns for that.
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
	sees, err := s.guard.seen(ctx)
	if err != nil {
		return nil, err
	}
	notOwn := func(f found) bool { return f.name != ObjectID } // the own name is not in the history
	var withTags any = true
	if args[2] == any(inBlocks) {
		withTags = inBlocks
	}
	return filter{sees: sees, accept: notOwn}.answer(ctx, s.all(past, prefix), withTags, &s.pager)
}
