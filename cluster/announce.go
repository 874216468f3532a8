package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/backoff"
)

// announcer publishes this node's addresses: at once by a request to each node, and durably by a
// log entry, which clients see, too.
type announcer struct {
	self     fsm.Node // the record to publish
	opts     *Options
	dir      *storage.Dir
	members  *members
	peers    *peerList
	watch    *leaderWatch
	guard    *incarnationGuard
	registry registry
	fail     func(error) // stops the node
}

// stayKnown announces this node's address whenever the other nodes may not know it, as after one or
// all nodes have restarted at new addresses.  It runs until ctx ends, since the configuration may
// change at any time.
func (a *announcer) stayKnown(ctx context.Context) {
	retry := backoff.New(20*time.Millisecond, time.Second)
	for {
		changed := a.watch.changes.Channel()
		configured, member := a.members.server(a.self.ID)
		// Raft (v1.7.3) may still name a leader after this node has lost an election against it.
		known := a.watch.current().ID != "" && a.members.raft.State() != raft.Candidate
		switch {
		case member && known && string(configured.Address) == a.self.RaftAddress,
			!member && a.dir.Identity().Cluster == "":
			retry = backoff.New(time.Second, time.Second)
		default: // a removed node announces itself too, and so learns of its removal
			a.announce(ctx)
		}
		if !sleepJittered(ctx, retry.Next(), changed) {
			return
		}
	}
}

// announce sends this node's address to all nodes that can be found.
func (a *announcer) announce(ctx context.Context) {
	a.members.learn(peer{a.self.ID, a.self.RaftAddress}) // this node may be or become the leader
	ctx, cancel := context.WithTimeout(ctx, a.opts.timing.request)
	defer cancel()
	var elsewhere atomic.Pointer[error] // set if an entry of Join belongs to another cluster
	var found atomic.Bool               // set if another node of this cluster answered
	var calls sync.WaitGroup
	for _, p := range a.peers.all() {
		calls.Go(func() {
			answered, foreign := a.announceTo(ctx, p)
			if answered {
				found.Store(true)
			}
			if foreign != nil && p.ID == "" {
				elsewhere.Store(&foreign)
			}
		})
	}
	calls.Wait()
	// A node that is told to join another cluster with its old data must fail instead of retrying for
	// ever.  But another cluster may merely have taken over an address of Join, so a node that has
	// found its own cluster keeps running.
	if err := elsewhere.Load(); err != nil && !found.Load() && a.watch.seen.Load() == 0 &&
		!a.dir.Identity().Restored {
		a.fail(*err)
	}
}

// announceTo sends this node's address to each address of a peer, and reports whether another node
// answered.  foreign wraps [ErrWrongCluster] if all addresses but this node's own belong to other
// clusters, and is nil otherwise.
func (a *announcer) announceTo(ctx context.Context, to peer) (answered bool, foreign error) {
	body := (&peer{a.self.ID, a.self.RaftAddress}).append(nil)
	var mu sync.Mutex // guards the results and mayBeOurs
	mayBeOurs := false
	a.peers.visit(ctx, []peer{to}, func(p peer) {
		answer, err := a.members.call(ctx, p, requestAnnounce, body, nil)
		mu.Lock()
		defer mu.Unlock()
		var st status
		switch {
		case errors.Is(err, ErrRemoved):
			a.fail(err)
		case errors.Is(err, ErrWrongCluster):
			foreign = err
		case err == nil && st.parse(answer) == nil:
			a.members.learn(st.peer)
			answered = answered || st.ID != a.self.ID
		default:
			mayBeOurs = true // a member may be about to start there
		}
	})
	isIncomplete := ctx.Err() != nil // the lookup may not have ended
	if answered || mayBeOurs || isIncomplete {
		return answered, nil
	}
	return false, foreign
}

// publish puts this node's addresses into the log, if they have changed.
func (a *announcer) publish(ctx context.Context) {
	retry := backoff.New(10*time.Millisecond, time.Second)
	for {
		changed := a.watch.changes.Channel()
		_, member := a.members.server(a.self.ID)
		if member && a.watch.current().ID != "" && a.publishOnce(ctx) {
			return
		}
		if !sleepJittered(ctx, retry.Next(), changed) {
			return
		}
	}
}

// publishOnce reports whether the log has this node's addresses now.
func (a *announcer) publishOnce(ctx context.Context) bool {
	v, err := a.registry.View(ctx)
	if err != nil || !a.guard.logStart(ctx, v, a.registry) {
		return false
	}
	if known, ok := v.Node(a.self.ID); ok && known == a.self {
		return true
	}
	kind := fsm.KindPutNode
	if a.self.Name != "" {
		kind = fsm.KindPutNamedNode
	}
	r, err := a.registry.Apply(ctx, fsm.Command{Kind: kind, Node: a.self, Actor: a.self.ID})
	switch r.Code {
	case fsm.NodeRemoved:
		a.fail(ErrRemoved)
	case fsm.NodeNameTaken:
		a.fail(fmt.Errorf("%w: %s is called %s", ErrNameTaken, r.Text, a.self.Name))
	}
	return err == nil
}
