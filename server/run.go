package server

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/naming/nameserver"
)

// Run serves until ctx ends, then shuts down gracefully and returns nil.  It also returns nil after
// [Node.Close].  When it returns, the node's ports and data directory are released.
//
// Run returns an error if the node cannot start or cannot go on.  Test it with [errors.Is] for the
// errors of package cluster, such as [cluster.ErrInUse], [cluster.ErrDamaged], [cluster.ErrRemoved]
// and [cluster.ErrWrongCluster], and with [errors.As] for a *[ConfigError].  Losing the quorum is no
// error: the node keeps running, and is not ready.
//
// A node runs once.  Further calls return [ErrStopped], or an error while it is still running.
func (n *Node) Run(ctx context.Context) error {
	if n.claimed.Swap(true) {
		if n.aborted.Err() == nil {
			return errors.New("the node is already running")
		}
		return ErrStopped
	}
	defer close(n.done)
	defer n.abort()
	defer n.closeSockets()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(n.aborted, cancel)()
	n.err = n.run(ctx)
	return n.err
}

// services is the group of a node's goroutines.  The first one to fail stops the node.
type services struct {
	sync.WaitGroup
	cancel context.CancelCauseFunc
}

func (n *Node) run(ctx context.Context) error {
	if err := n.openAudit(); err != nil {
		return err
	}
	if n.audit != nil {
		defer n.audit.Close()
	}
	n.logStart()
	// The services do not end with ctx, but in the order of shutdown.
	background, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	group := &services{cancel: cancel}
	defer group.Wait()
	defer cancel(nil)

	// HTTP starts first and stops last: a node that replays a long log, or drains, is alive and says
	// why it is not ready.
	if n.http != nil {
		defer n.serveHTTP(group).Close()
	}

	raft, err := cluster.Open(ctx, n.clusterOptions())
	if err != nil {
		if ctx.Err() != nil {
			return nil // stopped while starting
		}
		return listenError(err, fieldRaftPort)
	}
	defer raft.Close()
	n.openACLRecord(raft.IsJustRestored())
	n.raft.Store(raft)
	if n.audit != nil {
		n.auditChanges.Flush()
	}
	n.metrics.node.Follow(raft)

	// Clients are next.  Without a leader the name server says so, and they try another node.
	if err := n.serveClients(background, group); err != nil {
		return err
	}
	n.report(StateServing, nil)
	// Background work is last: it needs the store, and nobody waits for it.
	n.startBackground(background, group)
	n.setStage("")

	select {
	case <-ctx.Done():
		n.log.Info("stopping", "reason", context.Cause(ctx))
	case <-background.Done():
	case <-raft.Done():
		cancel(cmp.Or(raft.Err(), cluster.ErrStopped))
	}

	// The node becomes unready before anything stops working, so that load balancers and broadcast
	// lookups turn to the other nodes.
	n.setStage(stageStopping)
	n.report(StateStopping, nil)
	if n.cfg.QuorumWait > 0 && background.Err() == nil && n.aborted.Err() == nil {
		n.awaitQuorum(background)
	}
	failure := context.Cause(background)
	return errors.Join(failure, n.shutdown(group))
}

// logStart writes the first line of the log, which has the node's addresses.
func (n *Node) logStart() {
	attrs := []any{"version", n.cfg.Version, "data-dir", n.cfg.DataDir, "clients", n.Addr()}
	if n.http != nil {
		attrs = append(attrs, "http", n.http.Addr().String())
	}
	n.log.Info("starting", append(attrs, "max-connections", n.cfg.Limits.MaxConnections)...)
}

func (n *Node) clusterOptions() cluster.Options {
	opts := cluster.Options{
		DataDir:           n.cfg.DataDir,
		Name:              n.cfg.Name,
		Listen:            hostPort(n.cfg.Host, n.cfg.RaftPort),
		PyroAddress:       n.Addr(),
		HTTPAddress:       n.HTTPAddr(),
		Version:           n.cfg.Version,
		Expect:            n.cfg.Expect,
		Join:              n.cfg.Join,
		PeerService:       n.cfg.PeerService,
		Profile:           n.cfg.Profile,
		LogStore:          n.cfg.LogStore,
		HoldFormat:        n.cfg.HoldFormat,
		ReplaceDead:       n.cfg.ReplaceDeadNodes,
		ReplaceDeadDryRun: n.cfg.ReplaceDeadNodesDryRun,
		TLSSource:         n.cfg.NodeTLS,
		NodeURI:           n.cfg.NodeURI,
		TLSOptional:       n.cfg.NodeTLSOptional,
		Insecure:          n.cfg.Insecure,
		Prepare:           nameserver.Prepare,
		Ready:             n.checkReady,
		Logger:            n.log,
		Observer:          n.metrics.node.Observer(),
		Message:           n.messageKinds().dispatch,
		HandOver:          n.conductor.HandOver,
		Changes:           n.changed,
	}
	if n.cfg.RaftAdvertise != "" || n.cfg.Advertise != "" {
		opts.Advertise = advertised(n.cfg.RaftAdvertise, n.uri.Host, n.cfg.RaftPort)
	}
	return opts
}
