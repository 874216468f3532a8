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
				w := newWorld(t)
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

// After a restore without events the log of an object starts at offset 1 again, which tells
// replicas that no call is missing.  Other topics keep their offsets.
func TestLogRestartsWithoutEvents(t *testing.T) {
	t.Parallel()
	s := broker.NewStandalone(nil)
	for name, settings := range map[string]string{topicOf("bank"): events.ObjectLog, "orders": ""} {
		for _, c := range []fsm.Command{
			{Kind: fsm.KindPutTopic, Name: name, Settings: settings},
			{Kind: fsm.KindAppend, Name: name, Events: []fsm.NewEvent{{Data: []byte("a")}, {Data: []byte("b")}}},
		} {
			if r, err := s.Apply(t.Context(), c); err != nil || r.Code != fsm.OK {
				t.Fatal(r, err)
			}
		}
	}
	v := s.LocalView().WithoutEvents()
	for name, first := range map[string]uint64{topicOf("bank"): 1, "orders": 3} {
		if got, ok := v.Topic(name); !ok || got.First != first || got.Last != first-1 {
			t.Errorf("%s: got %+v, want no events, and %d as the next offset", name, got, first)
		}
	}
}
