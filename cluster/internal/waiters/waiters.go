// Package waiters lets readers wait for a part of the replicated state, so that a write wakes only
// the readers that it concerns.
package waiters

import (
	"context"
	"iter"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// List has the readers that wait for one state machine.  It is safe for concurrent use.
type List struct {
	state *fsm.State

	mu            sync.Mutex
	bySubject     map[fsm.Subject]map[waiter]bool
	prefixLengths map[int]int // how many awaited prefixes have each length
}

// New returns a list that subscribes to a state machine with [fsm.State.Announce].
func New(state *fsm.State) *List {
	l := &List{state: state, bySubject: map[fsm.Subject]map[waiter]bool{}, prefixLengths: map[int]int{}}
	state.Announce(l.wake)
	return l
}

// NextAbout returns a view with a later revision than the given one.  If there is none yet, it sleeps
// through the log entries that concern none of the subjects.  A restored snapshot concerns all of
// them.  The caller has to check whether anything of interest has changed.
//
// When ctx ends, it returns the latest view.  If that has no later revision, the error is ctx's cause.
func (l *List) NextAbout(ctx context.Context, revision uint64, subjects ...fsm.Subject) (*fsm.View, error) {
	// The waiter is added before the view is read, or a change in between would wake nobody.
	woken := make(waiter, 1)
	l.add(woken, subjects)
	defer l.remove(woken, subjects)
	for {
		v := l.state.View()
		if v.Revision() > revision {
			return v, nil
		}
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		select {
		case <-woken:
		case <-ctx.Done():
		}
	}
}

// waiter gets a token when one of its subjects changes.
type waiter chan struct{}

func (l *List) add(w waiter, subjects []fsm.Subject) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range subjects {
		if l.bySubject[s] == nil {
			l.bySubject[s] = map[waiter]bool{}
		}
		l.bySubject[s][w] = true
		if s.Kind == fsm.AboutPrefix {
			l.prefixLengths[len(s.Name)]++
		}
	}
}

func (l *List) remove(w waiter, subjects []fsm.Subject) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range subjects {
		delete(l.bySubject[s], w)
		if len(l.bySubject[s]) == 0 {
			delete(l.bySubject, s)
		}
		if s.Kind != fsm.AboutPrefix {
			continue
		}
		l.prefixLengths[len(s.Name)]--
		if l.prefixLengths[len(s.Name)] == 0 {
			delete(l.prefixLengths, len(s.Name))
		}
	}
}

// wake wakes the waiters whom the changed subjects concern.
func (l *List) wake(changed iter.Seq[fsm.Subject]) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.bySubject) == 0 {
		return
	}
	for s := range changed {
		l.wakeLocked(s)
		switch s.Kind {
		case fsm.AboutName:
			l.wakePrefixesLocked(s.Name)
		case fsm.AboutAll:
			for awaited := range l.bySubject {
				l.wakeLocked(awaited)
			}
		}
	}
}

func (l *List) wakePrefixesLocked(name string) {
	for length := range l.prefixLengths {
		if length <= len(name) {
			l.wakeLocked(fsm.Subject{Kind: fsm.AboutPrefix, Name: name[:length]})
		}
	}
}

func (l *List) wakeLocked(s fsm.Subject) {
	for w := range l.bySubject[s] {
		select {
		case w <- struct{}{}:
		default:
		}
	}
}
