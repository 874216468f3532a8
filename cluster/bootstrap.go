package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/raftext"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/backoff"
)

// bootstrapper makes a fresh node a member of a cluster.  It joins a cluster that some node knows
// of, or bootstraps a new one with other fresh nodes.
type bootstrapper struct {
	ctx      context.Context // ends when the node stops
	self     peer
	opts     *Options
	dir      *storage.Dir
	promises *promises
	members  *members
	peers    *peerList
	fail     func(error) // stops the node
	warned   *raftext.Warnings

	// failure is the error of the last attempt to form or join a cluster; nil if that went well.
	failure atomic.Pointer[string]
	heard   time.Time // when the promise's coordinator last answered
}

// run works towards membership until this node is in a cluster or stops.
func (f *bootstrapper) run() {
	f.heard = time.Now()
	retry := backoff.New(20*time.Millisecond, 500*time.Millisecond)
	for {
		if f.dir.Identity().Cluster != "" {
			return
		}
		f.note(f.step())
		if !sleepJittered(f.ctx, retry.Next(), nil) {
			return
		}
	}
}

// note records the error of a step for [joinDiagnostics].  It logs the same error at most once a
// minute.
func (f *bootstrapper) note(err error) {
	if err == nil || f.ctx.Err() != nil {
		f.failure.Store(nil)
		return
	}
	text := err.Error()
	f.failure.Store(&text)
	if f.warned.Due(text) {
		f.opts.Logger.Info("cluster: forming or joining", "err", err)
	}
}

// step makes one attempt to join or form a cluster.
func (f *bootstrapper) step() error {
	others := f.search()
	id := f.dir.Identity()
	if id.Cluster != "" {
		return nil // this node became a member meanwhile
	}
	p := id.Promise
	ctx, cancel := context.WithTimeout(f.ctx, f.opts.timing.request)
	defer cancel()
	if via, found := wayIn(others, p); found {
		return f.joinBy(ctx, via)
	}
	switch {
	case p == nil:
		return f.coordinate(ctx, others, id.Round)
	case p.Bound, p.Coordinator == "":
		// bootstrap has something to write only after a crash.  Otherwise this node waits for raft's
		// messages, or for a node that knows the cluster.
		return f.bootstrap(p)
	case p.Coordinator == f.self.ID:
		return f.promises.release(p.Cluster) // a crash interrupted this node's attempt; nothing was formed
	default:
		return f.watch(ctx, p)
	}
}

// search returns the other nodes.  It waits one request timeout for silent addresses.  Nodes may start
// during that wait, so it then asks the other addresses again, unless it has found a cluster.
func (f *bootstrapper) search() []status {
	discover := func(except []peer) ([]status, []peer) {
		ctx, cancel := context.WithTimeout(f.ctx, f.opts.timing.request)
		defer cancel()
		return f.peers.discoverExcept(ctx, except)
	}
	others, silent := discover(nil)
	_, hasFoundCluster := wayIn(others, nil)
	if len(silent) > 0 && !hasFoundCluster {
		others, _ = discover(silent)
	}
	return others
}

// wayIn returns a member of a cluster.  It prefers the cluster that this node already waits for, if p
// is not nil, and then a member that knows a leader.
func wayIn(others []status, p *storage.Promise) (via status, found bool) {
	var awaited []status
	for _, o := range others {
		if p != nil && o.cluster == p.Cluster {
			awaited = append(awaited, o)
		}
	}
	if len(awaited) > 0 {
		others = awaited
	}
	i := slices.IndexFunc(others, func(o status) bool { return o.canAdmit() })
	if i < 0 {
		i = slices.IndexFunc(others, func(o status) bool { return o.cluster != "" })
	}
	if i < 0 {
		return status{}, false
	}
	return others[i], true
}

// joinBy asks a member of a cluster to let this node in.
func (f *bootstrapper) joinBy(ctx context.Context, via status) error {
	err := f.promises.follow(via)
	if errors.Is(err, ErrWrongCluster) {
		f.fail(err)
	}
	if err != nil {
		return err
	}
	_, err = f.members.links.Call(ctx, via.Address, via.ID, requestJoin, f.self.append(nil), nil)
	if errors.Is(err, ErrRemoved) {
		f.fail(err)
	}
	return err
}

// coordinate forms a cluster if enough fresh nodes are there and this one has the smallest id.
func (f *bootstrapper) coordinate(ctx context.Context, others []status, round uint64) error {
	members := []storage.Peer{storage.Peer(f.self)}
	rounds := map[string]uint64{}
	for _, o := range others {
		isFree := o.fresh && o.promise == "" && o.expect == uint64(f.opts.Expect)
		if isFree && len(members) < f.opts.Expect {
			members = append(members, storage.Peer(o.peer))
			rounds[o.ID] = o.round
		}
	}
	smallest := slices.MinFunc(members, func(a, b storage.Peer) int { return cmp.Compare(a.ID, b.ID) })
	if f.opts.Expect == 0 || len(members) < f.opts.Expect || smallest.ID != f.self.ID {
		return nil
	}
	p := storage.Promise{Cluster: storage.NewClusterID(), Coordinator: f.self.ID, Members: members}
	if err := f.promises.give(p, round); err != nil {
		return err
	}
	for _, m := range members[1:] {
		req := promiseRequest{promise: p, expect: uint64(f.opts.Expect), round: rounds[m.ID]}
		_, err := f.members.links.Call(ctx, m.Address, m.ID, requestPromise, req.append(nil), nil)
		if err != nil {
			return errors.Join(fmt.Errorf("node %s: %w", m.ID, err), f.promises.release(p.Cluster))
		}
	}
	// Once this node is bound, the attempt cannot be withdrawn.
	return f.bind(p.Cluster)
}

// bind commits this node to a cluster, so that it accepts that cluster's raft messages.
func (f *bootstrapper) bind(cluster string) error {
	p, err := f.promises.bind(cluster)
	if err != nil || p == nil {
		return err
	}
	return f.bootstrap(p)
}

// bootstrap writes the configuration into this node's log, if the log is empty.  All members write
// the same one.
func (f *bootstrapper) bootstrap(p *storage.Promise) error {
	if len(p.Members) == 0 || len(f.members.servers()) > 0 {
		return nil
	}
	var c raft.Configuration
	for _, m := range p.Members {
		c.Servers = append(c.Servers, raft.Server{
			Suffrage: raft.Voter, ID: raft.ServerID(m.ID), Address: raft.ServerAddress(m.Address),
		})
	}
	err := f.await(func() error { return f.members.raft.BootstrapCluster(c).Error() })
	if err != nil && err != raft.ErrCantBootstrap {
		return fmt.Errorf("cluster: bootstrap: %w", err)
	}
	f.opts.Logger.Info("cluster: formed a new one", "cluster", p.Cluster, "nodes", len(p.Members))
	return nil
}

// await returns the result of call, or [ErrStopped] if the node stops first.  After a disk failure
// raft may not answer the call until it is shut down.
func (f *bootstrapper) await(call func() error) error {
	c := make(chan error, 1)
	go func() { c <- call() }()
	select {
	case err := <-c:
		return err
	case <-f.ctx.Done():
		return ErrStopped
	}
}

// watch checks whether the coordinator of a promise has given up, or is gone.
func (f *bootstrapper) watch(ctx context.Context, p *storage.Promise) error {
	coordinator, _ := p.Member(p.Coordinator)
	if st, err := f.members.status(ctx, peer(coordinator)); err == nil {
		f.heard = time.Now()
		if st.promise != p.Cluster && st.cluster != p.Cluster {
			// The coordinator makes its own promise before it asks for others, so it has given up.
			// No other node can start that cluster, so the promise is safe to release.
			return f.promises.release(p.Cluster)
		}
		return nil
	}
	switch {
	case p.Abandoned:
		return f.poll(ctx, p)
	case time.Since(f.heard) < f.opts.timing.promiseTimeout:
		return nil
	}
	return f.promises.abandon(p.Cluster)
}

// poll asks the other members whether an abandoned attempt is dead or alive.  It is dead when so
// many refuse that the rest is no quorum, and alive when a quorum is bound.  Both outcomes are
// final, and they exclude each other.
func (f *bootstrapper) poll(ctx context.Context, p *storage.Promise) error {
	refuse, bound := 1, 0 // this node refuses
	for _, m := range p.Members {
		if m.ID == f.self.ID {
			continue
		}
		question := transport.AppendString(nil, p.Cluster)
		body, err := f.members.links.Call(ctx, m.Address, m.ID, requestRefuse, question, nil)
		if err != nil || len(body) != 1 {
			continue
		}
		switch vote(body[0]) {
		case voteRefuses:
			refuse++
		case voteBound:
			bound++
		}
	}
	if bound > 0 {
		bound++ // the coordinator, which was bound first
	}
	switch {
	case refuse > len(p.Members)-p.Quorum():
		return f.promises.release(p.Cluster)
	case bound >= p.Quorum():
		return f.promises.revive(p.Cluster)
	}
	return nil
}
