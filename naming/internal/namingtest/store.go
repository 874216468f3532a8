// Package namingtest has the fakes and helpers that the tests of naming and nameserver share.
package namingtest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/notify"
)

// Store is a cluster of one that never fails unless told: a real state machine behind a lock.
type Store struct {
	State *fsm.State

	prepare func(*fsm.View, fsm.Command) (fsm.Command, error)

	mu       sync.Mutex
	index    uint64
	down     error // if set, reads and writes fail with it
	commands []fsm.Command
	changed  notify.Broadcast
}

func (s *Store) View(ctx context.Context) (*fsm.View, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.down != nil {
		return nil, s.down
	}
	return s.State.View(), ctx.Err()
}

func (s *Store) Apply(_ context.Context, c fsm.Command) (fsm.Result, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.down != nil {
		return fsm.Result{}, s.down
	}
	c, err := s.prepare(s.State.View(), c)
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
	results, err := s.State.Apply(s.index, entry)
	if err != nil {
		return fsm.Result{}, err
	}
	s.changed.Wake()
	return results[0], nil
}

func (s *Store) LeaseView(ctx context.Context) (*fsm.View, error) { return s.View(ctx) }

func (s *Store) RecentView(ctx context.Context, _ time.Duration) (*fsm.View, error) {
	return s.View(ctx)
}

func (s *Store) ViewAt(ctx context.Context, _ uint64) (*fsm.View, error) { return s.View(ctx) }

func (s *Store) Next(ctx context.Context, revision uint64) (*fsm.View, error) {
	for {
		s.mu.Lock()
		changed, down := s.Changed(), s.down
		s.mu.Unlock()
		if down != nil {
			return nil, down
		}
		if v := s.State.View(); v.Revision() > revision {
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
func (s *Store) Renew(_ context.Context, ids []string) (gone []string, err error) {
	for _, id := range ids {
		if _, ok := s.State.View().Lease(id); !ok {
			gone = append(gone, id)
		}
	}
	return gone, nil
}

// TimeLeft has no clock either: a lease always has half of its TTL left.
func (s *Store) TimeLeft(ctx context.Context, id string) (time.Duration, error) {
	v, err := s.View(ctx)
	if err != nil {
		return 0, err
	}
	l, _ := v.Lease(id)
	return l.TTL / 2, nil
}

// Fail makes reads and writes fail with err, until it is called with nil.
func (s *Store) Fail(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.down = err
	s.changed.Wake()
}

// Last returns the command that ran last.
func (s *Store) Last(t *testing.T) fsm.Command {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.commands) == 0 {
		t.Fatal("no command ran")
	}
	return s.commands[len(s.commands)-1]
}

// Do applies a command, which must not fail.
func (s *Store) Do(t *testing.T, c fsm.Command) fsm.Result {
	t.Helper()
	r, err := s.Apply(t.Context(), c)
	if err != nil {
		t.Fatalf("apply %+v: %v", c, err)
	}
	return r
}

// Suspect marks a member dead.
func (s *Store) Suspect(t *testing.T, group, member string) {
	t.Helper()
	g, _ := s.State.View().Group(group)
	i := slices.IndexFunc(g.Members, func(m fsm.Member) bool { return m.ID == member })
	if i < 0 {
		t.Fatalf("no member %q in %+v", member, g)
	}
	s.Do(t, fsm.Command{Kind: fsm.KindHealth, Verdicts: []fsm.Verdict{
		{Group: group, Member: member, Joined: g.Members[i].Joined, Health: fsm.Suspect, Reason: "test"},
	}})
}

// NewStore returns an empty store of the latest format, at revision 1.  prepare is nameserver.Prepare, which
// this package cannot import because the tests of nameserver import it.
func NewStore(prepare func(*fsm.View, fsm.Command) (fsm.Command, error)) *Store {
	s := &Store{State: fsm.New(), prepare: prepare}
	if _, err := s.Apply(context.Background(), fsm.Command{Kind: fsm.KindSetFormat, Format: fsm.Format}); err != nil {
		panic(err)
	}
	s.commands = nil
	return s
}

// ErrDown is the error of a store without a leader.
var ErrDown = errors.New("no leader")

// MembersOf returns the ids of a group's members.
func MembersOf(s *Store, group string) []string {
	g, _ := s.State.View().Group(group)
	var ids []string
	for _, m := range g.Members {
		ids = append(ids, m.ID)
	}
	return ids
}

// WantMembers checks the ids of a group's members.
func WantMembers(t *testing.T, s *Store, group string, want ...string) {
	t.Helper()
	g, _ := s.State.View().Group(group)
	var got []string
	for _, m := range g.Members {
		got = append(got, m.ID)
	}
	if !slices.Equal(got, want) {
		t.Errorf("members of %s: got %q, want %q", group, got, want)
	}
}

// Leadership is switched by a test.
type Leadership struct{ atomic.Bool }

func (l *Leadership) IsLeader() bool { return l.Load() }

// Changed returns a channel that the next command or failure closes.
func (s *Store) Changed() <-chan struct{} { return s.changed.Channel() }

// Commands returns the commands that have run, oldest first.
func (s *Store) Commands() []fsm.Command {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.commands)
}

// Fill registers names for a benchmark: service.000000 and up.
func (s *Store) Fill(b *testing.B, names int) {
	b.Helper()
	for i := range names {
		c := fsm.Command{Kind: fsm.KindRegister, Name: fmt.Sprintf("service.%06d", i), URI: "PYRO:a@h1:1", Tags: []string{"x"}}
		if _, err := s.Apply(context.Background(), c); err != nil {
			b.Fatal(err)
		}
	}
}
