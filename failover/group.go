package failover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/namerules"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/outcomes"
)

const (
	// fetchTimeout bounds one request to the resolver.  Calls that wait for it have their own
	// deadlines, usually shorter.
	fetchTimeout = 10 * time.Second
	// refetchDelay is the minimum interval between fetches that failed calls trigger.
	refetchDelay = 100 * time.Millisecond
	// staleLimit is how long a list with an older version is ignored as coming from a lagging node.
	// If the newer version does not reappear within this time, the registry was restored from a
	// backup.
	staleLimit = 30 * time.Second
	// idleAfter is how long a fetch may be overdue before the member list counts as outdated.  Only
	// calls start fetches, so this happens to an idle proxy.
	idleAfter = time.Second
	// freshWait is how long calls wait for an outdated list to be replaced.  Then they use it, since
	// the resolver may be down.
	freshWait = 500 * time.Millisecond
)

// ErrNoMembers is wrapped by the [CallError] of a call to a group that has no members.
var ErrNoMembers = errors.New("the group has no members")

// ErrUnreachable is wrapped by the [CallError] of a call that no member received in the time of
// [Options].ReachTimeout.
var ErrUnreachable = errors.New("no member can be reached")

// Member is one replica of a group.
type Member struct {
	ID     string     // identity in the hashing of keys; empty means the URI
	URI    python.URI // a PYRO URI
	Zone   string
	Weight int  // relative share of the calls and of the keys; 0 means 1
	Alive  bool // result of the name server's health check; other members are tried last
	// Standby members get no calls while another member is active.
	Standby bool
}

// Group is a group reference: the members at one version.
type Group struct {
	Name    string
	Version uint64 // grows with every change
	Members []Member
}

// Resolver finds the members of a group.
type Resolver interface {
	// Group returns the members; it must end soon after ctx does.  The caller does not change what
	// it returns.
	Group(ctx context.Context, name string) (Group, error)
}

// Follower is a [Resolver] that supports long polling.  While calls are made, the proxy keeps a
// poll open, and so sees each change at once.
type Follower interface {
	Resolver
	// GroupAfter is like Group, but returns only when the group has a later version than the given
	// one, or after some seconds, or when ctx has ended.
	GroupAfter(ctx context.Context, name string, version uint64) (Group, error)
}

// Static returns a resolver whose group always has these members, whatever its name.
func Static(uris ...python.URI) Resolver {
	members := make(static, len(uris))
	for i, uri := range uris {
		members[i] = Member{ID: uri.String(), URI: uri, Alive: true}
	}
	return members
}

type static []Member

func (s static) Group(_ context.Context, name string) (Group, error) {
	return Group{Name: name, Members: s}, nil
}

// view is an immutable member list, with the state of each member.
type view struct {
	version    uint64
	installed  int64
	listed     []Member // the resolver's list, from which the candidates were made
	candidates []candidate
	members    []Member // the candidates as a [Picker] sees them; nil without one
	subset     int      // the first subset candidates get all calls while any of them is healthy
}

type candidate struct {
	*replica
	tier    int // 0 is called first, see currentTier
	weight  int
	chance  float64 // probability of being in the subset; 1 unless chosen at random
	hash    uint64  // hash of the member's ID, for calls by key
	member  *Member
	isSpare bool // it is outside the proxy's subset
}

// fetch is a request to the resolver, whose result any number of calls wait for.
type fetch struct {
	done chan struct{}
	err  error // set before done is closed
}

// refresh fetches the list in the background if it is due.  With a Follower, the fetch waits for a
// change.
func (p *Proxy) refresh(now int64) {
	if now >= p.due.Load() {
		p.startFetch()
	}
}

// awaitFresh waits for the fetch that replaces an outdated list, whose members may have left or
// become standbys.  It uses at most a quarter of the call's remaining time.
func (c *call) awaitFresh(ctx context.Context, now int64) {
	p := c.p
	p.mu.Lock()
	f, wait := p.fetch, time.Duration(p.freshBy.Load()-now)
	p.mu.Unlock()
	if f == nil {
		return
	}
	select {
	case <-f.done:
	case <-ctx.Done():
	case <-time.After(c.bound(4*wait) / 4):
	}
}

// firstMembers waits until there is a list of members.
func (p *Proxy) firstMembers(ctx context.Context) error {
	f := p.startFetch()
	if f == nil {
		return core.ErrClosed
	}
	if p.view.Load() != nil {
		return nil // another fetch got the list meanwhile, so f may be a long poll
	}
	select {
	case <-f.done:
	case <-ctx.Done():
		return fmt.Errorf("find members: %w", endOf(ctx))
	}
	switch {
	case p.view.Load() != nil:
		return nil
	case p.life.Err() != nil:
		return core.ErrClosed
	}
	return fmt.Errorf("find members: %w", cmp.Or(f.err, ErrNoMembers))
}

// refetch renews the list after a failure, unless that was just done.
func (p *Proxy) refetch(now int64) {
	isDue := func() bool { return now-p.fetched.Load() >= int64(min(refetchDelay, p.opts.Refresh)) }
	if !isDue() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if isDue() { // Another call may have made a whole fetch while this one waited for the lock.
		p.startFetchLocked()
	}
}

// startFetch returns the fetch in progress, and starts one if there is none.  It returns nil if the
// proxy is closed.
func (p *Proxy) startFetch() *fetch {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.startFetchLocked()
}

func (p *Proxy) startFetchLocked() *fetch {
	if p.fetch != nil {
		return p.fetch
	}
	f := &fetch{done: make(chan struct{})}
	now := p.now()
	outdated := p.view.Load() != nil && now-max(p.due.Load(), p.settled) > int64(idleAfter)
	if outdated {
		// freshBy must be set before due.  Otherwise a concurrent call could see neither a due fetch
		// nor a reason to wait, and would use the outdated list.
		p.freshBy.Store(now + int64(freshWait))
	}
	p.fetched.Store(now)
	p.due.Store(now + int64(p.opts.Refresh))
	started := p.backgroundLocked(fetchTimeout, func(ctx context.Context) {
		g, err := p.members(ctx, outdated)
		f.err = err
		isAwaited := p.view.Load() == nil && namerules.MayReturn(err) // needs no log: calls retry the lookup, and return its error
		if err != nil && !isAwaited && p.life.Err() == nil {
			p.opts.Logger.LogAttrs(ctx, slog.LevelWarn, "members not renewed", slog.String("group", p.group), slog.Any("error", err))
		}
		p.finishFetch(f, g)
		if outdated && err == nil && p.follower != nil {
			p.startFetch() // a long poll, which spares the next calls the wait
		}
	})
	if !started {
		return nil
	}
	p.fetch = f
	return f
}

// members asks the resolver.  When there is a current list, it may wait for a change.
func (p *Proxy) members(ctx context.Context, outdated bool) (Group, error) {
	ctx = outcomes.WithFailures(ctx, &p.failures)
	if v := p.view.Load(); v != nil && p.follower != nil && !outdated {
		return p.follower.GroupAfter(ctx, p.group, v.version)
	}
	return p.resolver.Group(ctx, p.group)
}

func (p *Proxy) finishFetch(f *fetch, g Group) {
	p.mu.Lock()
	p.fetch, p.settled = nil, p.now()
	if p.follower != nil && f.err == nil {
		p.due.Store(p.fetched.Load() + int64(refetchDelay))
	}
	if f.err == nil && !p.closed {
		p.installLocked(g)
	}
	p.freshBy.Store(0)
	p.mu.Unlock()
	close(f.done)
}

// installLocked makes g the current list, and retires the replicas that have left.
//
// It ignores a list that is older than the current one, which comes from a lagging node.  It also
// ignores an empty list: calls to members that are gone fail no worse than calls to none, and
// members that were wrongly declared dead still serve.
func (p *Proxy) installLocked(g Group) {
	now, old := p.now(), p.view.Load()
	if len(g.Members) == 0 {
		return
	}
	if old != nil && g.Version < old.version && now-old.installed < int64(staleLimit) {
		return
	}
	if old != nil && slices.Equal(g.Members, old.listed) {
		renewed := *old
		renewed.version, renewed.installed = g.Version, now
		p.view.Store(&renewed)
		return
	}
	known := make(map[python.URI]*replica, len(g.Members))
	if old != nil {
		for _, c := range old.candidates {
			known[c.uri] = c.replica
		}
	}
	next := &view{version: g.Version, installed: now, listed: slices.Clone(g.Members)}
	next.candidates = make([]candidate, 0, len(g.Members))
	listed := make(map[python.URI]bool, len(g.Members))
	for i, m := range next.listed {
		if listed[m.URI] || m.Standby {
			continue
		}
		listed[m.URI] = true
		r := known[m.URI]
		if r == nil {
			r = newReplica(m.URI, p.dial(m.URI))
			if old == nil && p.inherited != nil {
				p.inherited.restore(r)
			}
		}
		id := m.ID
		if id == "" {
			id = m.URI.String()
		}
		next.candidates = append(next.candidates, candidate{
			replica: r, tier: tierOf(m, p.opts.Zone), weight: max(m.Weight, 1), hash: hashOf(id), member: &next.listed[i],
		})
	}
	next.chooseSubset(p.opts.Subset, p.id)
	for i := 0; p.opts.Pick != nil && i < len(next.candidates); i++ {
		next.members = append(next.members, *next.candidates[i].member)
	}
	p.view.Store(next)
	for uri, r := range known {
		if !listed[uri] {
			p.retireLocked(r)
		}
	}
}

// retireLocked takes a replica out of service.  If it has calls in flight, the last one closes it.
func (p *Proxy) retireLocked(r *replica) {
	isEjected := r.ejected.Load() > untilPinged
	r.stopping.Store(!isEjected)
	// The flag is set before inflight is read, and leave does the reverse.  So at least one of the
	// two sees that r is both retired and idle.
	r.retired.Store(true)
	if r.inflight.Load() == 0 {
		p.disconnectLocked(r)
	} else {
		p.retired[r] = struct{}{}
	}
}

// leave ends a call's use of r.
func (p *Proxy) leave(r *replica) {
	if r.inflight.Add(-1) > 0 || !r.retired.Load() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, open := p.retired[r]; open && !p.closed {
		delete(p.retired, r)
		p.disconnectLocked(r)
	}
}

// disconnectLocked closes a retired replica in the background, since that waits for item streams
// and oneway calls.
func (p *Proxy) disconnectLocked(r *replica) {
	p.work.Go(func() {
		if e, ok := r.endpoint.(coreEndpoint); ok {
			e.awaitStreams(p.life)
		}
		if err := r.endpoint.Close(); err != nil {
			p.mu.Lock()
			p.lost = err
			p.mu.Unlock()
			p.opts.Logger.LogAttrs(p.life, slog.LevelWarn, "member left",
				slog.String("group", p.group), slog.String("member", r.uri.String()), slog.Any("error", err))
		}
	})
}
