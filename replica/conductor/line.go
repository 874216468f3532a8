package conductor

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/internal/patience"
)

// maxFlying is how many requests a member may have that it has not answered.
const maxFlying = 128

// job is a request on its way to a member.
type job struct {
	request *pipeline.Request
	suspect *call // that is to blame if the member is lost; nil if that cannot be known
	sent    time.Time
	done    func(reply *pipeline.Reply, took time.Duration)
	lost    func() // is called in place of done; may be nil
}

// line is a connection to a member.  One goroutine sends and closes.
type line struct {
	member   *member
	conn     *pipeline.Conn
	flying   chan job
	closing  atomic.Bool
	release  func() bool
	receiver sync.WaitGroup
	ended    chan struct{} // closed when the connection has failed
	err      error         // why; set before ended is closed
}

func newLine(m *member, conn *pipeline.Conn) *line {
	l := &line{member: m, conn: conn, flying: make(chan job, maxFlying), ended: make(chan struct{})}
	l.receiver.Go(l.receive)
	l.release = context.AfterFunc(m.ctx, l.hangUp) // what is sent to a member that hangs would wait for long
	return l
}

func (l *line) hangUp() {
	l.closing.Store(true)
	l.conn.Close()
}

// close ends the connection, and returns when all that was sent is either done or lost.
func (l *line) close() {
	l.release()
	l.hangUp()
	close(l.flying)
	l.receiver.Wait()
}

// room returns how many requests can be sent without a wait for answers.
func (l *line) room() int { return cap(l.flying) - len(l.flying) }

// send sends requests while no other node can lead.
func (l *line) send(work []job) error {
	for len(work) > 0 {
		n := min(max(l.room(), 1), len(work))
		part, rest := work[:n], work[n:]
		work = rest
		now := time.Now()
		requests := make([]*pipeline.Request, n)
		for i := range part {
			part[i].sent, requests[i] = now, part[i].request
			select {
			case l.flying <- part[i]:
			case <-l.ended:
				loseAll(part[i:])
				loseAll(rest)
				return l.err
			}
		}
		if err := l.member.fence.guard(l.member, func() error { return l.conn.Send(requests...) }); err != nil {
			loseAll(rest)
			return err
		}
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
func (l *line) finish(work []job) error {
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
	case <-l.ended:
		return l.err
	case <-l.member.ctx.Done():
		return context.Cause(l.member.ctx)
	}
}

// receive reads the answers, and notices the end of the connection.
func (l *line) receive() {
	var last time.Time // when the answer before came, and so the next request began at the earliest
	for {
		err := l.conn.Wait()
		var j job
		select {
		case j = <-l.flying:
		default:
			err = cmp.Or(err, errUnasked)
		}
		var reply *pipeline.Reply
		if err == nil {
			reply, err = l.conn.Receive()
		}
		if err != nil {
			l.err = err
			close(l.ended)
			if j.suspect != nil && !l.closing.Load() {
				l.member.blame(j.suspect)
			}
			loseAll([]job{j})
			break
		}
		now := time.Now()
		begun := j.sent
		if last.After(begun) {
			begun = last
		}
		last = now
		j.done(reply, now.Sub(begun))
	}
	for j := range l.flying {
		loseAll([]job{j})
	}
}

var errUnasked = errors.New("conductor: a member has sent something that nobody asked for")

// fence keeps a node from calling members when another one may lead.
type fence struct {
	*conductor
	known atomic.Pointer[time.Time] // before which no other node can lead; nil at first
}

// holds reports whether no other node can lead now, as far as that is known.
func (f *fence) holds() bool {
	t := f.known.Load()
	return t != nil && time.Now().Before(*t)
}

// pass returns nil when no other node leads, nor has led since the conductor began.
func (f *fence) pass(ctx context.Context) error {
	for !f.holds() {
		if t, err := f.until(ctx); err == nil {
			f.known.Store(&t)
			if f.holds() {
				return nil
			}
		}
		if !patience.Pause(ctx, askPause) {
			return context.Cause(ctx)
		}
	}
	return nil
}

// guard sends something to a member as soon as no other node leads.  If the node stood still
// meanwhile, and another one leads now, that learns of it.
func (f *fence) guard(m *member, send func() error) error {
	if err := f.pass(f.ctx); err != nil {
		return err
	}
	err := send()
	if !f.holds() && f.pass(f.ctx) != nil {
		f.late.Go(func() { f.warn(m) })
	}
	return err
}

// warn has the node that leads now set the state of a member again.
func (f *fence) warn(m *member) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(f.ctx), leaderPatience)
	defer cancel()
	f.logger(m).Warn("conductor: this node stood still while it sent calls: the member's state is set again")
	if _, err := f.append(ctx, f.object, append([]byte{byte(recordReset)}, m.uri.String()...)); err != nil {
		f.logger(m).Error("conductor: the member may have run a call too late", "error", err)
	}
}
