package conductor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/patience"
)

const (
	retryPause = 50 * time.Millisecond // after a member was lost; doubles up to maxRetry
	maxRetry   = 2 * time.Second

	// settleTime is how long a call that an earlier connection has left behind has to end, before
	// the state of its member is set.  See [member.catchUp].
	settleTime = 50 * time.Millisecond
	maxSettle  = time.Minute
)

// errLost is the error of a request whose member was lost, or set anew, before it had answered.
var errLost = errors.New("conductor: the member was lost")

// member is a server that runs the calls.
type member struct {
	*conductor
	uri     python.URI
	wake    chan struct{} // of size 1; gets a token when there may be something to send
	offered atomic.Pointer[core.Metadata]
	careful bool // it was lost while it ran calls again: now it gets one at a time, which shows whose fault it is

	// The conductor's lock guards the rest.
	connected bool
	lost      time.Time // when it was connected for the last time
	inStep    bool      // it runs what is in the log, as it comes
	sent      uint64    // number of the last call that was sent, and that was answered, or that its state has
	done      uint64
	asked     []*request // that change nothing
	dump      *dump      // wants the member's state
	reset     string     // why its state has to be set again; empty if it has not
	trouble   error      // why it is not in step
	since     time.Time  // when it came into step, or was lost
}

// request is one that changes nothing.
type request struct {
	*pipeline.Request
	reply chan *pipeline.Reply // gets one, or is closed
}

func newMember(c *conductor, uri python.URI) *member {
	return &member{conductor: c, uri: uri, wake: make(chan struct{}, 1), lost: time.Now(), since: time.Now(), trouble: errors.New("not connected yet")}
}

func (m *member) wakeUp() {
	select {
	case m.wake <- struct{}{}:
	default:
	}
}

// resetLocked has the state of the member set again.
func (m *member) resetLocked(why string) {
	m.reset = why
	m.wakeUp()
}

// run keeps the member in step until the conductor stops.
func (m *member) run() {
	for wait := retryPause; ; wait = min(2*wait, maxRetry) {
		began := time.Now()
		err := m.serve()
		if m.ctx.Err() != nil {
			m.leave(err)
			return
		}
		if m.leave(err) {
			m.logger(m).Warn("conductor: member lost", "error", err)
		}
		if time.Since(began) > maxRetry {
			wait = retryPause
		}
		if !patience.Pause(m.ctx, wait) {
			return
		}
	}
}

// leave notes that the member is not in step, and reports whether it was.
func (m *member) leave(err error) (was bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	was, m.inStep, m.trouble, m.reset = m.inStep, false, err, ""
	if was {
		m.since = time.Now()
	}
	if m.connected {
		m.connected, m.lost = false, time.Now()
	}
	for _, r := range m.asked {
		close(r.reply)
	}
	m.asked = nil
	if m.dump != nil {
		m.dump.answer(m, nil)
		m.dump = nil
	}
	return was
}

// serve connects to the member, and sends it what there is until it is lost.
func (m *member) serve() error {
	if err := m.awaitState(); err != nil {
		return err
	}
	l, err := m.connect(m.ctx)
	if err != nil {
		return err
	}
	defer l.close()
	m.mu.Lock()
	m.connected = true
	m.mu.Unlock()
	if err := m.catchUp(l); err != nil {
		return err
	}
	m.logger(m).Info("conductor: member in step")
	for {
		work, err := m.next(l)
		if err != nil {
			return err
		}
		if err := l.send(work); err != nil {
			return err
		}
	}
}

func (m *member) connect(ctx context.Context) (*line, error) {
	l, err := m.fence.dial(ctx, m.uri, "", 0)
	if err != nil {
		return nil, err
	}
	meta := l.conn.Metadata()
	m.offered.Store(&meta)
	return l, nil
}

// awaitState waits until the log has a checkpoint, and all that earlier leaders have put into it
// was read.
func (m *member) awaitState() error {
	for {
		m.mu.Lock()
		ready, changed := m.state != nil && m.begun > 0, m.changed
		m.mu.Unlock()
		if ready {
			return nil
		}
		select {
		case <-changed:
		case <-m.ctx.Done():
			return context.Cause(m.ctx)
		}
	}
}

// catchUp gives the member the last checkpoint, and has it run the calls after that.
//
// An earlier connection may have left a call behind that still runs, and that ends after the state
// was set.  So there is a pause first, and what is run afterwards shows whether it was long enough:
// if no call takes longer than half of it, a call that was left behind has ended.
func (m *member) catchUp(l *line) error {
	for wait := settleTime; ; {
		if !patience.Pause(m.ctx, wait) {
			return context.Cause(m.ctx)
		}
		answers, slowest, err := m.repeat(l)
		if err != nil {
			return err
		}
		if slowest <= wait/2 || wait == maxSettle {
			for _, a := range answers {
				m.answeredBy(m, a.call, a.reply)
			}
			return nil
		}
		wait = min(2*slowest, maxSettle)
	}
}

// repeated is the answer to a call that was run again.
type repeated struct {
	call  *call
	reply *pipeline.Reply
}

// repeat sets the state, runs the calls after it, and returns the answers and how long the slowest
// call took.  Then the member is in step, except for calls that came meanwhile.
func (m *member) repeat(l *line) (answers []repeated, slowest time.Duration, err error) {
	m.mu.Lock()
	state, last := m.state, m.read
	from, _ := m.findLocked(state.through + 1)
	var calls []*call
	for _, c := range m.calls[from:] {
		if !c.skipped {
			calls = append(calls, c)
		}
	}
	m.reset = ""
	m.mu.Unlock()

	saved, err := pipeline.ParseReply(state.data)
	if err != nil {
		return nil, 0, err
	}
	value, err := saved.Value()
	if err != nil {
		return nil, 0, err
	}
	set, err := pipeline.NewRequest(m.definition.Set, value)
	if err != nil {
		return nil, 0, err
	}
	var refused error
	if err := l.finish([]job{{request: set, done: func(r *pipeline.Reply, _ time.Duration) { _, refused = r.Value() }}}); err != nil {
		return nil, 0, err
	}
	if refused != nil {
		return nil, 0, fmt.Errorf("%s: %w", m.definition.Set, refused)
	}
	var work []job
	answers = make([]repeated, len(calls))
	suspect := func(c *call) func() {
		if m.careful {
			return func() { m.blame(c) }
		}
		return nil
	}
	for i, c := range calls {
		work = append(work, job{request: c.request, blame: suspect(c), done: func(r *pipeline.Reply, took time.Duration) {
			answers[i], slowest = repeated{c, r}, max(slowest, took)
		}})
	}
	each := max(len(work), 1)
	if m.careful {
		each = 1
	}
	m.careful = true
	for part := range slices.Chunk(work, each) {
		if err := l.finish(part); err != nil {
			return nil, 0, err
		}
	}
	m.careful = false
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sent, m.done = last, last
	return answers, slowest, nil
}

// next waits for something to send.
func (m *member) next(l *line) ([]job, error) {
	for {
		work, err := m.take(l.room())
		if err != nil || len(work) > 0 {
			return work, err
		}
		select {
		case <-m.wake:
		case <-l.ended:
			return nil, l.err
		case <-m.ctx.Done():
			return nil, context.Cause(m.ctx)
		}
	}
}

// take returns what is to be sent now, about as many requests as there is room for.
func (m *member) take(room int) (work []job, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.reset != "" {
		return nil, errors.New(m.reset)
	}
	if m.sent < m.dropped {
		return nil, errors.New("it was too slow")
	}
	if !m.inStep {
		m.inStep, m.trouble, m.since = true, nil, time.Now()
	}
	for _, r := range m.asked {
		work = append(work, job{request: r.Request, done: func(reply *pipeline.Reply, _ time.Duration) { r.reply <- reply }, lost: func() { close(r.reply) }})
	}
	m.asked = nil
	last := m.read
	if m.dump != nil {
		last = m.dump.through
	}
	i, _ := m.findLocked(m.sent + 1)
	for ; i < len(m.calls) && m.calls[i].number <= last && len(work) < max(room, 1); i++ {
		c := m.calls[i]
		m.sent = c.number
		if !c.skipped {
			work = append(work, job{request: c.request, done: func(r *pipeline.Reply, took time.Duration) {
				m.answeredBy(m, c, r)
				m.saver.spent.Add(int64(took))
			}})
		}
	}
	if i == len(m.calls) || m.calls[i].number > last {
		m.sent = max(m.sent, last)
		if d := m.dump; d != nil {
			m.dump = nil
			work = append(work, job{request: d.request, done: func(r *pipeline.Reply, _ time.Duration) { d.answer(m, r) }, lost: func() { d.answer(m, nil) }})
		}
	}
	return work, nil
}

// ask has the member run a request that changes nothing, after all that was sent to it.
func (m *member) ask(ctx context.Context, r *pipeline.Request) (*pipeline.Reply, error) {
	m.mu.Lock()
	if !m.inStep {
		m.mu.Unlock()
		return nil, errLost
	}
	asked := m.askLocked(r)
	m.mu.Unlock()
	select {
	case reply := <-asked.reply:
		if reply == nil {
			return nil, errLost
		}
		return reply, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

func (m *member) askLocked(r *pipeline.Request) *request {
	asked := &request{r, make(chan *pipeline.Reply, 1)}
	m.asked = append(m.asked, asked)
	m.wakeUp()
	return asked
}
