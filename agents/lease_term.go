package agents

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// leaseTerm is a period during which a host holds its name, and so may run agents.
type leaseTerm struct {
	*Host
	uri      python.URI
	lease    *naming.Lease
	revision uint64 // revision of the host's entry
	end      context.CancelCauseFunc
	visits   sync.WaitGroup // the goroutines of hosted agents and of takeovers

	mu     sync.Mutex // guards what follows
	sites  map[string]site
	hosted map[string]*hostedAgent
	sent   map[string]string // signers of the agents that send has accepted and the watch has not reported yet
	left   map[string]uint64 // revisions at which agents have left, until the watch has caught up
}

// site is the entry of a live host.
type site struct {
	revision uint64
	uri      string
}

// errLeaseLost aborts the visits of a host that has lost its name.
var errLeaseLost = errors.New("agents: the host has lost its name")

// runLeaseTerm registers the host's name, and runs agents until the name is lost or ctx ends.
func (h *Host) runLeaseTerm(ctx context.Context, uri python.URI) (err error) {
	lease, err := h.names.Grant(ctx, h.opts.TTL)
	if err != nil {
		return err
	}
	defer func() {
		// If this fails, the lease expires by itself.
		late, cancel := context.WithTimeout(context.WithoutCancel(ctx), h.opts.TTL)
		defer cancel()
		_ = lease.Revoke(late)
	}()
	var own naming.Transaction
	own.Lease = lease
	own.If(h.name, 0)
	own.Register(h.name, uri, hostTag, firstStepTag)
	revision, err := h.names.Transact(ctx, &own)
	if errors.Is(err, naming.ErrConflict) {
		return errNameTaken
	}
	if err != nil {
		return err
	}
	held, cancel := lease.Context(ctx)
	defer cancel()
	held, end := context.WithCancelCause(held)
	t := &leaseTerm{
		Host: h, uri: uri, lease: lease, revision: revision, end: end,
		sites: make(map[string]site), hosted: make(map[string]*hostedAgent), left: make(map[string]uint64),
		sent: make(map[string]string),
	}
	h.setLeaseTerm(t)
	defer h.setLeaseTerm(nil)
	h.opts.Logger.Info("the host runs agents", slog.String("host", h.name))
	var loops sync.WaitGroup
	for _, loop := range []func(context.Context) error{t.followAgents, t.followHosts, t.sweepLoop} {
		loops.Go(func() { end(loop(held)) })
	}
	loops.Wait()
	t.visits.Wait()
	return context.Cause(held)
}

func (h *Host) setLeaseTerm(t *leaseTerm) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.leaseTerm = t
}

// check returns an error if the host may no longer act for its agents.  It reads the clock, because
// after a pause of the whole process it may run before any timer.
func (t *leaseTerm) check(ctx context.Context) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if t.lease.Left() == 0 {
		t.end(errLeaseLost)
		return errLeaseLost
	}
	return nil
}

// followAgents starts the agents that arrive, and those of an earlier host with this name.
func (t *leaseTerm) followAgents(ctx context.Context) error {
	t.visits.Go(func() { t.inherit(ctx, t.name) })
	for change, err := range t.names.Watch(ctx, naming.WatchOptions{Tag: atTag + t.name, After: t.revision, FromLeader: true}) {
		if err != nil {
			return err // changes were missed; the next lease term finds all agents
		}
		if id, ok := strings.CutPrefix(change.Name, prefix); ok {
			t.changed(ctx, id, change)
		}
	}
	return context.Cause(ctx)
}

// changed is called for each change of an agent that is here, or was before the change.
func (t *leaseTerm) changed(ctx context.Context, id string, change naming.Change) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.sent, id)
	if r := t.hosted[id]; r != nil {
		r.latest = change // usually the agent's own write, but it may have left and come back
		return
	}
	if change.Revision >= t.left[id] {
		last := t.left[id]
		delete(t.left, id)
		if change.Revision > last {
			t.arriveLocked(ctx, id, change)
		}
	}
}

// arriveLocked runs an agent, if the change has brought one here.
func (t *leaseTerm) arriveLocked(ctx context.Context, id string, change naming.Change) {
	if change.URI == "" || ctx.Err() != nil {
		return
	}
	record, err := parseRecord(change.Tags)
	if err != nil {
		t.opts.Logger.Error("the entry of an agent cannot be read", slog.String("agent", id), slog.Any("error", err))
		return
	}
	if record.at != t.name || record.Status.isFinal() {
		return
	}
	visits, abort := context.WithCancelCause(ctx)
	r := newHostedAgent(id, *record, change.Revision, abort)
	t.hosted[id] = r
	t.visits.Go(func() {
		defer abort(nil)
		t.runAgent(ctx, visits, r)
		t.depart(ctx, r)
	})
}

// depart forgets an agent that has left or ended.
func (t *leaseTerm) depart(ctx context.Context, r *hostedAgent) {
	t.mu.Lock()
	defer t.mu.Unlock()
	close(r.gone)
	delete(t.hosted, r.id)
	switch {
	case r.latest.Revision > r.revision:
		t.arriveLocked(ctx, r.id, r.latest)
	case r.latest.Revision < r.revision:
		t.left[r.id] = r.revision
	}
}

func (t *leaseTerm) hostedAgent(id string) *hostedAgent {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.hosted[id]
}

// followHosts tracks the live hosts, and takes over this host's share of the agents of dead ones.
func (t *leaseTerm) followHosts(ctx context.Context) error {
	revision, err := t.readHosts(ctx)
	if err != nil {
		return err
	}
	for change, err := range t.names.Watch(ctx, naming.WatchOptions{Tag: hostTag, After: revision}) {
		if err != nil {
			return err
		}
		t.mu.Lock()
		if change.URI != "" {
			t.sites[change.Name] = site{change.Revision, change.URI}
		} else {
			delete(t.sites, change.Name)
		}
		t.mu.Unlock()
		switch {
		case change.Name == t.name && change.Revision > t.revision:
			return errLeaseLost // somebody has removed or replaced the entry of this host
		case change.URI == "":
			t.visits.Go(func() { t.inherit(ctx, change.Name) })
		}
	}
	return context.Cause(ctx)
}

// inherit takes over this host's share of a dead host's agents, or all of them if that host had the
// same name.  After one TTL it looks for orphans: the hosts that should have taken them may have
// died too, or there were none.
func (t *leaseTerm) inherit(ctx context.Context, from string) {
	warn := func(err error) {
		if err != nil && ctx.Err() == nil {
			t.opts.Logger.Warn("agents of a host that has died may be taken over later", slog.String("host", from), slog.Any("error", err))
		}
	}
	warn(t.adopt(ctx, atTag+from, func(a Agent) bool { return from == t.name || t.isMine(a.ID) }))
	deadline.Sleep(ctx, t.opts.TTL)
	warn(t.findOrphans(ctx))
}

// findOrphans takes over all agents whose hosts are gone, and not just this host's share, since the
// other hosts may not know their signers.  It also takes the agents of an earlier host with this
// name that inherit has missed.
func (t *leaseTerm) findOrphans(ctx context.Context) error {
	return t.adopt(ctx, agentTag, func(a Agent) bool {
		if a.At == t.name {
			return t.hostedAgent(a.ID) == nil
		}
		_, lives := t.siteOf(a.At)
		return !lives
	})
}

// readHosts loads the live hosts, and returns the revision after which to watch for changes.
func (t *leaseTerm) readHosts(ctx context.Context) (uint64, error) {
	// Read the revision before the list.  Otherwise a change between the two would be in neither the
	// list nor the watch.
	revision, err := t.names.Revision(ctx)
	if err != nil {
		return 0, err
	}
	hosts, err := t.names.List(ctx, naming.Query{All: []string{hostTag}})
	if err != nil {
		return 0, err
	}
	for name := range hosts {
		e, err := t.names.Lookup(ctx, name)
		if errors.Is(err, naming.ErrUnknownName) {
			continue
		}
		if err != nil {
			return 0, err
		}
		t.mu.Lock()
		t.sites[name] = site{e.Revision, e.URI.String()}
		t.mu.Unlock()
	}
	return revision, nil
}

// isMine reports whether this host should take over an agent whose host has died.  The hosts divide
// the agents by rendezvous hashing, so that they do not all compete for the same ones.
func (t *leaseTerm) isMine(id string) bool {
	t.mu.Lock()
	sites := slices.Collect(maps.Keys(t.sites))
	t.mu.Unlock()
	best := t.name
	for _, name := range sites {
		if a, b := hashOf([]byte(id+" "+name)), hashOf([]byte(id+" "+best)); slices.Compare(a[:], b[:]) > 0 {
			best = name
		}
	}
	return best == t.name
}

// adoptAtOnce is how many agents are taken over at the same time.
const adoptAtOnce = 32

// adopt takes over the agents that have the tag and satisfy isWanted.  Ended agents come last.
// They do not run again, but their names must lead to a host that can return their states.
func (t *leaseTerm) adopt(ctx context.Context, tag string, isWanted func(Agent) bool) error {
	entries, err := t.names.List(ctx, naming.Query{All: []string{tag}})
	if err != nil {
		return err
	}
	var alive, ended []Agent
	for _, e := range entries {
		switch a, err := agentOf(e); {
		case err != nil || !isWanted(a):
		case !a.Status.isFinal():
			alive = append(alive, a)
		case a.At != t.name || e.URI != t.uri:
			ended = append(ended, a)
		}
	}
	var some sync.WaitGroup
	room := make(chan struct{}, adoptAtOnce)
	for _, a := range append(alive, ended...) {
		room <- struct{}{}
		some.Go(func() {
			defer func() { <-room }()
			if err := t.adoptOne(ctx, a.ID, a.At); err != nil && ctx.Err() == nil {
				t.opts.Logger.Warn("an agent is taken over later", slog.String("agent", a.ID), slog.Any("error", err))
			}
		})
	}
	some.Wait()
	return nil
}

// adoptOne takes over an agent, if it is still at from.  Unless it has ended, it starts when the
// watch reports the change.
func (t *leaseTerm) adoptOne(ctx context.Context, id, from string) error {
	e, err := t.names.Lookup(ctx, prefix+id)
	if errors.Is(err, naming.ErrUnknownName) {
		return nil
	}
	if err != nil {
		return err
	}
	r, err := parseRecord(e.Tags)
	if err != nil {
		return err
	}
	if r.at != from || (from == t.name && e.Revision > t.revision) {
		return nil
	}
	r.at = t.name
	if !r.Status.isFinal() {
		if t.opts.Signers[r.Signer] == nil {
			return nil
		}
		r.Tries++
		if r.Tries > maxTries {
			r.Status, r.Reason = Failed, fmt.Sprintf("%d hosts died while they ran it from the same state", maxTries)
		}
	}
	var take naming.Transaction
	take.If(t.name, t.revision)
	if from != t.name {
		take.If(from, 0)
	}
	take.If(prefix+id, e.Revision)
	if err := register(&take, id, r, t.uri); err != nil {
		return err
	}
	_, err = t.names.Transact(ctx, &take)
	if errors.Is(err, naming.ErrConflict) {
		return nil // another host has it, or the old one is back
	}
	return err
}

// maxTries is how many hosts may die during one step of an agent before it fails: it may be what
// kills them.
const maxTries = 50

func register(t *naming.Transaction, id string, r *record, uri python.URI) error {
	tags, err := r.tags()
	if err != nil {
		return err
	}
	t.Register(prefix+id, uri, tags...)
	return nil
}
