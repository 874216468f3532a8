package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/ballot"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/pipeline"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/pledge"
	"github.com/pyro-cluster/pyro-cluster/internal/deadline"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/wal"
)

// namedTransport is raft's transport, with seven additions.
//
// It puts the id of the node that is meant beside the address, and the preamble carries that id.
// Else a node that answers at another's former address would count as the other node, and some node
// even twice.  It uses the addresses that nodes told since the configuration was written.  It
// keeps this node's pledge to its leader.  It lets no heartbeat change the term beside raft's own
// goroutine.  It holds answers back until this node has the entries on its own disk (package
// overlap).  It has an idle leader wake less often (package pipeline).  And it makes up for checks
// that raft lacks (fit, and install.go).
type namedTransport struct {
	*raft.NetworkTransport
	// current returns the address at which a node is now.
	current func(id raft.ServerID, configured raft.ServerAddress) raft.ServerAddress
	// configured returns a node's address in the configuration, or "".
	configured func(id raft.ServerID) string
	// overlooked reports whether a candidate, whose log ends with the entry last, has got its vote
	// in an entry that this node does not have yet.
	overlooked func(candidate raft.ServerID, last uint64) bool
	// patient reports whether this node leads, and the other one is in its configuration.  wait
	// waits a little, and returns false when this node stops.
	patient func(id raft.ServerID) bool
	wait    func() bool

	ctx    context.Context // ends when this node stops
	pledge *pledge.Pledge

	// election is how long an election may take that this node was told to begin.  Until
	// standsUntil, in nanoseconds after epoch, such an election is under way.
	election    time.Duration
	standsUntil atomic.Int64

	gotEntries atomic.Int64 // when a leader last sent some, in nanoseconds after epoch

	leader           pipeline.Leader
	heartbeatTimeout time.Duration // see [pipeline.End.Heartbeat]
	written          *wal.Overlap
	snapshot         func() storage.Position       // the end of this node's newest snapshot
	covers           func(index, term uint64) bool // see [storage.Snapshots.Covers]
	rpcs             chan raft.RPC
	ballots          *ballot.Store
	handle           func(raft.RPC)                // raft's way to handle heartbeats
	news             chan raft.RPC                 // heartbeats of a new term
	holds            func(id string, index uint64) // hears up to which committed entry a node has the log on disk
}

// Consumer implements raft.Transport.
func (t *namedTransport) Consumer() <-chan raft.RPC { return t.rpcs }

// SetHeartbeatHandler implements raft.Transport.  Heartbeats are handled while raft's own goroutine
// waits for the disk.  Raft also lets them change the term then.  So it can go back to an earlier
// term after it has voted in a later one, or write entries of a term in which another node leads,
// and nodes end with different logs (hashicorp/raft issue 695).  Here a heartbeat of another term
// waits its turn.
func (t *namedTransport) SetHeartbeatHandler(handle func(raft.RPC)) {
	t.handle = handle
	t.NetworkTransport.SetHeartbeatHandler(t.heartbeat)
}

func (t *namedTransport) heartbeat(rpc raft.RPC) {
	r, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if ok && t.ballots.During(r.Term, func() { t.handle(rpc) }) {
		return
	}
	select {
	case t.news <- rpc:
	case <-t.ctx.Done():
		rpc.Respond(nil, context.Cause(t.ctx))
	}
}

// pump hands raft what comes from other nodes, until ctx ends.
//
// Raft takes one request after the other.  pump waits for each answer before it looks at the next
// request, so that fit and skip know the snapshot and the log that raft has when it takes that
// request.  A snapshot takes its turn when all of it has arrived.
//
// A request for a vote waits until this node's pledge is over.  If the leader has got another
// pledge by then, it lives, and the vote is refused.
//
// While this node stands for election, it does not encourage others to do the same.  Raft would
// grant a pre-vote even for the term in which it has voted for itself.  Then both nodes have a vote
// each, and the next election begins only after a time-out.
//
// Raft refuses to vote for a node that has no vote in the configuration that this node knows.  If
// the leader is lost in the moment in which it has added a voter, the new one may be the only node
// that can be elected.  So pump lets raft judge such a candidate by its log alone, as in the paper:
// servers do not consult their configuration when they vote (Raft thesis, section 4.1).
func (t *namedTransport) pump(ctx context.Context, requests <-chan raft.RPC) {
	answers := make(chan raft.RPCResponse, 1)
	held := make(chan raft.RPC) // requests for votes that have waited, and snapshots that have arrived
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
		case rpc = <-t.news:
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
		if t.skip(&rpc) {
			continue
		}
		t.fit(&rpc)
		vote, isVote := rpc.Command.(*raft.RequestVoteRequest)
		if isVote && t.overlooked(raft.ServerID(vote.ID), vote.LastLogIndex) {
			vote.ID = nil // raft does not look then
		}
		preVote, isPreVote := rpc.Command.(*raft.RequestPreVoteRequest)
		if isVote && !t.pledge.BeginVote() {
			if hasWaited {
				rpc.Respond(&raft.RequestVoteResponse{}, nil) // not granted
				continue
			}
			holding.Go(func() {
				deadline.Sleep(ctx, t.pledge.Left())
				requeue(rpc)
			})
			continue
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
				t.pledge.EndVote()
			}
			if r, ok := a.Response.(*raft.RequestPreVoteResponse); ok && isPreVote {
				r.Granted = r.Granted || r.Term <= preVote.Term && t.overlooked(raft.ServerID(preVote.ID), preVote.LastLogIndex)
				r.Granted = r.Granted && int64(time.Since(epoch)) >= t.standsUntil.Load()
			}
			if r, ok := a.Response.(*raft.AppendEntriesResponse); ok && r.Success {
				r.Success = t.written.Await(math.MaxUint64, ctx.Done()) == nil // it may have led until just now
			}
			asker <- a // the network transport made room for it
		case <-ctx.Done():
			return
		}
	}
}

// fit keeps raft from taking its own log for that of the leader, and removes from a leader's
// request what this node's newest snapshot has already.
//
// A leader may have committed more than it sends with a request.  Raft would commit all of its log
// up to there, also entries that the request does not reach.  They may be of a deposed leader, and
// never have been committed.  Raft would apply them, and skip those that come to their places.  So
// it hears of no more than what it has compared with the leader's log (Raft paper, figure 2).
//
// Raft looks for the entry before the new ones in the log only.  There it may be missing or another
// one, if the snapshot came from a leader and the log goes on behind it.  That happens when the end
// of the log is wrong and was never committed (hashicorp/raft issue 697), or when this node got
// entries after the snapshot and stopped before it said so.  Raft then refuses the entries, is sent
// the snapshot again, and so on for ever.
//
// All entries in a snapshot are committed, and every later leader has them at the same places.  So
// a request that begins at the snapshot's end, or before it, fits on.  Raft compares the entries
// that are left with its log, and deletes what contradicts them.
func (t *namedTransport) fit(rpc *raft.RPC) {
	r, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if !ok {
		return
	}
	if r.PrevLogEntry > 0 {
		t.holds(string(r.ID), r.LeaderCommitIndex) // a leader commits only what it has on its disk
	}
	n, end := uint64(len(r.Entries)), t.snapshot()
	if n > 0 {
		t.gotEntries.Store(int64(time.Since(epoch)))
	}
	r.LeaderCommitIndex = min(r.LeaderCommitIndex, max(r.PrevLogEntry+n, end.Index))
	if r.PrevLogEntry == 0 || r.PrevLogEntry > end.Index || r.PrevLogEntry == end.Index && r.PrevLogTerm != end.Term {
		return
	}
	r.Entries = r.Entries[min(end.Index-r.PrevLogEntry, n):]
	r.PrevLogEntry, r.PrevLogTerm = 0, 0 // raft does not look then
}

var (
	_ raft.Transport   = (*namedTransport)(nil)
	_ raft.WithPreVote = (*namedTransport)(nil)
	_ raft.WithClose   = (*namedTransport)(nil)
)

// named returns the address that [stream.Dial] takes.
func (t *namedTransport) named(id raft.ServerID, a raft.ServerAddress) raft.ServerAddress {
	return raft.ServerAddress(id) + "@" + t.current(id, a)
}

// AppendEntriesPipeline implements raft.Transport with a [pipeline.Pipeline].
func (t *namedTransport) AppendEntriesPipeline(id raft.ServerID,
	a raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := t.NetworkTransport.AppendEntriesPipeline(id, t.named(id, a))
	if err != nil {
		return nil, err
	}
	return pipeline.New(p, t.leader, func(req *raft.AppendEntriesRequest) error { return t.acknowledged(id, req) }), nil
}

// acknowledged notes which entries a node said that it has on disk.  Only committed ones count,
// since others may be deleted again.  It returns when this node has them on its disk, too.  After
// an error raft must not hear of the answer.
func (t *namedTransport) acknowledged(id raft.ServerID, req *raft.AppendEntriesRequest) error {
	last := req.PrevLogEntry + uint64(len(req.Entries))
	t.holds(string(id), min(last, req.LeaderCommitIndex))
	if len(req.Entries) == 0 {
		return nil // raft counts nothing by it
	}
	return t.written.Await(last, t.ctx.Done())
}

// AppendEntries tries again while a node is down, for as long as this one leads it.  Raft's
// replication would itself wait after each failure, up to ten seconds when there were many.  A node
// that comes back would learn nothing during that wait.
//
// An answer does not count if the configuration has changed the node's address meanwhile.  The
// request goes again, to the new address.  Raft would record the answer while it writes that
// address, which is a data race (v1.7.3: replication.go, updateLastAppended).
func (t *namedTransport) AppendEntries(id raft.ServerID, a raft.ServerAddress,
	req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if req.PrevLogEntry == 0 && req.LeaderCommitIndex == 0 && len(req.Entries) == 0 {
		return t.leader.End.Heartbeat(t.heartbeatTimeout, func() error { return t.appendEntries(id, a, req, resp) })
	}
	accepted := 0
	for part := range pipeline.Split(req) {
		var answer raft.AppendEntriesResponse
		err := t.appendEntries(id, a, part, &answer)
		if err != nil || !answer.Success {
			if accepted == 0 || t.configured(id) != string(a) {
				*resp = answer
				return err
			}
			req.Entries = req.Entries[:accepted] // raft goes on from there, and meets the failure itself
			return nil
		}
		*resp, accepted = answer, accepted+len(part.Entries)
	}
	return nil
}

func (t *namedTransport) appendEntries(id raft.ServerID, a raft.ServerAddress,
	req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if err := t.written.Err(); err != nil {
		return err // without heartbeats raft stops leading, and the others elect a node that can write
	}
	for {
		err := t.NetworkTransport.AppendEntries(id, t.named(id, a), req, resp)
		if now := t.configured(id); now != "" && now != string(a) {
			return fmt.Errorf("cluster: node %s has moved from %s to %s", id, a, now)
		}
		if err == nil && resp.Success {
			return t.acknowledged(id, req)
		}
		if _, down := errors.AsType[*unreachableError](err); !down || !t.patient(id) || !t.wait() {
			return err
		}
	}
}

// RequestVote asks for a vote when this node's own pledge is over.
func (t *namedTransport) RequestVote(id raft.ServerID, a raft.ServerAddress,
	req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	// Raft is in the new term, so that this node gives its old leader no further pledge.
	if !deadline.Sleep(t.ctx, t.pledge.Left()) {
		return context.Cause(t.ctx)
	}
	return pastPool(func() error { return t.NetworkTransport.RequestVote(id, t.named(id, a), req, resp) })
}

func (t *namedTransport) RequestPreVote(id raft.ServerID, a raft.ServerAddress,
	req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return pastPool(func() error { return t.NetworkTransport.RequestPreVote(id, t.named(id, a), req, resp) })
}

// maxPool is how many idle connections to each node raft keeps.
const maxPool = 3

// pastPool asks a node until a new connection was tried.  Raft's idle connections may lead to a
// process that has ended since.  Raft would take the error for a refusal, and an election might
// fail for want of that vote.  To ask twice does no harm.
func pastPool(ask func() error) (err error) {
	for range maxPool + 1 {
		err = ask()
		if _, down := errors.AsType[*unreachableError](err); err == nil || down {
			break
		}
	}
	return err
}

func (t *namedTransport) TimeoutNow(id raft.ServerID, a raft.ServerAddress,
	req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return t.NetworkTransport.TimeoutNow(id, t.named(id, a), req, resp)
}

func (t *namedTransport) InstallSnapshot(id raft.ServerID, a raft.ServerAddress,
	req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, r io.Reader) error {
	return t.NetworkTransport.InstallSnapshot(id, t.named(id, a), req, resp, r)
}

// standForElection gives raft the message by which a leader makes a follower a candidate.
func (t *namedTransport) standForElection(ctx context.Context, leader raft.ServerID) error {
	t.standsUntil.Store(int64(time.Since(epoch) + t.election))
	answer := make(chan raft.RPCResponse, 1)
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(leader)}
	select {
	case t.rpcs <- raft.RPC{Command: &raft.TimeoutNowRequest{RPCHeader: header}, RespChan: answer}:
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
