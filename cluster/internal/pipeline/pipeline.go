// Package pipeline sends log entries to a follower.
package pipeline

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// Pipeline is raft's pipeline for log entries, mended in three places (raft v1.7.3: replication.go,
// pipelineReplicate; net_transport.go, netPipeline).
//
// It closes when a follower refuses an entry or does not answer.  Raft then takes no more answers
// (pipelineDecode), but may go on to send.  With nobody who takes the answers, the next send but
// one waits for ever: the follower gets no entry again while this node leads, and the node cannot
// be stopped.
//
// A request that cannot be sent is answered with a refusal instead of an error.  Raft gives up the
// pipeline in both cases.  But after an error it logs the follower's address without a lock, while
// a change of members may be writing it (hashicorp/raft issue 681).
//
// A follower hears of a commit with the next entry, or when raft's CommitTimeout is over.  Until
// then its watchers see nothing, and its linearizable reads wait.  So the pipeline tells it when no
// entry has followed for a moment.
type Pipeline struct {
	raft.AppendPipeline
	success func(*raft.AppendEntriesRequest)
	answers chan raft.AppendFuture
	unsent  chan raft.AppendFuture // holds the first request that could not be sent
	closed  chan struct{}
	close   func()

	commit Commit
	idle   *time.Timer // runs tell

	sending sync.Mutex // held while a request is sent; guards next
	// next is the request without entries that may follow the latest one.  It has the commit index
	// that the follower was told.
	next     raft.AppendEntriesRequest
	accepted atomic.Uint64 // the last entry that the follower has accepted
}

// Commit returns raft's commit index, and its term as of a moment after that.
type Commit func() (index, term uint64)

// tellAfter is how long a commit waits for an entry that takes it along.
const tellAfter = 2 * time.Millisecond

// New takes over p, and calls success for each request that the follower accepted.  It asks commit
// what to tell the follower when no entry follows.  Raft closes every pipeline, which ends the
// goroutine.
func New(p raft.AppendPipeline, commit Commit, success func(*raft.AppendEntriesRequest)) *Pipeline {
	closed := make(chan struct{})
	w := &Pipeline{
		AppendPipeline: p, success: success, commit: commit,
		answers: make(chan raft.AppendFuture), unsent: make(chan raft.AppendFuture, 1),
		closed: closed, close: sync.OnceFunc(func() { close(closed) }),
	}
	w.idle = time.AfterFunc(math.MaxInt64, w.tell)
	go w.forward()
	return w
}

// AppendEntries implements raft.AppendPipeline.  It never returns an error; see Pipeline.
func (p *Pipeline) AppendEntries(req *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	LimitBytes(req)
	p.sending.Lock()
	defer p.sending.Unlock()
	return p.sendLocked(req, resp), nil
}

func (p *Pipeline) sendLocked(req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) raft.AppendFuture {
	p.next = *req
	if n := len(req.Entries); n > 0 {
		p.next.PrevLogEntry, p.next.PrevLogTerm, p.next.Entries = req.Entries[n-1].Index, req.Entries[n-1].Term, nil
	}
	f, err := p.AppendPipeline.AppendEntries(req, resp)
	if err == nil {
		return f
	}
	f = &unsentRequest{req: req, start: time.Now(), err: err}
	select {
	case p.unsent <- f:
	default: // one refusal is enough
	}
	return f
}

// tell sends what raft would when its CommitTimeout is over, if the follower learns something by
// it.
func (p *Pipeline) tell() {
	p.sending.Lock()
	defer p.sending.Unlock()
	select {
	case <-p.closed:
		return
	default:
	}
	req := p.next
	index, term := p.commit()
	if term != req.Term || req.PrevLogEntry != p.accepted.Load() {
		return // a later leader may have committed other entries, or an answer is still to come
	}
	if index < req.PrevLogEntry {
		p.idle.Reset(tellAfter) // other followers are slower
	}
	if index > req.LeaderCommitIndex && req.LeaderCommitIndex < req.PrevLogEntry {
		req.LeaderCommitIndex = index
		p.sendLocked(&req, new(raft.AppendEntriesResponse))
	}
}

// forward passes answers on until one is a refusal, or the pipeline is closed.
func (p *Pipeline) forward() {
	for {
		var f raft.AppendFuture
		select {
		case f = <-p.AppendPipeline.Consumer():
		case f = <-p.unsent:
		case <-p.closed:
			return
		}
		refused := f.Error() != nil || !f.Response().Success
		if !refused {
			p.success(f.Request())
			if entries := f.Request().Entries; len(entries) > 0 {
				p.accepted.Store(entries[len(entries)-1].Index)
				p.idle.Reset(tellAfter)
			}
		}
		select {
		case p.answers <- f:
		case <-p.closed:
			return
		}
		if refused {
			p.idle.Stop()
			p.AppendPipeline.Close()
			return
		}
	}
}

// Consumer implements raft.AppendPipeline.
func (p *Pipeline) Consumer() <-chan raft.AppendFuture { return p.answers }

// Close implements raft.AppendPipeline.
func (p *Pipeline) Close() error {
	p.close()
	p.idle.Stop()
	return p.AppendPipeline.Close()
}

// unsentRequest is the answer to a request that could not be sent: a refusal.
type unsentRequest struct {
	req   *raft.AppendEntriesRequest
	start time.Time
	err   error
}

func (f *unsentRequest) Error() error                          { return f.err }
func (f *unsentRequest) Start() time.Time                      { return f.start }
func (f *unsentRequest) Request() *raft.AppendEntriesRequest   { return f.req }
func (f *unsentRequest) Response() *raft.AppendEntriesResponse { return &raft.AppendEntriesResponse{} }

// maxAppendBytes is how many bytes of entries one request has, unless a single entry is larger.
// Raft only counts entries, which may be large.  A request with all that a follower lacks would
// take longer than a request may.
const maxAppendBytes = 2 << 20

// LimitBytes shortens a request.  Raft goes on after the last entry that it still has.
func LimitBytes(req *raft.AppendEntriesRequest) {
	bytes := 0
	for i, l := range req.Entries {
		if bytes += len(l.Data); bytes > maxAppendBytes && i > 0 {
			req.Entries = req.Entries[:i]
			return
		}
	}
}
