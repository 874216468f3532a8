package raftext

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/chanlock"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// pipeline is raft's pipeline for log entries, with four changes (raft v1.7.3: replication.go,
// pipelineReplicate; net_transport.go, netPipeline).
//
// It closes when a follower rejects an entry or does not respond.  Raft then stops reading
// responses (pipelineDecode), but may go on sending.  The next send but one would block for ever:
// the follower would get no more entries while this node leads, and the node could not be stopped.
//
// A request that cannot be sent yields a rejection in place of an error.  Raft gives up the
// pipeline in both cases.  But after an error it logs the follower's address without a lock, while
// a membership change may be writing it (hashicorp/raft issue 681).
//
// Raft sends a new commit index with the next entry, or after its CommitTimeout.  Until then the
// follower's watchers see nothing, and its linearizable reads wait.  So the pipeline sends it when
// no entry has followed for sendCommitAfter.
//
// Raft sends a request after every CommitTimeout, even an empty one.  That would be most of the
// work of an idle cluster, so after [IdleAfter] the pipeline holds each one back until its idle
// period is over, or there is a new entry.
type pipeline struct {
	raft.AppendPipeline
	success func(*raft.AppendEntriesRequest) error
	answers chan raft.AppendFuture
	unsent  chan raft.AppendFuture // holds the first request that could not be sent
	closed  chan struct{}
	close   func()

	leader leaderState
	idle   *time.Timer // runs sendCommit

	sending chanlock.Mutex // held while a request is sent; guards the next two
	// next is the request without entries that may follow the latest one.  It has the commit index
	// that the follower was told.
	next     raft.AppendEntriesRequest
	news     time.Time     // when the pipeline was last busy, see isIdle
	accepted atomic.Uint64 // the last entry that the follower has accepted
}

// leaderState is what a pipeline knows of its node.
type leaderState struct {
	// Commit returns raft's commit index, and then its term, read in that order.
	Commit func() (index, term uint64)
	End    *LogEnd
	Stop   <-chan struct{} // closed when the node stops
	// IdlePeriod is the interval between requests to an idle follower.  These requests detect a
	// broken connection, and give a restarted follower the commit index.
	IdlePeriod time.Duration
}

// sendCommitAfter is how long a new commit index waits to be piggybacked on the next entry.
const sendCommitAfter = 2 * time.Millisecond

// IdleAfter is how long after its latest entry a follower still gets each of raft's requests.
// After that it mostly gets heartbeats.
const IdleAfter = time.Second

// maxHeld is how many responses may queue behind one that waits for the leader's disk.  Until the
// queue is full, the follower keeps receiving requests from a leader whose disk is slow: for 5 to
// 10 s.
const maxHeld = 256

// newPipeline takes over p, and calls success for each request that the follower accepted.  Raft
// gets the response when success has returned, or a rejection if it returned an error.  Raft closes
// every pipeline, which ends the goroutines.
func newPipeline(p raft.AppendPipeline, leader leaderState, success func(*raft.AppendEntriesRequest) error) *pipeline {
	closed := make(chan struct{})
	w := &pipeline{
		AppendPipeline: p, success: success, leader: leader, news: time.Now(),
		answers: make(chan raft.AppendFuture), unsent: make(chan raft.AppendFuture, 1),
		closed: closed, close: sync.OnceFunc(func() { close(closed) }),
	}
	w.idle = time.AfterFunc(math.MaxInt64, w.sendCommit)
	held := make(chan raft.AppendFuture, maxHeld)
	go w.collect(held)
	go w.forward(held)
	return w
}

// AppendEntries implements raft.AppendPipeline.  It never returns an error; see [pipeline].
func (p *pipeline) AppendEntries(req *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if p.isIdle(req) && !p.idleWait(req) {
		return &failedRequest{req: req}, nil // raft ignores this future, and reads responses only from Consumer
	}
	p.sending.Lock()
	defer p.sending.Unlock()
	var f raft.AppendFuture
	for part := range split(req) { // raft takes the answer to each part from Consumer
		if part != req {
			resp = new(raft.AppendEntriesResponse)
		}
		f = p.sendLocked(part, resp)
		if _, failed := f.(*failedRequest); failed {
			break
		}
	}
	return f, nil
}

// isIdle reports whether req and all requests of the last [IdleAfter] were empty, had no new commit
// index, and were sent with no entry awaiting its commit.
func (p *pipeline) isIdle(req *raft.AppendEntriesRequest) bool {
	p.sending.Lock()
	defer p.sending.Unlock()
	if len(req.Entries) > 0 || req.LeaderCommitIndex != p.next.LeaderCommitIndex || req.LeaderCommitIndex < req.PrevLogEntry {
		p.news = time.Now()
	}
	return time.Since(p.news) > IdleAfter
}

// idleWait waits until the idle period is over, and reports whether req is to be sent then.  The
// wait ends early when there is a new entry or raft has to stop, so the node calls [LogEnd.Wake]
// when it loses leadership.
func (p *pipeline) idleWait(req *raft.AppendEntriesRequest) bool {
	moved := p.leader.End.after(req.PrevLogEntry)
	if moved == nil {
		return true
	}
	select {
	case <-deadline.Tick(p.leader.IdlePeriod):
		return true
	case <-moved:
	case <-p.leader.Stop:
	case <-p.closed:
	}
	return false
}

func (p *pipeline) sendLocked(req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) raft.AppendFuture {
	p.next = *req
	if n := len(req.Entries); n > 0 {
		p.next.PrevLogEntry, p.next.PrevLogTerm, p.next.Entries = req.Entries[n-1].Index, req.Entries[n-1].Term, nil
	}
	f, err := p.AppendPipeline.AppendEntries(req, resp)
	if err == nil {
		return f
	}
	f = &failedRequest{req: req, start: time.Now(), err: err}
	select {
	case p.unsent <- f:
	default: // one refusal is enough
	}
	return f
}

// sendCommit sends the request that raft would send after its CommitTimeout, if that advances the
// follower's commit index.
func (p *pipeline) sendCommit() {
	p.sending.Lock()
	defer p.sending.Unlock()
	select {
	case <-p.closed:
		return
	default:
	}
	req := p.next
	index, term := p.leader.Commit()
	if term != req.Term || req.PrevLogEntry != p.accepted.Load() {
		return // a later leader may have committed other entries, or an answer is still to come
	}
	if index < req.PrevLogEntry {
		p.idle.Reset(sendCommitAfter) // other followers are slower
	}
	if index > req.LeaderCommitIndex && req.LeaderCommitIndex < req.PrevLogEntry {
		req.LeaderCommitIndex = index
		p.sendLocked(&req, new(raft.AppendEntriesResponse))
	}
}

// collect moves responses to held until the pipeline is closed.  Raft's own pipeline would stop
// sending while a response is unread.
func (p *pipeline) collect(held chan<- raft.AppendFuture) {
	for {
		select {
		case f := <-p.AppendPipeline.Consumer():
			select {
			case held <- f:
			case <-p.closed:
				return
			}
		case <-p.closed:
			return
		}
	}
}

// forward passes responses to raft until one is a rejection, or the pipeline is closed.
func (p *pipeline) forward(held <-chan raft.AppendFuture) {
	for {
		var f raft.AppendFuture
		select {
		case f = <-held:
		case f = <-p.unsent:
		case <-p.closed:
			return
		}
		refused := f.Error() != nil || !f.Response().Success
		if !refused {
			if err := p.success(f.Request()); err != nil {
				f, refused = &failedRequest{req: f.Request(), start: f.Start(), err: err}, true
			} else if entries := f.Request().Entries; len(entries) > 0 {
				p.accepted.Store(entries[len(entries)-1].Index)
				p.idle.Reset(sendCommitAfter)
			}
		}
		select {
		case p.answers <- f:
		case <-p.closed:
			return
		}
		if refused {
			p.Close()
			return
		}
	}
}

// Consumer implements raft.AppendPipeline.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.answers }

// Close implements raft.AppendPipeline.
func (p *pipeline) Close() error {
	p.close()
	p.idle.Stop()
	return p.AppendPipeline.Close()
}

// failedRequest is a synthetic rejection, for a request that was not sent or whose response must not
// count.
type failedRequest struct {
	req   *raft.AppendEntriesRequest
	start time.Time
	err   error
}

func (f *failedRequest) Error() error                          { return f.err }
func (f *failedRequest) Start() time.Time                      { return f.start }
func (f *failedRequest) Request() *raft.AppendEntriesRequest   { return f.req }
func (f *failedRequest) Response() *raft.AppendEntriesResponse { return &raft.AppendEntriesResponse{} }
