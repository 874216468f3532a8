package conductor

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/patience"
)

// A checkpoint is made when members have worked for saveAfter since the last one, and saveShare
// times as long as the last one took, or when the calls since then have saveBytes.  So a new leader
// or a member that returns is in step soon, and objects with a large state do not save it all the
// time.
const (
	saveAfter   = 250 * time.Millisecond
	saveShare   = 5
	saveBytes   = 8 << 20
	savePoll    = 50 * time.Millisecond
	saveRetry   = time.Second
	saveTimeout = time.Minute // for a member to tell its state

	comparePause = 5 * time.Second // between two comparisons of states
)

// dump asks members for their states at the same place in the log.
type dump struct {
	request *pipeline.Request
	through uint64
	answers chan dumped // has room for all
}

type dumped struct {
	member *member
	reply  *pipeline.Reply // nil if the member was lost
}

func (d *dump) answer(m *member, reply *pipeline.Reply) { d.answers <- dumped{m, reply} }

// saver makes checkpoints, and compares the members when they disagree.
type saver struct {
	*conductor
	spent atomic.Int64 // nanoseconds that all members have worked since the last checkpoint

	mu        sync.Mutex // guards what follows
	suspect   *call      // that was answered in different ways; nil if there is none
	different map[string]int
	repaired  int // how often a member had another state than the others
	trouble   error
}

func (s *saver) run() {
	var took, comparing time.Duration // that the last checkpoint, and the last comparison took
	var compared time.Time
	for patience.Pause(s.ctx, savePoll) {
		s.conductor.mu.Lock()
		begun, state, fresh := s.begun > 0, s.state, 0
		for i := len(s.calls) - 1; state != nil && i >= 0 && s.calls[i].number > state.through; i-- {
			fresh += s.calls[i].request.Bytes()
		}
		s.conductor.mu.Unlock()
		start := time.Now()
		var err error
		switch spent := time.Duration(s.spent.Load()) / time.Duration(len(s.members)); {
		case !begun:
			continue
		case state == nil:
			err = s.begin()
		case s.suspected() != nil && start.Sub(compared) > max(comparePause, 4*saveShare*comparing):
			err = s.reconcile()
			compared = time.Now()
			comparing = compared.Sub(start)
		case fresh > 0 && spent > max(saveAfter, saveShare*took) || fresh > saveBytes:
			err = s.renew()
			took = time.Since(start)
		default:
			continue
		}
		s.mu.Lock()
		s.trouble = err
		s.mu.Unlock()
		if err != nil && s.ctx.Err() == nil {
			s.log.Warn("conductor: save the state", "object", s.object, "error", err)
			patience.Pause(s.ctx, saveRetry)
		}
	}
}

// begin makes the first checkpoint, of the first member that answers.
func (s *saver) begin() error {
	var errs []error
	for _, m := range s.members {
		state, err := s.first(m)
		if err == nil {
			return s.save(state, 0)
		}
		errs = append(errs, fmt.Errorf("%s: %w", m.uri, err))
	}
	return errors.Join(errs...)
}

// first returns the state of a member that has not run any call.
func (s *saver) first(m *member) (*pipeline.Reply, error) {
	l, err := m.connect(s.ctx)
	if err != nil {
		return nil, err
	}
	defer l.close()
	get, err := pipeline.NewRequest(s.definition.Get)
	if err != nil {
		return nil, err
	}
	var state *pipeline.Reply
	if err := l.finish([]job{{request: get, done: func(r *pipeline.Reply, _ time.Duration) { state = r }}}); err != nil {
		return nil, err
	}
	_, err = state.Value()
	return state, err
}

// renew makes a checkpoint of a member in step, of another one each time.
func (s *saver) renew() error {
	m, err := s.awaitMember(s.ctx)
	if err != nil {
		return err
	}
	d, err := s.dump([]*member{m})
	if err != nil {
		return err
	}
	states, err := s.collect(d)
	if err != nil {
		return err
	}
	return s.save(states[0].reply, d.through)
}

// dump asks those of the members that are in step for their states.
func (s *saver) dump(members []*member) (*dump, error) {
	get, err := pipeline.NewRequest(s.definition.Get)
	if err != nil {
		return nil, err
	}
	d := &dump{request: get, answers: make(chan dumped, len(members))}
	s.conductor.mu.Lock()
	defer s.conductor.mu.Unlock()
	for _, m := range members {
		if m.inStep {
			d.through = max(d.through, m.sent)
		}
	}
	for _, m := range members {
		if !m.inStep {
			d.answer(m, nil)
			continue
		}
		m.dump = d
		m.wakeUp()
	}
	return d, nil
}

// collect returns the states that members have told.
func (s *saver) collect(d *dump) (states []dumped, err error) {
	ctx, cancel := context.WithTimeout(s.ctx, saveTimeout)
	defer cancel()
	for range cap(d.answers) {
		select {
		case a := <-d.answers:
			if a.reply == nil {
				err = errLost
				continue
			}
			if _, refused := a.reply.Value(); refused != nil {
				return nil, fmt.Errorf("%s of %s: %w", s.definition.Get, a.member.uri, refused)
			}
			states = append(states, a)
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	if len(states) == 0 {
		return nil, err
	}
	return states, s.fence.pass(s.ctx) // another leader may have set the states meanwhile
}

// save puts a state into the log, and drops the calls that it has.
func (s *saver) save(state *pipeline.Reply, through uint64) error {
	data := state.Message
	p := statePart{id: rand.Uint64(), through: through, parts: uint64((len(data) + maxRecordBytes - 1) / maxRecordBytes)}
	for ; p.part < p.parts; p.part++ {
		p.data = data[:min(maxRecordBytes, len(data))]
		data = data[len(p.data):]
		if _, err := s.append(s.ctx, s.object, p.append(nil)); err != nil {
			return err
		}
	}
	s.adopt(&checkpoint{through, state.Message})
	s.spent.Store(0)
	if through == 0 {
		return nil
	}
	_, err := s.cluster.Apply(s.ctx, fsm.Command{Kind: fsm.KindPurge, Name: topicOf(s.object), Number: through + 1})
	return err
}

// compare notes that members have answered a call differently.
func (s *saver) compare(to *call) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.different == nil {
		s.different = make(map[string]int)
	}
	s.different[to.request.Method()]++
	s.counted.different.Add(1)
	s.suspect = to
}

func (s *saver) suspected() *call {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.suspect
}

// reconcile compares the states of all members.  If they differ, that of the most counts, and among
// as many that of the member whose answer a client has got.
func (s *saver) reconcile() error {
	s.mu.Lock()
	suspect := s.suspect
	s.suspect = nil
	s.mu.Unlock()
	d, err := s.dump(s.members)
	if err != nil {
		return err
	}
	states, err := s.collect(d)
	if err != nil {
		return err
	}
	if len(states) < 2 { // the others will be set anew
		return nil
	}
	var best dumped
	most, all := 0, true
	for _, a := range states {
		votes := 0
		for _, b := range states {
			if alike(a.reply, b.reply) {
				votes++
			}
		}
		all = all && votes == len(states)
		if votes > most || votes == most && a.member == suspect.by {
			best, most = a, votes
		}
	}
	if all {
		s.log.Warn("conductor: members answer differently, but have the same state", "object", s.object, "method", suspect.request.Method())
		return nil
	}
	if err := s.save(best.reply, d.through); err != nil {
		return err
	}
	for _, a := range states {
		if alike(a.reply, best.reply) {
			continue
		}
		s.logger(a.member).Error("conductor: the member had another state than the others, and gets theirs", "method", suspect.request.Method())
		s.mu.Lock()
		s.repaired++
		s.counted.repaired.Add(1)
		s.mu.Unlock()
		s.conductor.mu.Lock()
		a.member.resetLocked("it had another state than the others")
		s.conductor.mu.Unlock()
	}
	return nil
}

// alike reports whether two answers mean the same.  Tracebacks, the order of sets and that of dicts
// do not count.
func alike(a, b *pipeline.Reply) bool {
	if a.Same(b) {
		return true
	}
	x, raisedX := a.Value()
	y, raisedY := b.Value()
	if raisedX == nil && raisedY == nil {
		return equal(x, y)
	}
	e, ok1 := raisedX.(*python.Exception)
	f, ok2 := raisedY.(*python.Exception)
	return ok1 && ok2 && e.Class == f.Class && equal(e.Args, f.Args)
}

func equal(a, b any) bool {
	switch a := a.(type) {
	case []any:
		b, ok := b.([]any)
		return ok && equalLists(a, b)
	case python.Tuple:
		b, ok := b.(python.Tuple)
		return ok && equalLists(a, b)
	case python.Set:
		b, ok := b.(python.Set)
		return ok && equalSets(a, b)
	case python.FrozenSet:
		b, ok := b.(python.FrozenSet)
		return ok && equalSets(a, b)
	case python.Dict:
		b, ok := b.(python.Dict)
		if !ok {
			return false
		}
		return equalSets(pairs(a), pairs(b))
	}
	return reflect.DeepEqual(a, b)
}

func equalLists(a, b []any) bool {
	if len(a) != len(b) {
		return false
	}
	for i := range a {
		if !equal(a[i], b[i]) {
			return false
		}
	}
	return true
}

func pairs(d python.Dict) []any {
	list := make([]any, len(d))
	for i, p := range d {
		list[i] = python.Tuple{p.Key, p.Value}
	}
	return list
}

// equalSets compares lists whatever their order is.  Mostly it is the same.
func equalSets(a, b []any) bool {
	if len(a) != len(b) {
		return false
	}
	byText := make(map[string][]any)
	for _, v := range b {
		byText[key(v)] = append(byText[key(v)], v)
	}
	for _, v := range a {
		candidates := byText[key(v)]
		found := false
		for i, c := range candidates {
			if equal(v, c) {
				byText[key(v)] = append(candidates[:i:i], candidates[i+1:]...)
				found = true
				break
			}
		}
		if !found {
			return false
		}
	}
	return true
}

// key returns a text that equal members of a set have in common.
func key(v any) string {
	if t, ok := v.(python.Tuple); ok && len(t) > 0 {
		v = t[0] // the key of a dict's item
	}
	switch v.(type) {
	case python.Tuple, python.FrozenSet:
		return ""
	}
	return fmt.Sprintf("%T%v", v, v)
}
