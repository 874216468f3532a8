package naming

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// fakeStore is a cluster of one that never fails unless told: a real state machine behind a lock.
type fakeStore struct {
	state *fsm.State

	mu       sync.Mutex
	index    uint64
	down     error // the answer to everything when set
	commands []fsm.Command
	changed  chan struct{} // closed and replaced at each change
}

func newFakeStore() *fakeStore { return &fakeStore{state: fsm.New(), changed: make(chan struct{})} }

// latest gives the state the latest format, as clusters have it from the beginning.
func (s *fakeStore) latest(t *testing.T) *fakeStore {
	s.do(t, fsm.Command{Kind: fsm.KindSetFormat, Format: fsm.Format})
	return s
}

func (s *fakeStore) View(ctx context.Context) (*fsm.View, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.down != nil {
		return nil, s.down
	}
	return s.state.View(), ctx.Err()
}

func (s *fakeStore) Apply(_ context.Context, c fsm.Command) (fsm.Result, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.down != nil {
		return fsm.Result{}, s.down
	}
	c, err := Prepare(s.state.View(), c)
	if err != nil {
		return fsm.Result{}, err
	}
	c.Time = time.Now().UnixNano() // as the leader does
	s.commands = append(s.commands, c)
	entry, err := fsm.EncodeEntry([]fsm.Command{c})
	if err != nil {
		return fsm.Result{}, err
	}
	s.index++
	results, err := s.state.Apply(s.index, entry)
	if err != nil {
		return fsm.Result{}, err
	}
	close(s.changed)
	s.changed = make(chan struct{})
	return results[0], nil
}

func (s *fakeStore) LeaseView(ctx context.Context) (*fsm.View, error) { return s.View(ctx) }

func (s *fakeStore) RecentView(ctx context.Context, _ time.Duration) (*fsm.View, error) {
	return s.View(ctx)
}

func (s *fakeStore) ViewAt(ctx context.Context, _ uint64) (*fsm.View, error) { return s.View(ctx) }

func (s *fakeStore) Next(ctx context.Context, revision uint64) (*fsm.View, error) {
	for {
		s.mu.Lock()
		changed, down := s.changed, s.down
		s.mu.Unlock()
		if down != nil {
			return nil, down
		}
		if v := s.state.View(); v.Revision() > revision {
			return v, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// Renew has no clock: a lease ends when a test ends it.
func (s *fakeStore) Renew(_ context.Context, ids []string) (gone []string, err error) {
	for _, id := range ids {
		if _, ok := s.state.View().Lease(id); !ok {
			gone = append(gone, id)
		}
	}
	return gone, nil
}

// TimeLeft has no clock either: a lease always has half of its TTL left.
func (s *fakeStore) TimeLeft(ctx context.Context, id string) (time.Duration, error) {
	v, err := s.View(ctx)
	if err != nil {
		return 0, err
	}
	l, _ := v.Lease(id)
	return l.TTL / 2, nil
}

func (s *fakeStore) fail(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.down = err
	close(s.changed)
	s.changed = make(chan struct{})
}

// last returns the command that ran last.
func (s *fakeStore) last(t *testing.T) fsm.Command {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.commands) == 0 {
		t.Fatal("no command ran")
	}
	return s.commands[len(s.commands)-1]
}

func (s *fakeStore) do(t *testing.T, c fsm.Command) fsm.Result {
	t.Helper()
	r, err := s.Apply(t.Context(), c)
	if err != nil {
		t.Fatalf("apply %+v: %v", c, err)
	}
	return r
}

// suspect takes a member for dead.
func (s *fakeStore) suspect(t *testing.T, group, member string) {
	t.Helper()
	g, _ := s.state.View().Group(group)
	i := slices.IndexFunc(g.Members, func(m fsm.Member) bool { return m.ID == member })
	if i < 0 {
		t.Fatalf("no member %q in %+v", member, g)
	}
	s.do(t, fsm.Command{Kind: fsm.KindHealth, Verdicts: []fsm.Verdict{
		{Group: group, Member: member, Joined: g.Members[i].Joined, Health: fsm.Suspect, Reason: "test"},
	}})
}

var errDown = errors.New("no leader")
