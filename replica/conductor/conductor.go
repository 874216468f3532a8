package conductor

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/patience"
	"github.com/pyro-cluster/pyro-cluster/internal/versions"
)

const (
	readBytes = 1 << 20 // of the log at once

	// keptCalls is how many calls stay in memory at least, with their answers, though a checkpoint
	// has them: clients of other nodes may still ask for an answer.
	keptCalls = 1024
	// keptBytes bounds the calls that stay for members that are slow, and the answers that stay for
	// clients.
	keptBytes = 16 << 20
	// maxBytes bounds the calls after the last checkpoint.  The log is read on when there is
	// another one.
	maxBytes = 64 << 20

	// memberPatience is how long a client waits while no member can be reached.
	memberPatience = 5 * time.Second
)

// call is one in the log.
type call struct {
	number  uint64
	request *pipeline.Request

	// The conductor's lock guards the rest.
	answered chan struct{}   // closed when there is an answer
	by       *member         // whose it is; nil before
	reply    *pipeline.Reply // the first one; nil before, and when it was too long ago
	skipped  bool            // no member is to run it
	failures int             // how often a member was lost while it ran the call
}

// checkpoint is the state of the object after all calls through a number.
type checkpoint struct {
	through uint64
	data    []byte // a message: the answer of the method that returns the state
}

// conductor runs the calls of one object while its node leads.
type conductor struct {
	*Service
	id         uint64 // random
	object     string
	created    uint64 // of the topic, as settings
	settings   string
	definition Definition
	until      func(context.Context) (time.Time, error)

	ctx   context.Context
	stop  context.CancelFunc
	wg    sync.WaitGroup
	ended chan struct{} // closed when run has ended

	members []*member
	saver   saver
	fence   *fence

	mu      sync.Mutex // guards what follows
	err     error      // why the log cannot be followed
	read    uint64     // number of the last event that was read
	reign   uint64     // id of the conductor that wrote what comes now
	begun   uint64     // number of the event with which this one began; 0 before
	calls   []*call    // the latest, in their order
	bytes   int        // of calls
	replies []*call    // those with a reply, the oldest first
	kept    int        // bytes of replies
	dropped uint64     // number of the last one that is not there any more
	answers uint64     // number of the last one that a member has answered
	state   *checkpoint
	parts   map[uint64][][]byte // of checkpoints that are not complete, by id
	changed chan struct{}       // closed when read or state change, and replaced
	reads   int                 // chooses the members that read
}

func newConductor(ctx context.Context, s *Service, t *fsm.Topic, until func(context.Context) (time.Time, error)) *conductor {
	c := &conductor{
		Service: s, object: objectOf(t), created: t.Created, settings: t.Settings, until: until,
		id: rand.Uint64(), read: t.First - 1, parts: make(map[uint64][][]byte), changed: make(chan struct{}),
		ended: make(chan struct{}),
	}
	c.ctx, c.stop = context.WithCancel(ctx)
	c.saver.conductor = c
	c.fence = newFence(s, c.object, until)
	c.definition, c.err = definitionIn(t)
	for _, text := range c.definition.Members {
		uri, err := python.ParseURI(text)
		if err != nil {
			c.err = err
			continue
		}
		c.members = append(c.members, newMember(c, uri))
	}
	return c
}

// run works until the conductor is stopped.
func (c *conductor) run() {
	defer close(c.ended)
	defer c.wg.Wait()
	defer c.stop()
	if c.err != nil {
		c.log.Error("conductor: replicated object", "object", c.object, "error", c.err)
		return
	}
	for _, m := range c.members {
		c.wg.Go(m.run)
	}
	c.wg.Go(c.saver.run)
	c.wg.Go(c.begin)
	if err := c.follow(); err != nil && c.ctx.Err() == nil {
		c.log.Error("conductor: log of a replicated object", "object", c.object, "error", err)
		c.mu.Lock()
		c.err = err
		c.mu.Unlock()
		<-c.ctx.Done()
	}
}

// begin writes into the log that this conductor works.
func (c *conductor) begin() {
	for {
		if _, err := c.append(c.ctx, c.object, numbersRecord(recordBegin, c.id)); err == nil || !patience.Pause(c.ctx, retryPause) {
			return
		}
	}
}

// follow reads the log.
func (c *conductor) follow() error {
	for {
		view := c.cluster.LocalView()
		for {
			c.mu.Lock()
			from := c.read + 1
			c.mu.Unlock()
			if t, ok := view.Topic(topicOf(c.object)); !ok || t.Last < from {
				break
			}
			events, err := c.cluster.ReadEvents(c.ctx, topicOf(c.object), from, readBytes)
			if err != nil {
				return err
			}
			if len(events) == 0 {
				break
			}
			if err := c.take(events); err != nil {
				return err
			}
			if !c.awaitRoom() {
				return context.Cause(c.ctx)
			}
		}
		if _, err := c.cluster.Next(c.ctx, view.Revision()); err != nil {
			return err
		}
	}
}

// awaitRoom waits while there are too many calls after the last checkpoint.
func (c *conductor) awaitRoom() bool {
	for {
		c.mu.Lock()
		full, changed := c.bytes > maxBytes, c.changed
		c.mu.Unlock()
		if !full {
			return true
		}
		select {
		case <-changed:
		case <-c.ctx.Done():
			return false
		}
	}
}

// take takes events of the log over.
func (c *conductor) take(events []fsm.Event) error {
	calls := make([]*call, 0, len(events))
	for _, e := range events {
		if len(e.Data) > 0 && recordKind(e.Data[0]) == recordCall {
			r, err := pipeline.ParseRequest(e.Data[1:])
			if err != nil { // the node that took it has read it
				return fmt.Errorf("event %d: %w", e.Number, err)
			}
			calls = append(calls, &call{number: e.Number, request: r, answered: make(chan struct{})})
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, e := range events {
		if len(calls) > 0 && calls[0].number == e.Number {
			c.calls, c.bytes = append(c.calls, calls[0]), c.bytes+calls[0].request.Bytes()
			calls = calls[1:]
		} else if err := c.takeRecordLocked(&e); err != nil {
			return fmt.Errorf("event %d: %w", e.Number, err)
		}
		c.read = e.Number
	}
	c.tellLocked()
	return nil
}

// tellLocked wakes those who wait for something of the log.
func (c *conductor) tellLocked() {
	c.dropLocked()
	close(c.changed)
	c.changed = make(chan struct{})
	for _, m := range c.members {
		m.wakeUp()
	}
}

// adopt takes a checkpoint that is in the log, and may not have been read yet.
func (c *conductor) adopt(state *checkpoint) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.state == nil || state.through >= c.state.through {
		c.state = state
		c.tellLocked()
	}
}

func (c *conductor) takeRecordLocked(e *fsm.Event) error {
	if len(e.Data) == 0 {
		return fsm.ErrCorrupt
	}
	switch rest := e.Data[1:]; recordKind(e.Data[0]) {
	case recordState:
		p, err := parseStatePart(rest)
		if err != nil {
			return err
		}
		c.takePartLocked(&p)
	case recordBegin:
		if err := parseNumbers(rest, &c.reign); err != nil {
			return err
		}
		if c.reign == c.id && c.begun == 0 {
			c.begun = e.Number
		}
	case recordSkip:
		var by, number uint64
		if err := parseNumbers(rest, &by, &number); err != nil {
			return err
		}
		if by == c.reign {
			c.skipLocked(number)
		}
	case recordReset:
		for _, m := range c.members {
			if m.uri.String() == string(rest) {
				m.resetLocked("it may have got a call from a node that does not lead any more")
			}
		}
	default:
		return fmt.Errorf("a record of kind %d: %w", e.Data[0], versions.ErrNewer)
	}
	return nil
}

// takePartLocked adds a part of a checkpoint, which counts when it is complete.
func (c *conductor) takePartLocked(p *statePart) {
	if c.state != nil && p.through < c.state.through {
		return // of a leader that was slower
	}
	parts := c.parts[p.id]
	if uint64(len(parts)) != p.part {
		return // the first ones are gone: so there is a later checkpoint
	}
	parts = append(parts, p.data)
	if uint64(len(parts)) < p.parts {
		c.parts[p.id] = parts
		return
	}
	clear(c.parts)
	c.state = &checkpoint{p.through, slices.Concat(parts...)}
}

// dropLocked forgets calls that nobody needs any more: a checkpoint has them, and either they are
// far in the past, or members that lack them will do better with the checkpoint.
func (c *conductor) dropLocked() {
	if c.state == nil {
		return
	}
	needed := c.read
	for _, m := range c.members {
		if m.inStep {
			needed = min(needed, m.sent)
		}
	}
	n, size := 0, c.bytes
	for ; n < len(c.calls)-keptCalls && c.calls[n].number <= c.state.through; n++ {
		if c.calls[n].number > needed && size <= keptBytes {
			break
		}
		size -= c.calls[n].request.Bytes()
	}
	if n > len(c.calls)/4 { // seldom, since the others move
		c.dropped = c.calls[n-1].number
		c.calls, c.bytes = slices.Clone(c.calls[n:]), size
	}
}

// skipLocked leaves a call out, for which no member has lived to answer.
func (c *conductor) skipLocked(number uint64) {
	i, ok := c.findLocked(number)
	if !ok || c.calls[i].by != nil || c.calls[i].reply != nil {
		return
	}
	left := c.calls[i]
	reply, err := left.request.RaisedReply(python.ConnectionClosedError.New("the call ended each server that ran it"))
	if err != nil {
		c.log.Error("conductor: answer a call that is left out", "object", c.object, "error", err)
		return
	}
	c.log.Warn("conductor: a call ends each server that runs it, and is left out", "object", c.object, "method", left.request.Method())
	left.skipped, left.reply = true, reply
	close(left.answered)
	for _, m := range c.members {
		if m.sent >= number {
			m.resetLocked("it may have run a call that is left out")
		}
	}
}

// findLocked returns where the first call with that number or a later one is, and whether it has
// that number.
func (c *conductor) findLocked(number uint64) (int, bool) {
	return slices.BinarySearchFunc(c.calls, number, func(c *call, number uint64) int { return cmp.Compare(c.number, number) })
}

// answer answers the question of a node.
func (c *conductor) answer(ctx context.Context, q *question) ([]byte, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.ctx, cancel)()
	switch q.kind {
	case askAnswer:
		return c.answerTo(ctx, q.number)
	case askRead:
		return c.readBy(ctx, q.request)
	case askOffered:
		m, err := c.awaitMember(ctx)
		if err != nil {
			return nil, err
		}
		return json.Marshal(m.offered.Load())
	case askStatus:
		return json.Marshal(c.status())
	}
	return nil, fmt.Errorf("conductor: question %d of a later version", q.kind)
}

// answerTo returns the answer to a call as soon as there is one.
func (c *conductor) answerTo(ctx context.Context, number uint64) ([]byte, error) {
	asked, err := c.callWith(ctx, number)
	if err != nil {
		return nil, err
	}
	for {
		select {
		case <-asked.answered:
			c.mu.Lock()
			reply := asked.reply
			c.mu.Unlock()
			if reply == nil {
				return nil, errAnswerLost
			}
			return reply.Message, c.fence.pass(ctx) // if another node leads, it has set the members anew
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		case <-time.After(memberPatience / 20):
			if c.isAlone() {
				return nil, python.ConnectionClosedError.New("no member of %s can be reached; the call will run when one is back", c.object)
			}
		}
	}
}

var errAnswerLost = python.ConnectionClosedError.New("the call has run, and its answer is lost")

// callWith returns the call with that number, which may not have been read yet.
func (c *conductor) callWith(ctx context.Context, number uint64) (*call, error) {
	for {
		c.mu.Lock()
		i, ok := c.findLocked(number)
		read, changed, err := c.read, c.changed, c.err
		if ok {
			defer c.mu.Unlock()
			return c.calls[i], nil
		}
		c.mu.Unlock()
		switch {
		case err != nil:
			return nil, err
		case read >= number:
			return nil, errAnswerLost
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// isAlone reports whether no member has been connected for memberPatience.
func (c *conductor) isAlone() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !slices.ContainsFunc(c.members, func(m *member) bool { return m.connected || time.Since(m.lost) < memberPatience })
}

// awaitMember returns a member in step, another one each time.
func (c *conductor) awaitMember(ctx context.Context) (*member, error) {
	ctx, cancel := context.WithTimeout(ctx, memberPatience)
	defer cancel()
	for {
		c.mu.Lock()
		c.reads++
		for i := range c.members {
			if m := c.members[(c.reads+i)%len(c.members)]; m.inStep && m.sent >= c.answers {
				c.mu.Unlock()
				return m, nil
			}
		}
		changed := c.changed
		c.mu.Unlock()
		select {
		case <-changed:
		case <-time.After(askPause): // members do not tell
		case <-ctx.Done():
			return nil, python.ConnectionClosedError.New("no member of %s can be reached", c.object)
		}
	}
}

// readBy has a member run a request that changes nothing.  The member runs it after all calls that
// were answered before, and no other node has led when it answers: the read is linearizable.
func (c *conductor) readBy(ctx context.Context, message []byte) ([]byte, error) {
	request, err := pipeline.ParseRequest(message)
	if err != nil {
		return nil, err
	}
	for attempt := firstAttempt; ; attempt = min(2*attempt, lastAttempt) {
		m, err := c.awaitMember(ctx)
		if err != nil {
			return nil, err
		}
		asking, cancel := context.WithTimeout(ctx, attempt) // it may hang
		reply, err := m.ask(asking, request)
		cancel()
		switch {
		case err == nil:
			return reply.Message, c.fence.pass(ctx)
		case ctx.Err() != nil || !errors.Is(err, errLost) && !errors.Is(err, context.DeadlineExceeded):
			return nil, err
		}
	}
}

// answeredBy notes the answer of a member to a call.
func (c *conductor) answeredBy(m *member, to *call, reply *pipeline.Reply) {
	c.mu.Lock()
	m.done = max(m.done, to.number)
	first := to.reply
	if to.by == nil && !to.skipped {
		to.reply, to.by = reply, m
		c.answers = max(c.answers, to.number)
		close(to.answered)
		c.keepLocked(to)
	}
	if reply.IsStream() { // which the client does not get
		if request, err := reply.CloseStream(); err == nil {
			m.askLocked(request)
		}
	}
	c.mu.Unlock()
	if first != nil && !alike(first, reply) {
		c.saver.compare(to)
	}
}

// keepLocked keeps the answer to a call, and forgets old ones if there are too many.
func (c *conductor) keepLocked(to *call) {
	c.replies, c.kept = append(c.replies, to), c.kept+len(to.reply.Message)
	for len(c.replies) > 1 && (c.kept > keptBytes || len(c.replies) > 8*keptCalls) {
		c.kept -= len(c.replies[0].reply.Message)
		c.replies[0].reply = nil
		c.replies = c.replies[1:]
	}
}

// blame counts that a member was lost while it ran a call, and nothing else.  When each member may
// have tried, and one of them twice, the call is left out.
func (c *conductor) blame(to *call) {
	c.mu.Lock()
	to.failures++
	hopeless := to.failures > len(c.members) && to.by == nil && !to.skipped
	to.skipped = to.skipped || hopeless // nobody may get an answer any more
	c.mu.Unlock()
	for hopeless {
		_, err := c.append(c.ctx, c.object, numbersRecord(recordSkip, c.id, to.number))
		if err == nil || !patience.Pause(c.ctx, retryPause) {
			return
		}
	}
}

func (c *conductor) logger(m *member) *slog.Logger {
	return c.log.With("object", c.object, "member", m.uri.String())
}
