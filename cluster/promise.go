package cluster

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
)

// promiseRequest asks a fresh node to take part in forming a cluster.  The round is the one that
// the node's status had.
type promiseRequest struct {
	promise storage.Promise
	expect  uint64
	round   uint64
}

const maxExpect = 64

func (r *promiseRequest) append(b []byte) []byte {
	b = transport.AppendString(transport.AppendString(b, r.promise.Cluster), r.promise.Coordinator)
	b = binary.AppendUvarint(binary.AppendUvarint(b, r.expect), r.round)
	for _, m := range r.promise.Members {
		b = (*peer)(&m).append(b)
	}
	return b
}

func (r *promiseRequest) parse(b []byte) error {
	f := transport.NewReader(b)
	r.promise.Cluster, r.promise.Coordinator = f.Text(transport.MaxString), f.Text(transport.MaxString)
	r.expect, r.round = f.Uint(), f.Uint()
	for f.More() && len(r.promise.Members) < maxExpect {
		r.promise.Members = append(r.promise.Members, storage.Peer{ID: f.Text(transport.MaxString), Address: f.Text(transport.MaxString)})
	}
	return f.End()
}

// vote is a node's answer to a requestRefuse, which asks it to stay out of a bootstrap attempt.
type vote byte

const (
	voteHolds   vote = 0 // the node is promised, and may yet be bound
	voteBound   vote = 1 // the node is bound, permanently
	voteRefuses vote = 2 // the node will never be bound
)

// errStale refuses a promise, or a change of one, that came too late.
var errStale = errors.New("cluster: promised otherwise")

// promises manages this node's promises.  Each method is one transaction on the directory: it
// decides by what is on disk, and returns when the change is durable.
type promises struct {
	dir    *storage.Dir
	id     string // this node's id
	expect int    // [Options].Expect
	empty  bool   // raft had no data when the node was opened; set before raft runs

	mu      sync.Mutex // guards refused
	refused map[string]bool
}

// free reports whether this node may promise, or has promised but is not bound.
func (p *promises) free(id *storage.Identity) bool {
	return p.empty && id.Cluster == "" && (id.Promise == nil || !id.Promise.Bound)
}

// give makes a promise, if this node is free and still in that round.
func (p *promises) give(to storage.Promise, round uint64) error {
	return p.dir.UpdateIf(func(id *storage.Identity) (bool, error) {
		switch {
		case id.Promise != nil && id.Promise.Cluster == to.Cluster && !id.Promise.Abandoned:
			return false, nil // asked twice
		case !p.free(id) || id.Promise != nil || id.Round != round:
			return false, errStale
		}
		id.Promise = &to
		return true, nil
	})
}

// bind ties this node to a cluster permanently, or says why it cannot.  It returns the promise, or nil
// if there was none.
func (p *promises) bind(cluster string) (bound *storage.Promise, err error) {
	err = p.dir.UpdateIf(func(id *storage.Identity) (bool, error) {
		bound = id.Promise
		isMember := id.Cluster != "" && id.Cluster == cluster
		isPromised := id.Cluster == "" && bound != nil && bound.Cluster == cluster && !bound.Abandoned
		if cluster == "" || (!isMember && !isPromised) {
			return false, fmt.Errorf("not a member of cluster %q", cluster)
		}
		if isMember || bound.Bound {
			return false, nil
		}
		changed := *bound
		changed.Bound = true
		id.Promise = &changed
		return true, nil
	})
	return bound, err
}

// release gives a promise up, as long as this node is not bound.
func (p *promises) release(cluster string) error {
	return p.dir.Update(func(id *storage.Identity) error {
		if id.Promise == nil || id.Promise.Cluster != cluster || id.Promise.Bound {
			return errStale
		}
		id.Promise = nil
		id.Round++ // invalidates requests for the promise that are still in flight
		return nil
	})
}

// abandon marks a promise whose coordinator is gone.  The node keeps the promise, but accepts no raft
// messages for it from then on.
func (p *promises) abandon(cluster string) error {
	return p.dir.Update(func(id *storage.Identity) error {
		if id.Promise == nil || id.Promise.Cluster != cluster || id.Promise.Bound {
			return errStale
		}
		abandoned := *id.Promise
		abandoned.Abandoned = true
		id.Promise = &abandoned
		return nil
	})
}

// revive undoes abandon.  That is safe once the cluster is known to exist, since no node can then
// have concluded that the attempt is dead.
func (p *promises) revive(cluster string) error {
	return p.dir.Update(func(id *storage.Identity) error {
		if id.Promise == nil || id.Promise.Cluster != cluster {
			return errStale
		}
		alive := *id.Promise
		alive.Abandoned = false
		id.Promise = &alive
		return nil
	})
}

// follow promises this node to a cluster that exists and that the node via belongs to.  It returns
// [ErrWrongCluster] if this node is bound to another one.
func (p *promises) follow(via status) error {
	return p.dir.UpdateIf(func(id *storage.Identity) (bool, error) {
		was := id.Promise
		switch {
		case was == nil || (was.Cluster != via.cluster && !was.Bound):
			// It is safe to drop an unbound promise in order to join an existing cluster.  At worst
			// the promised cluster does not form.
			id.Promise = &storage.Promise{Cluster: via.cluster}
			id.Round++
			return true, nil
		case was.Cluster != via.cluster:
			return false, fmt.Errorf("%w: node %s is in %s, this node is bound to %s",
				ErrWrongCluster, via.ID, via.cluster, was.Cluster)
		case was.Abandoned:
			alive := *was
			alive.Abandoned = false // safe for the same reason as in revive
			id.Promise = &alive
			return true, nil
		}
		return false, nil
	})
}

// awaitedCluster returns the cluster that a node follows but has not joined yet, or "".  Such a node
// forms no other cluster, since it cannot tell whether that one is gone or only down.
func awaitedCluster(id storage.Identity) string {
	if id.Cluster != "" || id.Promise == nil || id.Promise.Coordinator != "" {
		return ""
	}
	return id.Promise.Cluster
}

// isPromisedElsewhere reports whether another node is promised to a cluster that the node id is not.
func isPromisedElsewhere(other status, id storage.Identity) bool {
	return other.promise != "" && (id.Promise == nil || id.Promise.Cluster != other.promise)
}

// handlePromise answers a coordinator that asks for a promise.
func (p *promises) handlePromise(body []byte) error {
	var req promiseRequest
	if err := req.parse(body); err != nil {
		return err
	}
	_, isMember := req.promise.Member(p.id)
	agreed := req.expect == uint64(p.expect) && int(req.expect) == len(req.promise.Members)
	if !isMember || req.promise.Cluster == "" || !agreed {
		return fmt.Errorf("cluster: asked to form one of %d nodes, expecting %d",
			len(req.promise.Members), p.expect)
	}
	return p.give(req.promise, req.round)
}

// handleRefuse returns this node's [vote] on a bootstrap attempt that another member has abandoned.
//
// A node that refuses does so permanently.  It is not promised to that cluster, and it goes to the
// next round, so that a request for the promise that is still in flight comes too late.
func (p *promises) handleRefuse(body []byte) ([]byte, error) {
	cluster, err := parseString(body)
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	before := p.refused[cluster]
	p.mu.Unlock()
	answer := voteRefuses
	err = p.dir.UpdateIf(func(id *storage.Identity) (bool, error) {
		held := id.Promise
		switch {
		case id.Cluster == cluster || (held != nil && held.Cluster == cluster && held.Bound):
			answer = voteBound
		case held != nil && held.Cluster == cluster && !held.Abandoned:
			answer = voteHolds
		case held == nil && id.Cluster == "" && !before:
			id.Round++
			return true, nil
		}
		return false, nil
	})
	if err != nil {
		return nil, err
	}
	if answer == voteRefuses {
		// Remember the refusal, so that repeating it needs no disk write.
		p.mu.Lock()
		if len(p.refused) < 1<<10 {
			p.refused[cluster] = true
		}
		p.mu.Unlock()
	}
	return []byte{byte(answer)}, nil
}
