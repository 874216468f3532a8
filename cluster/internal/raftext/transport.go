package raftext

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// Config is what a [Transport] needs of its node.  The functions are called by several goroutines.
type Config struct {
	// Stream dials addresses of the form "id@host:port", and reports a node that is down as an
	// [*UnreachableError].
	Stream raft.StreamLayer
	Stable raft.StableStore // raft itself must get the wrapper [Transport].Stable
	Writes Writes
	Logger hclog.Logger

	RequestTimeout   time.Duration // timeout of one raft request
	ElectionTimeout  time.Duration
	HeartbeatTimeout time.Duration // a slower heartbeat counts as late, see [LogEnd.Heartbeat]
	LeaderLease      time.Duration // the longest lease that this node grants

	// CurrentAddress returns where a node is now, which it may have announced since the
	// configuration was written.
	CurrentAddress func(id raft.ServerID, configured raft.ServerAddress) raft.ServerAddress
	// ConfiguredAddress returns a node's address in the configuration, or "".
	ConfiguredAddress func(id raft.ServerID) string
	// MaybePromoted reports whether a candidate, whose log ends with that entry, may have become a
	// voter in an entry that this node does not have yet.
	MaybePromoted func(candidate raft.ServerID, lastIndex, lastTerm uint64) bool
	// Leads reports whether this node leads, and has the node id in its configuration.
	Leads func(id raft.ServerID) bool
	// Commit returns raft's commit index, and then its term, read in that order.
	Commit func() (index, term uint64)
	// Snapshot returns the last entry of this node's newest snapshot.
	Snapshot func() (index, term uint64)
	// Covers reports whether this node has everything up to an entry, in its snapshot or its log.
	Covers func(index, term uint64) bool
	// Durable is called with the highest committed index that another node has on disk.
	Durable func(id string, index uint64)
}

// Writes are the log writes that the node's store has not finished yet; see storage.Overlap.
type Writes interface {
	// Await returns nil when the entries up to index are durable, unless giveUp is closed first.
	Await(index uint64, giveUp <-chan struct{}) error
	// Err returns the error of a write that has failed, or nil.
	Err() error
}

// Transport is raft's network transport with the changes that the package comment lists.
type Transport struct {
	*raft.NetworkTransport
	Stable *TermGuard   // the stable store for raft
	Lease  *LeaderLease // the lease that this node grants its leader
	End    *LogEnd      // the log store reports new entries to it

	Followers Followers // replication progress, while this node leads

	c      Config
	ctx    context.Context // ends when this node stops
	wait   func() bool     // pauses between two dials; false when this node stops
	leader leaderState

	// Both times are in nanoseconds after epoch.
	standsUntil atomic.Int64 // end of the election that StandForElection began
	gotEntries  atomic.Int64 // when a leader last sent entries

	rpcs      chan raft.RPC  // requests for raft's main goroutine
	handle    func(raft.RPC) // raft's fast path for heartbeats
	otherTerm chan raft.RPC  // heartbeats of another term
}

// epoch lets a monotonic time fit into an atomic integer.
var epoch = time.Now()

// New returns a transport that stops waiting when ctx ends.  The caller runs [Transport.Serve].
func New(ctx context.Context, c Config) *Transport {
	end := new(LogEnd)
	return &Transport{
		NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream: c.Stream, MaxPool: maxPool, Timeout: c.RequestTimeout, Logger: c.Logger,
			MsgpackUseNewTimeFormat: true,
		}),
		Stable: newTermGuard(hiddenCandidate{c.Stable}), Lease: newLeaderLease(c.LeaderLease), End: end,
		c: c, ctx: ctx,
		wait:   func() bool { return deadline.Sleep(ctx, 50*time.Millisecond) },
		leader: leaderState{Commit: c.Commit, End: end, Stop: ctx.Done(), IdlePeriod: time.Second},
		rpcs:   make(chan raft.RPC), otherTerm: make(chan raft.RPC),
	}
}

// UnreachableError is the error of dialing a node that is down or partitioned away.
type UnreachableError struct{ Err error }

func (e *UnreachableError) Error() string { return e.Err.Error() }
func (e *UnreachableError) Unwrap() error { return e.Err }

// LastEntries returns when a leader last sent this node entries.
func (t *Transport) LastEntries() time.Time { return epoch.Add(time.Duration(t.gotEntries.Load())) }

// Consumer implements raft.Transport.
func (t *Transport) Consumer() <-chan raft.RPC { return t.rpcs }

// SetHeartbeatHandler implements raft.Transport.  Raft handles heartbeats outside its main
// goroutine, so that they need not wait for the disk, and also lets them change the term there.
// The first heartbeat of a new leader can then overwrite a later term that the main goroutine is
// storing for a vote.  The node would accept entries from a leader whose successor it has helped to
// elect, and committed entries could be lost (hashicorp/raft issue 695).
func (t *Transport) SetHeartbeatHandler(handle func(raft.RPC)) {
	t.handle = handle
	t.NetworkTransport.SetHeartbeatHandler(t.Heartbeat)
}

// Heartbeat handles a heartbeat of the current term at once, and queues any other for raft's main
// goroutine.
func (t *Transport) Heartbeat(rpc raft.RPC) {
	r, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if ok && t.Stable.During(r.Term, func() { t.handle(rpc) }) {
		return
	}
	select {
	case t.otherTerm <- rpc:
	case <-t.ctx.Done():
		rpc.Respond(nil, context.Cause(t.ctx))
	}
}

// Serve passes the requests of other nodes to raft, until ctx ends.
//
// Raft handles one request at a time.  Serve waits for each response before it examines the next
// request, so that fitAppend and skipSnapshot see the snapshot and the log that raft will see.  A
// snapshot is queued when all of it has arrived.
//
// A vote request waits until this node's leader lease has expired.  If the leader has renewed the
// lease by then, it is alive, and the vote is refused.
//
// While this node stands for election it grants no pre-votes.  Raft would grant one even for the
// term in which it has voted for itself.  Then both nodes have one vote each, and the next election
// begins only after a timeout.
//
// Raft refuses to vote for a node that is no voter in its own configuration, even if that node's
// log is longer.  If this node has missed the addition or promotion of another, that may be the only
// electable node.  Raft skips the check for a request without the candidate's id, as its older
// versions send it, so Serve removes the id.  Servers do not consult their configuration when they
// vote (Raft thesis, section 4.1).
func (t *Transport) Serve(ctx context.Context, requests <-chan raft.RPC) {
	answers := make(chan raft.RPCResponse, 1)
	held := make(chan raft.RPC) // requests for votes that have waited, and snapshots that have arrived
	var voted lastVote
	var holding sync.WaitGroup
	defer holding.Wait()
	requeue := func(rpc raft.RPC) {
		select {
		case held <- rpc:
		case <-ctx.Done():
		}
	}
	for {
		var rpc raft.RPC
		hasWaited := false
		select {
		case rpc = <-requests:
		case rpc = <-t.otherTerm:
		case rpc = <-held:
			hasWaited = true
		case <-ctx.Done():
			return
		}
		if r, ok := rpc.Command.(*raft.InstallSnapshotRequest); ok && !hasWaited {
			holding.Go(func() {
				if receiveSnapshot(&rpc, r) {
					requeue(rpc)
				}
			})
			continue
		}
		if t.skipSnapshot(&rpc) {
			continue
		}
		t.fitAppend(&rpc)
		vote, isVote := rpc.Command.(*raft.RequestVoteRequest)
		preVote, isPreVote := rpc.Command.(*raft.RequestPreVoteRequest)
		if isVote && !t.Lease.BeginVote() {
			if hasWaited {
				rpc.Respond(&raft.RequestVoteResponse{}, nil) // not granted
				continue
			}
			holding.Go(func() {
				deadline.Sleep(ctx, t.Lease.Left())
				requeue(rpc)
			})
			continue
		}
		var asked ballot
		if isVote {
			asked = ballotOf(vote)
			if t.c.MaybePromoted(raft.ServerID(vote.ID), vote.LastLogIndex, vote.LastLogTerm) {
				vote.ID = nil // without an id, raft skips its check that the candidate is a voter
			}
		}
		asker := rpc.RespChan
		rpc.RespChan = answers
		select {
		case t.rpcs <- rpc:
		case <-ctx.Done():
			return
		}
		select {
		case a := <-answers:
			if isVote {
				t.Lease.EndVote()
			}
			if r, ok := a.Response.(*raft.RequestVoteResponse); ok && isVote {
				voted.settle(asked, r)
			}
			if r, ok := a.Response.(*raft.RequestPreVoteResponse); ok && isPreVote {
				maybePromoted := t.c.MaybePromoted(raft.ServerID(preVote.ID), preVote.LastLogIndex, preVote.LastLogTerm)
				r.Granted = r.Granted || (r.Term <= preVote.Term && maybePromoted)
				r.Granted = r.Granted && int64(time.Since(epoch)) >= t.standsUntil.Load()
			}
			if r, ok := a.Response.(*raft.AppendEntriesResponse); ok && r.Success {
				// This node may have led until just now, and may still have a background write
				// pending.  It must not acknowledge entries that are not on its disk.
				r.Success = t.c.Writes.Await(math.MaxUint64, ctx.Done()) == nil
			}
			asker <- a // the network transport's channel is buffered
		case <-ctx.Done():
			return
		}
	}
}

// fitAppend caps the commit index of a leader's request, and removes the entries that this node's
// newest snapshot already has.
//
// A leader may have committed more than it sends in a request, as when it has waited to send to a
// node that was down.  Raft would commit its whole log up to there, including entries that the
// request does not reach.  Those may be a deposed leader's, and never committed; raft would apply
// them, and skip the ones that replace them.  So it learns only of commits that it has matched with
// the leader's log (Raft paper, figure 2).
//
// Raft looks for the previous entry in the log alone.  It may be missing or different there, if the
// snapshot came from a leader and the log continues after it.  That happens when the log's tail was
// never committed (hashicorp/raft issue 697), or when this node stored entries after the snapshot
// and stopped before acknowledging them.  Raft then rejects the entries, is sent the snapshot
// again, and so on for ever.
//
// All entries in a snapshot are committed, and every later leader has them at the same indexes.  So
// a request that begins at or before the snapshot's end matches.  Raft compares the remaining
// entries with its log, and deletes what conflicts.
func (t *Transport) fitAppend(rpc *raft.RPC) {
	r, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if !ok {
		return
	}
	if r.PrevLogEntry > 0 {
		t.c.Durable(string(r.ID), r.LeaderCommitIndex) // a leader commits only what it has on its disk
	}
	n := uint64(len(r.Entries))
	endIndex, endTerm := t.c.Snapshot()
	if n > 0 {
		t.gotEntries.Store(int64(time.Since(epoch)))
	}
	r.LeaderCommitIndex = min(r.LeaderCommitIndex, max(r.PrevLogEntry+n, endIndex))
	if r.PrevLogEntry == 0 || r.PrevLogEntry > endIndex || (r.PrevLogEntry == endIndex && r.PrevLogTerm != endTerm) {
		return
	}
	r.Entries = r.Entries[min(endIndex-r.PrevLogEntry, n):]
	r.PrevLogEntry, r.PrevLogTerm = 0, 0 // makes raft skip its check of the previous entry
}

var (
	_ raft.Transport   = (*Transport)(nil)
	_ raft.WithPreVote = (*Transport)(nil)
	_ raft.WithClose   = (*Transport)(nil)
)

// named returns the address that [Config].Stream dials.
func (t *Transport) named(id raft.ServerID, a raft.ServerAddress) raft.ServerAddress {
	return raft.ServerAddress(id) + "@" + t.c.CurrentAddress(id, a)
}

// AppendEntriesPipeline implements raft.Transport with a [pipeline].
func (t *Transport) AppendEntriesPipeline(id raft.ServerID,
	a raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := t.NetworkTransport.AppendEntriesPipeline(id, t.named(id, a))
	if err != nil {
		return nil, err
	}
	return newPipeline(p, t.leader, func(req *raft.AppendEntriesRequest) error { return t.acknowledged(id, req) }), nil
}

// acknowledged records which committed entries a node has on disk; uncommitted ones may still be
// deleted.  It returns when this node has the request's entries on disk, too.  After an error raft
// must not see the response.
func (t *Transport) acknowledged(id raft.ServerID, req *raft.AppendEntriesRequest) error {
	last := req.PrevLogEntry + uint64(len(req.Entries))
	t.c.Durable(string(id), min(last, req.LeaderCommitIndex))
	if len(req.Entries) == 0 {
		return nil // an empty request does not advance raft's match index
	}
	t.Followers.accepted(id, last)
	return t.c.Writes.Await(last, t.ctx.Done())
}

// AppendEntries implements raft.Transport.  It retries while the node is down, for as long as this
// one leads it.  Raft itself would back off for up to ten seconds, and a node that comes back would
// learn nothing meanwhile.
//
// A response does not count if the configuration has changed the node's address meanwhile; raft
// sends the request again, to the new address.  Raft would read the node's ID without its lock
// while AddVoter rewrites it, which is a data race (v1.7.3: replication.go, updateLastAppended).
func (t *Transport) AppendEntries(id raft.ServerID, a raft.ServerAddress,
	req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	isHeartbeat := req.PrevLogEntry == 0 && req.LeaderCommitIndex == 0 && len(req.Entries) == 0
	if isHeartbeat && t.c.ConfiguredAddress(id) == "" {
		// Raft ends a removed node's heartbeats only after the backoff of its last entries.
		return fmt.Errorf("cluster: node %s has been removed", id)
	}
	if isHeartbeat {
		return t.End.Heartbeat(t.c.HeartbeatTimeout, func() error { return t.appendEntries(id, a, req, resp) })
	}
	accepted := 0
	for part := range split(req) {
		var answer raft.AppendEntriesResponse
		err := t.appendEntries(id, a, part, &answer)
		if err != nil || !answer.Success {
			if accepted == 0 || t.c.ConfiguredAddress(id) != string(a) {
				*resp = answer
				return err
			}
			req.Entries = req.Entries[:accepted] // raft continues after the accepted entries, and then sees the failure
			return nil
		}
		*resp = answer
		accepted += len(part.Entries)
	}
	return nil
}

func (t *Transport) appendEntries(id raft.ServerID, a raft.ServerAddress,
	req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if err := t.c.Writes.Err(); err != nil {
		return err // without heartbeats raft stops leading, and the others elect a node that can write
	}
	for {
		err := t.NetworkTransport.AppendEntries(id, t.named(id, a), req, resp)
		if now := t.c.ConfiguredAddress(id); now != "" && now != string(a) {
			return fmt.Errorf("cluster: node %s has moved from %s to %s", id, a, now)
		}
		if err == nil && resp.Success {
			return t.acknowledged(id, req)
		}
		if _, down := errors.AsType[*UnreachableError](err); !down || !t.c.Leads(id) || !t.wait() {
			return err
		}
	}
}

// RequestVote implements raft.Transport.  It first waits until this node's own leader lease has
// expired.
func (t *Transport) RequestVote(id raft.ServerID, a raft.ServerAddress,
	req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	// Raft is in the new term, so that this node gives its old leader no further lease.
	if !deadline.Sleep(t.ctx, t.Lease.Left()) {
		return context.Cause(t.ctx)
	}
	return retryStale(func() error { return t.NetworkTransport.RequestVote(id, t.named(id, a), req, resp) })
}

func (t *Transport) RequestPreVote(id raft.ServerID, a raft.ServerAddress,
	req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return retryStale(func() error { return t.NetworkTransport.RequestPreVote(id, t.named(id, a), req, resp) })
}

// maxPool is how many idle connections to each node raft keeps.
const maxPool = 3

// retryStale calls ask again after an error, until the pooled connections are used up.  Raft's pooled
// connections may lead to a process that has ended.  Raft would take the error for a refusal, and an
// election might fail for want of that vote.  Asking twice is harmless.
func retryStale(ask func() error) (err error) {
	for range maxPool + 1 {
		err = ask()
		if _, down := errors.AsType[*UnreachableError](err); err == nil || down {
			break
		}
	}
	return err
}

func (t *Transport) TimeoutNow(id raft.ServerID, a raft.ServerAddress,
	req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return t.NetworkTransport.TimeoutNow(id, t.named(id, a), req, resp)
}

func (t *Transport) InstallSnapshot(id raft.ServerID, a raft.ServerAddress,
	req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, r io.Reader) error {
	return t.NetworkTransport.InstallSnapshot(id, t.named(id, a), req, resp, r)
}

// StandForElection makes this node a candidate at once, by injecting the TimeoutNow request of a
// leadership transfer.
func (t *Transport) StandForElection(ctx context.Context, leader raft.ServerID) error {
	t.standsUntil.Store(int64(time.Since(epoch) + t.c.ElectionTimeout))
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(leader)}
	return t.Inject(ctx, &raft.TimeoutNowRequest{RPCHeader: header})
}

// Inject hands raft a request as if another node had sent it, and returns when raft has handled it.
func (t *Transport) Inject(ctx context.Context, request any) error {
	answer := make(chan raft.RPCResponse, 1)
	select {
	case t.rpcs <- raft.RPC{Command: request, RespChan: answer}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	select {
	case r := <-answer:
		return r.Error
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
