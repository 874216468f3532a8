package nameserver

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

const (
	// MinAutoclean is the minimum of [Cleaner].Every, as in Pyro5.
	MinAutoclean = 3 * time.Second
	// cleanAfter is how long a server must be unreachable, as in Pyro5.
	cleanAfter = 20 * time.Second
)

// Cleaner removes names whose server has been unreachable for 20 s (Pyro5's NS_AUTOCLEAN).  A
// member that joined by a tag of such a name leaves its group with it.  [Prober] and [Reaper]
// handle all other members.
//
// As in Pyro5, a name counts as alive if its address accepts a connection, so a server may be too
// busy to answer.  Names without an address stay, and so do names that are registered again in the
// meantime.  A dead server's name therefore stays while a proxy accepts connections for it.  A name also
// stays while DNS neither resolves nor denies its host, whereas NXDOMAIN counts as unreachable.
type Cleaner struct {
	Store  Store
	Leader Leadership        // only the leader cleans
	Every  time.Duration     // time between two checks of all servers; zero or less disables it
	Proxy  core.ProxyOptions // see [Prober].Proxy
	Logger *slog.Logger      // gets each name that was removed; nil discards

	probe func(ctx context.Context, uri python.URI) error // for tests
}

// Run works while the node is the leader, until ctx ends, and returns ctx's cause.
func (c *Cleaner) Run(ctx context.Context) error {
	run := *c
	run.Logger = loggerOr(c.Logger)
	if run.probe == nil {
		run.probe = newProbeClient(c.Proxy).reach
	}
	if run.Every <= 0 {
		<-ctx.Done()
	}
	since := map[string]time.Time{} // since when each server has been unreachable, by address
	interval := max(run.Every, MinAutoclean)
	deadline.Sleep(ctx, interval) // servers may be starting together with this node
	runOnLeader(ctx, run.Leader, interval, func(ctx context.Context) {
		if err := run.round(ctx, since); err != nil && ctx.Err() == nil {
			run.Logger.LogAttrs(ctx, slog.LevelWarn, "names of dead servers stay for now", slog.Any("error", err))
		}
	}, func() { clear(since) })
	return context.Cause(ctx)
}

// round checks all servers once, and removes the names of those that have been unreachable for
// cleanAfter.
func (c *Cleaner) round(ctx context.Context, since map[string]time.Time) error {
	v, err := viewStore(ctx, c.Store)
	if err != nil {
		return err
	}
	c.probeAll(ctx, v, since)
	for e := range v.Entries("") {
		uri, ok := addressed(&e)
		if began, gone := since[protocol.Location(uri)]; !ok || !gone || time.Since(began) < cleanAfter {
			continue
		}
		if err := c.remove(ctx, &e); err != nil {
			return err
		}
	}
	return nil
}

// addressed returns the URI of an entry, if it has the address of a server.
func addressed(e *fsm.Entry) (python.URI, bool) {
	uri, err := python.ParseURI(e.URI)
	return uri, err == nil && uri.Protocol == "PYRO" && uri.Host != ""
}

// probeAll probes the servers of all names, and records in since when each became unreachable.
func (c *Cleaner) probeAll(ctx context.Context, v *fsm.View, since map[string]time.Time) {
	servers := map[string]python.URI{}
	for e := range v.Entries("") {
		if uri, ok := addressed(&e); ok {
			uri.Object = daemonID
			servers[protocol.Location(uri)] = uri
		}
	}
	maps.DeleteFunc(since, func(at string, _ time.Time) bool { _, ok := servers[at]; return !ok })
	var mu sync.Mutex // guards since
	inParallel(slices.Collect(maps.Keys(servers)), func(_ int, at string) {
		result := classifyProbe(c.probe(ctx, servers[at]))
		mu.Lock()
		defer mu.Unlock()
		_, known := since[at]
		switch {
		case result == probeAlive || result == probeMissing:
			delete(since, at)
		case result == probeInconclusive: // The server may be back by now.
			delete(since, at)
		case !known:
			since[at] = time.Now()
		}
	})
}

// remove removes a name, unless it has changed.
func (c *Cleaner) remove(ctx context.Context, e *fsm.Entry) error {
	r, err := applyToStore(ctx, c.Store, fsm.Command{
		Kind: fsm.KindTransact, Actor: "autoclean", Reason: "its server has been out of reach for " + cleanAfter.String(),
		Conditions: []fsm.Condition{{Name: e.Name, Revision: e.Modified}},
		Steps:      []fsm.Command{{Kind: fsm.KindRemove, Names: []string{e.Name}}},
	})
	if err == nil && r.Code == fsm.OK {
		c.Logger.LogAttrs(ctx, slog.LevelInfo, "a name was removed, since its server is out of reach", slog.String("name", e.Name), slog.String("uri", e.URI))
	}
	return err
}
