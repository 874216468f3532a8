package conductor

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/tcpdial"
)

const (
	// maxInflight bounds the unanswered requests of one connection.
	maxInflight = 128
	dialTimeout = 2 * time.Second
	// lingerTimeout is how long replies may still arrive after a write has failed.
	lingerTimeout = 250 * time.Millisecond
	// maxHoldTime bounds how long a member's kernel holds a reply behind a call that hangs.  Linux
	// sends it after one retransmission timeout, which is 200 ms plus the round trip.
	maxHoldTime = 500 * time.Millisecond
)

// job is a request to a member, with its callbacks.  Exactly one of done and lost is called.  The
// callbacks usually run in the connection's receiving goroutine, in the order of the jobs, and must
// not block.
type job struct {
	request *pipeline.Request
	done    func(reply *pipeline.Reply, took time.Duration)
	lost    func() // may be nil
	// onCrash is called before lost if the connection broke while this was the oldest unanswered
	// request, unless this node closed it or the previous reply announced the close.  It may be
	// nil.
	onCrash func()
	call    *activeCall // the logged call, in active mode; otherwise nil
	// forClient marks a client's call.  The reply to any other request may be a state.
	forClient bool
}

const (
	maxMessageBytes = 1 << 30 // Pyro's own limit
	// stateFactor is how much larger than a result a state may be.  An object has many results in flight,
	// but few states.
	stateFactor = 4
)

// replyLimit returns the size of the largest reply to a job.
func (s *Service) replyLimit(j *job) int {
	if j.forClient {
		return s.maxResult
	}
	return s.opts.Proxy.MaxMessageBytes
}

// memberConn is a pipelined connection to a member.  One goroutine sends and closes; running and
// disconnect are safe for any goroutine.
type memberConn struct {
	ctx      context.Context // the connection closes when it ends
	uri      python.URI
	fence    *fence
	conn     *pipeline.Conn
	opts     core.ProxyOptions     // the options of a health check
	address  netip.AddrPort        // the remote address of conn
	inflight chan job              // the unanswered requests; size maxInflight
	closedBy atomic.Pointer[error] // why this node has closed the connection; nil unless it has
	release  func() bool
	receiver sync.WaitGroup
	ended    chan struct{} // closed when the connection has failed
	err      error         // an errConnEnded with the cause; set before ended is closed

	mu      sync.Mutex // guards what follows
	pending []job
	since   time.Time // when the member could start on pending[0]
	// unclaimed is the time before since that the service times of held replies have not accounted for.
	unclaimed time.Duration
}

// dial connects to a member as the leader of a term.  The connection lasts until it is closed or
// ctx ends; the caller must close it in either case.
func (f *fence) dial(ctx context.Context, m endpoint, term uint64) (*memberConn, error) {
	return f.dialOffering(ctx, m, term, nil)
}

// dialOffering is like dial, with offers for [memberKind.handshake].
func (f *fence) dialOffering(ctx context.Context, m endpoint, term uint64, offers map[string]any) (*memberConn, error) {
	uri, opts := m.uri, f.service.opts.Proxy
	if handshake := m.kind().handshake(term, offers); handshake != nil {
		opts.Handshake = handshake
	}
	if f.service.identifiesTo(m) {
		opts.ServerToken = f.service.opts.OwnToken
	}
	dials := tcpdial.NewRecorder(opts.Dial)
	opts.Dial = dials.Dial
	dialing, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := pipeline.Dial(dialing, uri, opts)
	if err != nil {
		return nil, err
	}
	l := &memberConn{ctx: ctx, uri: uri, fence: f, conn: conn, inflight: make(chan job, maxInflight), ended: make(chan struct{})}
	l.address = dials.Address()
	l.opts = opts
	l.opts.ServerToken = nil // A health check makes no call.
	if handshake := m.kind().handshake(term, nil); handshake != nil {
		l.opts.Handshake = handshake // A health check makes no offers.
	}
	l.receiver.Go(l.receive)
	// Close the connection when ctx ends, to unblock a write to a hung member.
	l.release = context.AfterFunc(ctx, func() { l.disconnect(context.Cause(ctx)) })
	return l, nil
}

// identifiesTo reports whether the leader presents its own server token to a member.
func (s *Service) identifiesTo(m endpoint) bool {
	if m.getsToken {
		return true
	}
	isReplicaOfPackage := m.token != "" // It knows the leader by that token.
	return !isReplicaOfPackage && s.opts.IsUnrestricted != nil && s.opts.IsUnrestricted(m.uri.Object)
}

// connectAgain opens a second connection to the same address, and closes it.  It does not resolve the
// member's name, because DNS may have failed, or may lead to another server by now.
func (l *memberConn) connectAgain(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(tcpdial.WithAddress(ctx, l.address), dialTimeout)
	defer cancel()
	conn, err := pipeline.Dial(ctx, l.uri, l.opts)
	if err == nil {
		conn.Close()
	}
	return err
}

// errConnEnded is wrapped by the errors of a connection that has broken, or that this node has closed.
var errConnEnded = errors.New("the connection has ended")

// disconnect breaks the connection without calling any job's onCrash.  Requests fail with the first cause.
func (l *memberConn) disconnect(cause error) {
	l.closedBy.CompareAndSwap(nil, &cause)
	l.conn.Close()
}

// explain turns the error of a read or a write into an errConnEnded.  If this node has closed the
// connection, the socket's error does not say why, so the node's reason replaces it.
func (l *memberConn) explain(err error) error {
	if cause := l.closedBy.Load(); cause != nil {
		return fmt.Errorf("%w: %v", errConnEnded, *cause)
	}
	return fmt.Errorf("%w: %w", errConnEnded, err)
}

// close ends the connection, and waits until every job that was sent is either done or lost.
func (l *memberConn) close() {
	l.release()
	l.disconnect(errors.New("the leader no longer needs it"))
	close(l.inflight)
	l.receiver.Wait()
}

// room returns how many requests can be sent without waiting for replies.
func (l *memberConn) room() int { return cap(l.inflight) - len(l.inflight) }

// running returns the oldest unanswered request and for how long the member has had to run it, or
// nil if the member is idle.  For up to maxHoldTime, that may be a request whose reply is held.
func (l *memberConn) running() (*pipeline.Request, time.Duration) {
	j, age := l.oldest()
	return j.request, age
}

// oldest is like running, but returns the whole job, which is zero if the member is idle.
func (l *memberConn) oldest() (job, time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.pending) == 0 {
		return job{}, 0
	}
	return l.pending[0], time.Since(l.since)
}

// send sends requests under the leader's lease, in one write if there is room.  After an error the
// connection is unusable.
func (l *memberConn) send(work []job) error {
	for len(work) > 0 {
		n := min(max(l.room(), 1), len(work))
		part, rest := work[:n], work[n:]
		work = rest
		// Queue the jobs before the write.  Otherwise receive could see a reply without a job, and
		// would fail with errUnasked.
		for i := range part {
			select {
			case l.inflight <- part[i]:
			case <-l.ended:
				loseAll(part[i:])
				loseAll(rest)
				return l.err
			}
		}
		if err := l.fence.guard(l.ctx, l.uri, func() error { return l.write(part) }); err != nil {
			// A server that replies and then closes makes the write fail.  Its reply is still
			// valid.
			select {
			case <-l.ended:
			case <-time.After(lingerTimeout):
			}
			loseAll(rest)
			return err
		}
	}
	return nil
}

func (l *memberConn) write(work []job) error {
	requests := make([]*pipeline.Request, len(work))
	for i := range work {
		requests[i] = work[i].request
	}
	l.mu.Lock()
	if len(l.pending) == 0 {
		l.since, l.unclaimed = time.Now(), 0
	}
	l.pending = append(l.pending, work...)
	l.mu.Unlock()
	if err := l.conn.Send(requests...); err != nil {
		return l.explain(err)
	}
	return nil
}

func loseAll(work []job) {
	for _, j := range work {
		if j.lost != nil {
			j.lost()
		}
	}
}

// finish sends requests, and waits until all of them are answered.
func (l *memberConn) finish(work []job) error {
	if len(work) == 0 {
		return nil
	}
	answered := make(chan struct{})
	last := &work[len(work)-1]
	done := last.done
	last.done = func(reply *pipeline.Reply, took time.Duration) {
		done(reply, took)
		close(answered)
	}
	if err := l.send(work); err != nil {
		return err
	}
	select {
	case <-answered:
		return nil
	case <-l.ended: // also when l.ctx ends
	}
	select {
	case <-answered: // answered just before the connection ended
		return nil
	default:
		return cmp.Or(context.Cause(l.ctx), l.err)
	}
}

// call sends one request and returns its answer, which may be an exception.
func (l *memberConn) call(r *pipeline.Request) (*pipeline.Reply, error) {
	reply, _, err := l.timedCall(r)
	return reply, err
}

// timedCall is like call, but also returns the service time, which excludes the wait behind earlier
// requests.
func (l *memberConn) timedCall(r *pipeline.Request) (*pipeline.Reply, time.Duration, error) {
	answer := make(chan *pipeline.Reply, 1)
	var took time.Duration
	done := func(reply *pipeline.Reply, d time.Duration) {
		took = d
		answer <- reply
	}
	if err := l.finish([]job{{request: r, done: done}}); err != nil {
		return nil, 0, err
	}
	reply := <-answer
	return reply, took, nil
}

// receive dispatches replies until the connection fails, and then reports the remaining jobs as
// lost.
func (l *memberConn) receive() {
	var previous *pipeline.Reply
	for {
		err := l.conn.Wait()
		var j job
		select {
		case j = <-l.inflight:
		default:
			err = cmp.Or(err, errUnasked)
		}
		var reply *pipeline.Reply
		if err == nil {
			reply, err = l.conn.ReceiveUpTo(l.fence.service.replyLimit(&j), j.request)
		}
		if err == nil {
			reply, err = withoutRefusal(j.request, reply)
		}
		if err != nil {
			l.err = l.explain(err)
			if j.onCrash != nil && l.closedBy.Load() == nil && (previous == nil || !endsConnection(previous)) {
				j.onCrash()
			}
			loseAll([]job{j})
			close(l.ended)
			break
		}
		previous = nil
		if len(reply.Message) <= maxErrorBytes {
			previous = reply
		}
		j.done(reply, l.answered(reply))
	}
	for j := range l.inflight {
		loseAll([]job{j})
	}
}

// answered removes the oldest pending request, and returns how long it took.
//
// Held replies arrive together, so each of them states its time.  The reply that releases them gets the
// rest, with the round trip, and so the times of a batch add up to its duration.
func (l *memberConn) answered(reply *pipeline.Reply) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	l.unclaimed += now.Sub(l.since)
	took := l.unclaimed
	if reply.ServiceTime > 0 {
		took = min(took, reply.ServiceTime)
	}
	l.unclaimed -= took
	if len(l.pending) > 0 { // empty if the member replied before the request was written
		l.pending[0] = job{}
		l.pending = l.pending[1:]
	}
	l.since = now
	return took
}

var errUnasked = errors.New("conductor: a member has sent an unsolicited message")

// maxErrorBytes bounds the replies that [endsConnection] inspects.
const maxErrorBytes = 64 << 10

// withoutRefusal replaces the refusal that follows Unavailable with an ordinary exception.  Other members
// may run the same call, so the client must not hear that it was not executed.
func withoutRefusal(request *pipeline.Request, reply *pipeline.Reply) (*pipeline.Reply, error) {
	e, ok := reply.Err().(*python.Exception)
	if !ok || errcode.Of(e) != errcode.Unavailable {
		return reply, nil
	}
	return request.RaisedReply(python.PyroError.New("%s", e.Text()))
}

// endsConnection reports whether a stock server closes the connection after this answer, without
// running the requests behind it.  It does so after a SerializeError, as for an argument of a class
// that it does not know, and after a SecurityError (Pyro5.server.Daemon.handleRequest).
func endsConnection(r *pipeline.Reply) bool {
	if len(r.Message) > maxErrorBytes || !bytes.Contains(r.Message, []byte("Pyro5.errors.Se")) {
		return false
	}
	_, err := r.Value()
	e, ok := err.(*python.Exception)
	return ok && (errors.Is(e, python.SerializeError) || errors.Is(e, python.SecurityError))
}
