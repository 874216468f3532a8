package naming

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/leaderwrite"
	"github.com/pyro-cluster/pyro-cluster/internal/patience"
)

// ObjectID is the id and the name of the name server, AdminID the id of the object that tells about
// the cluster's nodes, EventsID and BusID the ids and the names of the event server and the message
// bus that each node has.
const (
	ObjectID = "Pyro.NameServer"
	AdminID  = "Pyro.Cluster"
	EventsID = "Pyro.EventService"
	BusID    = "Pyro.MessageBus"
)

// ownTag is the metadata of the name server's own entry, as Pyro5 writes it; eventsTag that of the
// event server.
const (
	ownTag    = "class:Pyro5.nameserver.NameServer"
	eventsTag = "class:pyro_cluster.EventService"
)

// storeTimeout bounds the wait for the store, so that a caller without a deadline of its own learns
// that this node cannot answer and asks another.  It is longer than an election takes.
const storeTimeout = 5 * time.Second

// Store keeps the registry.
type Store interface {
	// View returns a state that has every change acknowledged before the call (a linearizable
	// read).
	View(ctx context.Context) (*fsm.View, error)
	// LeaseView, RecentView and ViewAt are for the other kinds of [Consistency].  ViewAt returns
	// the latest state if there is no such revision yet.
	LeaseView(ctx context.Context) (*fsm.View, error)
	RecentView(ctx context.Context, age time.Duration) (*fsm.View, error)
	ViewAt(ctx context.Context, revision uint64) (*fsm.View, error)
	// Apply runs a command and returns its result once it cannot be lost.  On an error it may or
	// may not have run.
	Apply(ctx context.Context, c fsm.Command) (fsm.Result, error)
	// Next returns the state of this node as soon as it has a later revision than the given one.
	Next(ctx context.Context, revision uint64) (*fsm.View, error)
	// Renew renews leases, and returns the ids of those that have ended.
	Renew(ctx context.Context, ids []string) (gone []string, err error)
	// TimeLeft returns how long a lease lasts if nobody renews it, or 0 if it has ended.  The error
	// is [errors.ErrUnsupported] if the node that counts the time cannot tell it.
	TimeLeft(ctx context.Context, id string) (time.Duration, error)
}

// ServerOptions set up a [Server].
type ServerOptions struct {
	// Consistency is that of lookups and lists for clients that choose none, such as stock ones.
	Consistency Consistency
	URI         python.URI // of this node's name server, as others reach it
	Events      python.URI // of this node's event server; zero if nodes have none
	// Leader returns the address at which clients reach the node that leads, or "" if this node
	// does.  Clients that are told send their changes there.  Nil tells nobody.
	Leader func() string
	// Guard says who may look up, register and remove which names, who may lock, and who may
	// administer the cluster.  Nil allows everything.
	Guard Guard
	// Route are prefixes of names.  Stock clients that look such a name up are sent to this node,
	// whose daemon passes their calls on ([failover.Router]).
	Route  []string
	Logger *slog.Logger // gets every change with who made it, at level info, and a number in place of the lines of a client that changes much at once; nil discards it
}

// Server is the name server of one node: the interface of Pyro5's (Pyro5 docs, "Name Server") and
// object groups.  All of its state is in the [Store], but its own entry: that is made up by the
// node that answers, and cannot be changed.
//
// The name of the event server is made up too, while nobody has registered it: a lookup gives that
// of the node that answers, members gives those of all nodes.  It is no entry, so it is not counted
// or listed, and cannot be removed.
//
// Reads and writes are linearizable, unless [Consistency] says otherwise.  When the store cannot
// answer, the caller gets a ConnectionClosedError, upon which Pyro's clients drop the connection
// and so can go to another node; a NamingError is always the truth.
type Server struct {
	store  Store
	uri    python.URI
	events python.URI
	route  routes
	router atomic.Pointer[python.URI] // at the node that passes calls for these routes on
	guard  rights
	log    *slog.Logger

	journal     *journal
	consistency Consistency
	leader      func() string // may be nil
	pager       pager
	warned      atomic.Int64 // the second of the last warning of a local address

	draining context.Context // ends with Drain; no call runs in it
	drain    context.CancelCauseFunc
}

// NewServer returns the name server of the node that s belongs to.
func NewServer(s Store, opts ServerOptions) *Server {
	log := loggerOr(opts.Logger)
	draining, drain := context.WithCancelCause(context.Background())
	if opts.Guard == nil {
		opts.Guard = openGuard{}
	}
	server := &Server{
		store: s, uri: opts.URI, events: opts.Events, route: opts.Route, guard: rights{opts.Guard}, log: log, journal: newJournal(log), consistency: opts.Consistency, leader: opts.Leader,
		pager: pager{pageBytes: pageBytes}, draining: draining, drain: drain,
	}
	server.router.Store(&opts.URI)
	return server
}

func loggerOr(l *slog.Logger) *slog.Logger {
	if l == nil {
		return slog.New(slog.DiscardHandler)
	}
	return l
}

type methodFunc = func(ctx context.Context, args []any) (any, error)

// view reads the store with all that was acknowledged before; its error is for the caller.
func (s *Server) view(ctx context.Context) (*fsm.View, error) {
	return s.viewBy(ctx, s.store.View)
}

// read reads the store with the consistency that the caller wants.
func (s *Server) read(ctx context.Context) (*fsm.View, error) { return s.viewBy(ctx, s.readStore) }

func (s *Server) viewBy(ctx context.Context, read func(context.Context) (*fsm.View, error)) (*fsm.View, error) {
	ctx, cancel := forStore(ctx)
	defer cancel()
	v, err := read(ctx)
	if err != nil {
		e := unavailable(err)
		e.NotExecuted = true
		return nil, e
	}
	return v, nil
}

// forStore returns a context that ends after storeTimeout at the latest.  Most callers of this
// project wait for less, and then it is ctx itself.
func forStore(ctx context.Context) (context.Context, context.CancelFunc) {
	if d, ok := ctx.Deadline(); ok && time.Until(d) <= storeTimeout {
		return ctx, func() {}
	}
	return patience.Limit(ctx, storeTimeout)
}

// apply runs a command on behalf of the caller; its error is for the caller.
func (s *Server) apply(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	if err := s.admit(ctx, &c); err != nil {
		return fsm.Result{}, err
	}
	return s.commit(ctx, c)
}

// admit checks that the caller may run a command, and notes in it who the caller is.
func (s *Server) admit(ctx context.Context, c *fsm.Command) error {
	if n := size(c); n > maxCommandBytes {
		return python.ValueError.New("%d bytes of names and tags: want at most %d", n, maxCommandBytes)
	}
	if err := s.guard.permit(ctx, c); err != nil {
		return err
	}
	return identify(ctx, c)
}

// commit runs a command that was admitted, or that stands for one.
func (s *Server) commit(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	ctx, cancel := forStore(ctx)
	defer cancel()
	r, err := s.store.Apply(ctx, c)
	if err != nil && strings.Contains(err.Error(), fsm.ErrUnknownCommand.Error()) {
		// A leader of an earlier version cannot decode c.  Errors come from there as texts.
		r, err = fsm.Result{Code: fsm.FormatNeeded}, nil
	} else if err == nil && r.Code == fsm.FormatNeeded && s.awaitFormat(ctx, c.Kind.Format()) {
		r, err = s.store.Apply(ctx, c)
	}
	if err != nil {
		return fsm.Result{}, unavailable(err)
	}
	switch r.Code {
	case fsm.Forgotten:
		return r, python.PyroError.New("this call was answered before, and the answer is forgotten")
	case fsm.FormatNeeded:
		return r, python.NamingError.New("%supdate all nodes", textOldNodes)
	case fsm.LeaseEnded:
		return r, python.NamingError.New("%s%s", textLeaseEnded, c.Lease.ID)
	}
	if s.leader != nil && c.Session != "" { // the client numbers its changes, so it is one of this project
		leaderwrite.TellLeader(ctx, s.leader())
	}
	s.changed(ctx, &c, &r)
	return r, nil
}

// maxCommandBytes bounds what one change brings into the log, well below the bound of the store: a
// change that no store takes would look like a node that cannot answer, and its caller would try
// the others.
const maxCommandBytes = 256 << 10

// size is about what c takes in the log.
func size(c *fsm.Command) int {
	n := entrySize(c.Name, c.URI, c.Tags) + len(c.Settings) + len(c.Member.ID) + len(c.Member.URI) + len(c.Member.Zone)
	for _, r := range c.Registrations {
		n += entrySize(r.Name, r.URI, r.Tags)
	}
	for i := range c.Steps {
		n += size(&c.Steps[i])
	}
	for _, name := range c.Names {
		n += len(name) + 4
	}
	return n
}

func entrySize(name, uri string, tags []string) int {
	n := len(name) + 4 + len(uri)
	for _, tag := range tags {
		n += len(tag) + 4
	}
	return n
}

// reasonAnnotation has the reason for a change, as UTF-8 text.  The history keeps it.
const (
	reasonAnnotation = "PCRS"
	maxReasonBytes   = 1024 // bytes
)

// identify notes who sent the command and why, and the number that its client gave it.
func identify(ctx context.Context, c *fsm.Command) error {
	if !core.IsServed(ctx) {
		return nil
	}
	reason, _ := core.RequestAnnotation(ctx, reasonAnnotation)
	c.Actor, c.Reason = cmp.Or(core.CallerName(ctx), c.Actor), cmp.Or(reason, c.Reason)
	if len(c.Reason) > maxReasonBytes {
		return python.ValueError.New("a reason of %d bytes: want at most %d", len(c.Reason), maxReasonBytes)
	}
	number, err := leaderwrite.Of(ctx)
	if err != nil {
		return err
	}
	c.Session, c.Sequence, c.Floor = number.Session, number.Sequence, number.Floor
	return nil
}

// Prepare is what the leader does to a command before it enters the log: names that a regular
// expression matches are looked up in v, which must be the state that the command will be applied
// to.
func Prepare(v *fsm.View, c fsm.Command) (fsm.Command, error) {
	if c.Kind != fsm.KindRemoveMatching {
		return c, nil
	}
	p, err := compile(c.Name)
	if err != nil {
		return c, err
	}
	names, err := p.filter(namesWithPrefix(v, ""))
	if err != nil {
		return c, err
	}
	c.Kind, c.Name, c.Names = fsm.KindRemove, "", names
	return c, nil
}

func namesWithPrefix(v *fsm.View, prefix string) (names []string) {
	for e := range v.Entries(prefix) {
		names = append(names, e.Name)
	}
	for g := range v.Groups(prefix) {
		names = append(names, g.Name)
	}
	return names
}

func (s *Server) ping(ctx context.Context, _ []any) (any, error) {
	_, err := s.view(ctx)
	return nil, err
}

func (s *Server) count(ctx context.Context, _ []any) (any, error) {
	v, err := s.read(ctx)
	if err != nil {
		return nil, err
	}
	return v.Count() + len(s.replicatedOnly(v, "")) + 1, nil
}

// found is a name as callers see it: an entry, a group, or what the node makes up.
type found struct {
	name string
	uri  string
	tags []string
}

// find returns what name stands for, and the revision of its last change.
func (s *Server) find(v *fsm.View, name string) (f found, revision uint64, ok bool) {
	if name == ObjectID {
		return s.own(), 0, true
	}
	if isReplicated(v, name) {
		return found{name, s.replicatedHere(name).String(), nil}, revisionOf(v, name), true
	}
	if e, ok := v.Entry(name); ok {
		return found{name, e.URI, e.Tags}, e.Modified, true
	}
	if g, ok := v.Group(name); ok {
		return found{name, pick(&g).URI, g.Tags}, g.Version, true
	}
	if s.isEvents(name) {
		return found{name, s.eventsURI(name), []string{serviceTags[name]}}, 0, true
	}
	return found{}, 0, false
}

// serviceTags are the metadata of what every node has.
var serviceTags = map[string]string{EventsID: eventsTag, BusID: "class:pyro_cluster.MessageBus"}

// isEvents reports whether name, if it is not registered, is that of the nodes' event servers, or
// of their message bus.
func (s *Server) isEvents(name string) bool {
	return serviceTags[name] != "" && s.events != python.URI{}
}

// eventsURI returns the event server, or the message bus, of this node.
func (s *Server) eventsURI(name string) string {
	uri := s.events
	uri.Object = name
	return uri.String()
}

// eventServers returns those of all nodes, or their message buses, this node's first.
func (s *Server) eventServers(v *fsm.View, name string) []fsm.Member {
	own := s.eventsURI(name)
	members := []fsm.Member{{ID: own, URI: own}}
	for _, n := range v.Nodes() {
		if uri := "PYRO:" + name + "@" + n.PyroAddress; uri != own && n.PyroAddress != "" {
			members = append(members, fsm.Member{ID: uri, URI: uri})
		}
	}
	return members
}

func (s *Server) own() found { return found{ObjectID, s.uri.String(), []string{ownTag}} }

// all goes through every name that begins with prefix, in the order of the names.
func (s *Server) all(v *fsm.View, prefix string) iter.Seq[found] {
	var others []found // what is no entry
	for g := range v.Groups(prefix) {
		others = append(others, found{g.Name, pick(&g).URI, g.Tags})
	}
	if replicated := s.replicatedOnly(v, prefix); replicated != nil {
		others = append(others, replicated...)
		slices.SortFunc(others, func(a, b found) int { return strings.Compare(a.name, b.name) })
	}
	if strings.HasPrefix(ObjectID, prefix) {
		at, _ := slices.BinarySearchFunc(others, ObjectID, func(f found, id string) int { return strings.Compare(f.name, id) })
		others = slices.Insert(others, at, s.own())
	}
	return func(yield func(found) bool) {
		rest := others
		for e := range v.Entries(prefix) {
			for ; len(rest) > 0 && rest[0].name < e.Name; rest = rest[1:] {
				if !yield(rest[0]) {
					return
				}
			}
			if !yield(found{e.Name, e.URI, e.Tags}) {
				return
			}
		}
		for _, f := range rest {
			if !yield(f) {
				return
			}
		}
	}
}

// pick chooses the member that works if the others stand by.  Else it chooses one at random, in
// proportion to the weights: of those alive, or of all when none is.
func pick(g *fsm.Group) fsm.Member {
	if m, ok := g.Primary(); ok {
		return m
	}
	members := g.Members
	alive := func(m fsm.Member) bool { return m.Health == fsm.Alive }
	total := totalWeight(members, alive)
	if total == 0 {
		alive = func(fsm.Member) bool { return true }
		total = totalWeight(members, alive)
	}
	if total == 0 {
		return fsm.Member{}
	}
	n := rand.IntN(total)
	for _, m := range members {
		if !alive(m) {
			continue
		}
		if n -= weight(m); n < 0 {
			return m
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

func (s *Server) lookup(ctx context.Context, args []any) (any, error) {
	if err := python.CheckHashable(args[0]); err != nil {
		return nil, err
	}
	name, ok := args[0].(string)
	if !ok {
		return nil, typeError("can only concatenate str (not \"%s\") to str", python.ClassName(args[0]))
	}
	withTags := python.Truth(args[1])
	if info := core.CallInfoFrom(ctx); withTags && info != nil && info.Serializer == "marshal" {
		return nil, python.ValueError.New("unmarshallable object: marshal cannot send a URI inside of a tuple; use another serializer")
	}
	if err := s.guard.checkLookup(ctx, name); err != nil {
		return nil, err
	}
	v, err := s.read(ctx)
	if err != nil {
		return nil, err
	}
	f, revision, ok := s.find(v, name)
	if !ok {
		return nil, unknownName(name)
	}
	uri, err := python.ParseURI(f.uri)
	if err != nil {
		return nil, asPyroError(err)
	}
	if uri.Protocol == python.ProtocolObject && name != ObjectID && !s.isEvents(name) && s.route.takes(ctx, name) {
		uri = *s.router.Load()
		uri.Object = name
	}
	switch {
	case args[1] == any(withRevision):
		return python.Tuple{uri, tagsFor(isPyro4(ctx), f.tags), revision}, nil
	case withTags:
		return python.Tuple{uri, tagsFor(isPyro4(ctx), f.tags)}, nil
	}
	return uri, nil
}

// tagsFor returns the tags as the caller's Pyro has them: a list in Pyro4, a set in Pyro5.
func tagsFor(pyro4 bool, tags []string) any {
	if pyro4 {
		return tags
	}
	return tagSet(tags)
}

func tagSet(tags []string) python.Set {
	set := make(python.Set, len(tags))
	for i, tag := range tags {
		set[i] = tag
	}
	return set
}

// listing is the dict that list and yplookup return, in the order of the names.
type listing struct {
	names    iter.Seq[found] // always the same names
	withTags bool
	blocks   []string // the same names, for a caller that has asked for [inBlocks]
	pyro4    bool     // the caller is a program of Pyro4
}

// MarshalPython implements [python.Marshaler].
func (l *listing) MarshalPython() (any, error) {
	d := python.Dict{}
	for f := range l.names {
		var value any = f.uri
		if l.withTags {
			value = python.Tuple{f.uri, tagsFor(l.pyro4, f.tags)}
		}
		d = append(d, python.Pair{Key: f.name, Value: value})
	}
	return d, nil
}

// WriteMsgpack implements [python.MsgpackMarshaler].
func (l *listing) WriteMsgpack(w *python.MsgpackWriter) {
	if l.blocks != nil {
		l.writeBlocks(w)
		return
	}
	count, bytes := 0, 5
	for f := range l.names {
		count++
		bytes += len(f.name) + len(f.uri) + 2*6
		for _, tag := range f.tags {
			bytes += len(tag) + 5
		}
	}
	w.Grow(bytes)
	w.Dict(count)
	for f := range l.names {
		w.Text(f.name)
		if !l.withTags {
			w.Text(f.uri)
			continue
		}
		w.List(2)
		w.Text(f.uri)
		w.List(len(f.tags))
		for _, tag := range f.tags {
			w.Text(tag)
		}
	}
}

func (l *listing) writeBlocks(w *python.MsgpackWriter) {
	w.Grow(len(l.blocks) * blockBytes * 9 / 8)
	w.List(len(l.blocks))
	for _, block := range l.blocks {
		w.Text(block)
	}
}

func (s *Server) list(ctx context.Context, args []any) (any, error) {
	if isPyro4(ctx) {
		return s.list4(ctx, args)
	}
	withTags, err := listArgs(args)
	if err != nil {
		return nil, err
	}
	if python.Truth(args[0]) && python.Truth(args[1]) {
		return nil, errFilters()
	}
	return s.listMatching(ctx, args[0], args[1], withTags)
}

func errFilters() error { return python.ValueError.New("you can only filter on one thing at a time") }

// listMatching returns the names that one of the filters selects, or all.
func (s *Server) listMatching(ctx context.Context, prefix, regex, withTags any) (any, error) {
	if !python.Truth(prefix) && python.Truth(regex) {
		p, err := regexArg(regex)
		if err != nil {
			return nil, err
		}
		return s.listed(ctx, withTags, filter{pattern: &p})
	}
	from := ""
	if python.Truth(prefix) {
		text, err := prefixArg(prefix)
		if err != nil {
			return nil, err
		}
		from = text
	}
	return s.listed(ctx, withTags, filter{prefix: from})
}

// listed returns those of the selected names that the caller may see.
func (s *Server) listed(ctx context.Context, withTags any, sel filter) (any, error) {
	v, err := s.read(ctx)
	if err != nil {
		return nil, err
	}
	if sel.sees, err = s.guard.seen(ctx); err != nil {
		return nil, err
	}
	return sel.answer(ctx, s.all(v, sel.prefix), withTags, &s.pager)
}

func prefixArg(v any) (string, error) {
	prefix, ok := v.(string)
	if !ok {
		return "", typeError("startswith first arg must be str or a tuple of str, not %s", python.ClassName(v))
	}
	return prefix, nil
}

func regexArg(v any) (pattern, error) {
	if err := python.CheckHashable(v); err != nil {
		return pattern{}, err
	}
	expr, ok := v.(string)
	if !ok {
		return pattern{}, typeError("first argument must be string or compiled pattern")
	}
	return compile(expr)
}

func (s *Server) yplookup(ctx context.Context, args []any) (any, error) {
	all, some := args[0], args[1]
	if python.Truth(all) && python.Truth(some) {
		return nil, python.ValueError.New("you can't use meta_all or meta_any at the same time")
	}
	return s.listTagged(ctx, all, some, args[2])
}

// listTagged returns the names that have all of some tags, or any of some.
func (s *Server) listTagged(ctx context.Context, all, some, withTags any) (any, error) {
	switch {
	case python.Truth(all):
		tags, others, err := searchArg("metadata_all", all)
		if err != nil {
			return nil, err
		}
		return s.listed(ctx, withTags, filter{accept: func(f found) bool { return others == 0 && common(tags, f.tags) == len(tags) }})
	case python.Truth(some):
		tags, _, err := searchArg("metadata_any", some)
		if err != nil {
			return nil, err
		}
		return s.listed(ctx, withTags, filter{accept: func(f found) bool { return common(tags, f.tags) > 0 }})
	}
	return &listing{names: slices.Values[[]found](nil)}, nil
}

// common counts what is in both of two sorted slices without duplicates.
func common(a, b []string) int {
	n := 0
	for len(a) > 0 && len(b) > 0 {
		switch c := strings.Compare(a[0], b[0]); {
		case c < 0:
			a = a[1:]
		case c > 0:
			b = b[1:]
		default:
			n, a, b = n+1, a[1:], b[1:]
		}
	}
	return n
}

func (s *Server) setMetadata(ctx context.Context, args []any) (any, error) {
	name, err := nameArg("name", args[0])
	if err != nil {
		return nil, err
	}
	tags, err := tagsArg(args[1])
	if err != nil {
		return nil, err
	}
	if name == ObjectID {
		return nil, nil
	}
	c := fsm.Command{Kind: fsm.KindSetTags, Name: name, Tags: tags}
	if err := s.admit(ctx, &c); err != nil {
		return nil, err
	}
	if err := s.convertToGroups(ctx, &c, groupsOf(tags)); err != nil {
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
	if group == ObjectID {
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
	if err := s.admit(ctx, &c); err != nil { // before the caller is told of the group's contract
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
		if c, err = agree(v, c, contract, python.Truth(args[8])); err != nil {
			return nil, err
		}
	}
	r, err := s.apply(ctx, keptBy(lease, c))
	switch {
	case err != nil:
		return nil, err
	case r.Code == fsm.ConditionFailed:
		return nil, python.NamingError.New("%s%s has changed", textConflict, group)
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

// styleArg returns the command that joins a group in which all members serve ("" or "all"), or one
// of them while the others stand by ("primary").
func styleArg(v any) (fsm.Kind, error) {
	switch style, err := optionalText("style", v); {
	case err != nil:
		return 0, err
	case style == "", style == "all":
		return fsm.KindJoin, nil
	case style == stylePrimary:
		return fsm.KindJoinPrimary, nil
	default:
		return 0, python.ValueError.New("style is %q, want all or primary", style)
	}
}

const stylePrimary = "primary"

func (s *Server) leave(ctx context.Context, args []any) (any, error) {
	group, err := nameArg("group", args[0])
	if err != nil {
		return nil, err
	}
	member := args[1]
	if uri, ok := member.(python.URI); ok {
		member = uri.String()
	}
	id, err := nameArg("member", member)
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

// memberID returns the id of the member that is called by its id or its URI.  What is neither is
// taken for an id.
func memberID(g fsm.Group, idOrURI string) string {
	id := idOrURI
	for _, m := range g.Members {
		if m.ID == idOrURI {
			return m.ID
		}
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
	if err := s.guard.checkLookup(ctx, name); err != nil {
		return nil, err
	}
	v, err := s.read(ctx)
	if err != nil {
		return nil, err
	}
	g, err := s.group(v, name)
	if err != nil {
		return nil, err
	}
	return groupDict(&g), nil
}

// group returns what name stands for as a group, that of a single object too.
func (s *Server) group(v *fsm.View, name string) (fsm.Group, error) {
	if isReplicated(v, name) {
		return s.takers(v, name), nil
	}
	if g, ok := v.Group(name); ok {
		return g, nil
	}
	f, _, ok := s.find(v, name)
	if !ok {
		return fsm.Group{}, unknownName(name)
	}
	e, registered := v.Entry(name)
	if !registered && s.isEvents(name) {
		return fsm.Group{Name: name, Version: v.Revision(), Members: s.eventServers(v, name)}, nil
	}
	return fsm.Group{Name: name, Version: e.Modified, Members: []fsm.Member{{ID: f.uri, URI: f.uri}}}, nil
}

func groupDict(g *fsm.Group) map[string]any {
	primary, one := g.Primary()
	list := make([]any, len(g.Members))
	for i, m := range g.Members {
		list[i] = map[string]any{
			"id": m.ID, "uri": m.URI, "zone": m.Zone, "weight": weight(m), "alive": m.Health == fsm.Alive, "reason": m.Reason,
			"standby": one && m.ID != primary.ID,
		}
	}
	return map[string]any{"name": g.Name, "version": g.Version, "members": list}
}

// revisionOf returns the revision of the last change of a name, for conditions, or 0 if no
// condition can be on it.
func revisionOf(v *fsm.View, name string) uint64 {
	if e, ok := v.Entry(name); ok {
		return e.Modified
	}
	g, _ := v.Group(name)
	return g.Version
}

// keptBy returns a command that does what c does, and has the lease keep it.  Without a lease it is
// c.
func keptBy(lease string, c fsm.Command) fsm.Command {
	switch {
	case lease == "":
		return c
	case c.Kind == fsm.KindTransact:
		c.Lease.ID = lease
		return c
	}
	return fsm.Command{Kind: fsm.KindTransact, Lease: fsm.Lease{ID: lease}, Steps: []fsm.Command{c}}
}

// formatWindow is for how long awaitFormat waits.
const formatWindow = 500 * time.Millisecond

// awaitFormat waits until the cluster takes commands of a format, which it does as soon as all
// nodes can read them.  That may be a moment after a new cluster has begun to serve.
func (s *Server) awaitFormat(ctx context.Context, format uint8) bool {
	ctx, cancel := context.WithTimeout(ctx, formatWindow)
	defer cancel()
	v, err := s.store.Next(ctx, 0)
	for err == nil && v.Format() < format {
		v, err = s.store.Next(ctx, v.Revision())
	}
	return err == nil
}

// errDraining ends the calls that wait, when the node is to stop.
var errDraining = errors.New("the node stops")

// Redirect makes lookups of the names of [ServerOptions].Route lead to another node, whose name
// server is at that URI.  It is for a node that is about to stop.
func (s *Server) Redirect(to python.URI) { s.router.Store(&to) }

// Drain makes calls that wait for something end, so that their callers go to another node.
func (s *Server) Drain() { s.drain(errDraining) }

// maxWait bounds how long a call waits for something.
const maxWait = 30 * time.Second

// waiting returns a context for a call that waits for something.  It ends after d, at most maxWait,
// and when the node is to stop.
func (s *Server) waiting(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, min(d, maxWait))
	stop := context.AfterFunc(s.draining, cancel)
	return ctx, func() { stop(); cancel() }
}
