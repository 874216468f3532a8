package replica

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/events/broker"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// A replica whose log was emptied has nothing to rebuild the object from.  It must neither wait for
// events that are gone nor start with an empty object.
func TestEmptiedLog(t *testing.T) {
	t.Parallel()
	for name, engineOf := range map[string]func(*state, config) engine{
		"active":  func(s *state, c config) engine { return newMember(s, c) },
		"primary": func(s *state, c config) engine { return newPrimary(s, c) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newTestbed(t)
				w.log.first = 8
				b, c := &bank{}, w.config(w.log)
				servant, err := describe(b, nil, bankOptions)
				if err != nil {
					t.Fatal(err)
				}
				e := engineOf(newState(b, mutatingMethods(servant), c.logger), c)
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				wait := e.start(ctx)
				if err := e.join(ctx); err == nil {
					t.Error("the replica has joined")
				}
				if err := wait(); !errors.Is(err, errGap) {
					t.Errorf("got %v, want %v", err, errGap)
				}
			})
		})
	}
}

// A backup without the user's events keeps the log of an object.  One without any keeps its offsets, by
// which replicas know that calls are missing.
func TestLogInBackupsWithoutEvents(t *testing.T) {
	t.Parallel()
	s := broker.NewStandalone(nil)
	for _, c := range []fsm.Command{
		{Kind: fsm.KindPutTopic, Name: topicOf("bank"), Settings: events.ObjectLog},
		{Kind: fsm.KindAppend, Name: topicOf("bank"), Events: []fsm.NewEvent{{Data: []byte("a")}, {Data: []byte("b")}}},
	} {
		if r, err := s.Apply(t.Context(), c); err != nil || r.Code != fsm.OK {
			t.Fatal(r, err)
		}
	}
	for first, v := range map[uint64]*fsm.View{1: s.LocalView().WithoutUserEvents(), 3: s.LocalView().WithoutEvents()} {
		if got, _ := v.Topic(topicOf("bank")); got.First != first || got.Last != 2 {
			t.Errorf("got the offsets %d to %d, want %d to 2", got.First, got.Last, first)
		}
	}
}
