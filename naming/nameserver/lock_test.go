package nameserver

import (
	"context"
	"errors"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Stock programs lock by calls of their own.
func TestLockMethods(t *testing.T) {
	t.Parallel()
	s := newSubject()
	s.must(t, "grant", 10, "l")
	s.must(t, "grant", 10, "m")
	fence := s.must(t, "lock", "x", "l", "here")
	if fence == nil || s.must(t, "lock", "x", "l", "here", 5) != fence {
		t.Errorf("lock again: want the fence %v", fence)
	}
	if got := s.must(t, "lock", "x", "m"); got != nil {
		t.Errorf("without waiting: got %v, want None", got)
	}
	// Who waits in vain has no claim afterwards, unless it wants to stay.
	if got := s.must(t, "lock", "x", "m", "", 0.01); got != nil {
		t.Errorf("after 10 ms: got %v, want None", got)
	}
	if l, _ := s.store.State.View().Lock("x"); len(l.Claims) != 1 {
		t.Errorf("got claims %+v, want the holder's alone", l.Claims)
	}
	if got := s.must(t, "lock", "x", "m", "", 0.01, true); got != nil {
		t.Errorf("after 10 ms more: got %v, want None", got)
	}
	if got := s.must(t, "unlock", "x", "l"); got != true {
		t.Errorf("unlock: got %v", got)
	}
	if got := s.must(t, "lock", "x", "m", "", 5); got == nil || got.(uint64) <= fence.(uint64) {
		t.Errorf("the next: got fence %v, want one above %v", got, fence)
	}
	holder := s.must(t, "holder", "x").(map[string]any)
	if holder["lease"] != "m" || s.must(t, "holder", "y") != nil || len(s.must(t, "locks", "y").([]any)) != 0 {
		t.Errorf("got holder %v of x, want m, and none of y", holder)
	}
	for _, tt := range []struct {
		method string
		args   []any
		want   error
	}{
		{"lock", []any{"x", "none"}, python.NamingError}, {"lock", []any{"x", "none", "", 5}, python.NamingError},
		{"lock", []any{"", "l"}, python.ValueError}, {"lock", []any{"x", 1}, python.TypeError}, {"lock", []any{"x", "l", 1}, python.TypeError},
		{"lock", []any{"x", "l", "", "long"}, python.TypeError}, {"unlock", []any{1, "l"}, python.TypeError},
		{"unlock", []any{"x", ""}, python.ValueError}, {"holder", []any{""}, python.ValueError}, {"locks", []any{1}, python.TypeError},
	} {
		if _, err := s.call(t, tt.method, tt.args...); !errors.Is(err, tt.want) {
			t.Errorf("%s%v: got %v, want %v", tt.method, tt.args, err, tt.want)
		}
	}
}

// A claim that gets the lock in the moment in which its caller gives up is told so, or withdrawn.
func TestLockIsNeverLeftBehind(t *testing.T) {
	t.Parallel()
	s := newSubject()
	s.must(t, "grant", 10, "l")
	s.must(t, "grant", 10, "m")
	for range 200 {
		s.must(t, "lock", "x", "l")
		done := make(chan any)
		go func() {
			defer close(done)
			fence, err := s.methods["lock"].Func(context.Background(), []any{"x", "m", "", 0.0002, false, ""})
			if err != nil {
				t.Error(err)
			}
			done <- fence
		}()
		s.must(t, "unlock", "x", "l")
		fence := <-done
		if _, has := claimOf(s.store.State.View(), "x", "m"); has != (fence != nil) {
			t.Fatalf("told %v, and has the lock: %t", fence, has)
		}
		s.must(t, "unlock", "x", "m")
	}
}
