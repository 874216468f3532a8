package server

import (
	"context"
	"fmt"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/cluster/backups"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/events/broker"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
	"github.com/pyro-cluster/pyro-cluster/internal/node/nodemetrics"
	"github.com/pyro-cluster/pyro-cluster/internal/node/support"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/naming/nameserver"
)

// keepaliveTimeout returns how long a group member may be unresponsive before the router fails over.
// Zero selects the router's default of a second.
func keepaliveTimeout(p cluster.Profile) time.Duration {
	switch p {
	case cluster.ProfileLAN:
		return 300 * time.Millisecond
	case cluster.ProfileWAN:
		return 3 * time.Second
	}
	return 0
}

// serveClients registers the node's objects and starts accepting Pyro clients.
func (n *Node) serveClients(ctx context.Context, group *services) error {
	raft := n.raft.Load()
	n.names = nameserver.NewServer(raft.Gated(), nameserver.ServerOptions{
		URI: n.uri, Guard: n.guard, Leader: raft.LeaderAddress, Consistency: n.cfg.Consistency,
		Events: n.daemon.URI(events.ObjectID), Route: n.cfg.Route, Callers: n.callerReports(), Proxy: n.dial, Logger: n.log,
	})
	routed := newRegisteredGroups(n.metrics.routed, n.isRegistered)
	n.router = failover.NewRouter(n.names.Groups(), failover.Options{
		SilenceTimeout: keepaliveTimeout(n.cfg.Profile), MaxCrashes: n.cfg.MaxCrashes, Proxy: n.dial, Observer: routed, Logger: n.log,
	})
	if err := nodemetrics.NewRouter(n.metrics.registry, n.router.Clients); err != nil {
		return err
	}
	if err := n.openGateway(routed); err != nil {
		return err
	}
	adminServant := nameserver.AdminServant(n.names.Guarded(operator{admin{raft.Gated(), n.events}, n}))
	adminServant.Methods = append(adminServant.Methods, nameserver.IdentifyMethod(n.policy.Identify))
	adminServant.Methods = append(adminServant.Methods, n.drainMethods()...)
	adminServant.Methods = append(adminServant.Methods, n.guardMethods()...)
	adminServant.Methods = append(adminServant.Methods, n.statsMethods()...)
	adminServant.Methods = append(adminServant.Methods, n.metricsMethod())
	for id, servant := range map[string]*expose.Servant{
		naming.ObjectID:    n.names.Servant(),
		naming.AdminID:     adminServant,
		events.ObjectID:    n.events.Servant(),
		broker.BusID:       n.events.Bus(),
		conductor.ObjectID: n.conductor.Servant(),
		support.ObjectID:   support.Servant(n.cfg.Support.Log, n.cfg.Support.Settings, n.metrics.registry, n.aclKnown.CheckAdmin(n.guard)),
	} {
		n.auditMethods(id, servant)
		if _, err := n.daemon.Register(id, servant, expose.Options{Intercept: n.spans.Serve(id)}); err != nil {
			return err
		}
	}
	group.Go(func() {
		if err := n.daemon.Serve(context.WithoutCancel(ctx)); err != nil { // shutdown ends it
			group.cancel(fmt.Errorf("serve clients: %w", err))
		}
	})
	return nil
}

// startBackground starts the loops that run until ctx ends.  The only errors ignored here are those
// caused by the end of ctx.
func (n *Node) startBackground(ctx context.Context, group *services) {
	raft := n.raft.Load()
	gated := raft.Gated()
	group.Go(func() { n.installACL(ctx) })
	group.Go(func() { n.policy.ExpelRevoked(ctx, n.daemon) })
	group.Go(func() { n.shareStats(ctx) })
	group.Go(func() { n.pollReady(ctx) })
	group.Go(func() { n.ui.Run(ctx, admin{gated, n.events}) })
	group.Go(func() { n.events.Run(ctx, gated) })
	group.Go(func() { n.conductor.Run(ctx, gated) })
	group.Go(func() { n.monitor.Run(ctx, raft) })
	group.Go(func() {
		prober := nameserver.Prober{
			Store: gated, Leader: gated, Proxy: n.dial, Logger: n.log,
			OnCertificate: n.monitor.SawCertificate, OnUnchecked: n.monitor.CouldNotCheck,
		}
		if err := prober.Run(ctx); err != nil && ctx.Err() == nil {
			group.cancel(fmt.Errorf("probe members: %w", err))
		}
	})
	group.Go(func() {
		reaper := nameserver.Reaper{Store: gated, Leader: gated, After: max(n.cfg.RemoveDeadMembers, 0), Proxy: n.dial, Logger: n.log}
		reaper.Run(ctx)
	})
	group.Go(func() {
		cleaner := nameserver.Cleaner{Store: gated, Leader: gated, Every: n.cfg.Autoclean, Proxy: n.dial, Logger: n.log}
		cleaner.Run(ctx)
	})
	if n.saver != nil {
		group.Go(func() {
			n.saver.Run(ctx, raft.ClusterID, func(ctx context.Context) (*backups.Backup, error) { return backupOf(ctx, raft, !n.cfg.Backup.NoEvents) })
		})
	}
	if n.udp != nil {
		group.Go(func() {
			if err := nameserver.Respond(ctx, n.udp, n.uri, n.isReady); err != nil && ctx.Err() == nil {
				// This is not fatal: clients that know the address need no broadcasts.
				n.log.Warn("broadcast lookups are not answered", "error", err)
			}
		})
	}
}
