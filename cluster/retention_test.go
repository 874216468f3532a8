package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// soleNode is a state machine without a log.
type soleNode struct {
	t     *testing.T
	state *fsm.State
	index uint64
	count [256]atomic.Int32 // applied commands, by kind
}

func newSoleNode(t *testing.T) *soleNode {
	a := &soleNode{t: t, state: fsm.New()}
	a.apply(t.Context(), fsm.Command{Kind: fsm.KindSetFormat, Format: fsm.Format})
	return a
}

func (a *soleNode) apply(_ context.Context, c fsm.Command) (fsm.Result, error) {
	c.Time = time.Now().UnixNano()
	entry, err := fsm.EncodeEntry([]fsm.Command{c})
	if err != nil {
		a.t.Fatal(err)
	}
	a.index++
	a.count[c.Kind].Add(1)
	results, err := a.state.Apply(a.index, entry)
	if err != nil {
		a.t.Fatal(err)
	}
	return results[0], nil
}

func TestOldEventsGo(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a := newSoleNode(t)
		for name, age := range map[string]time.Duration{"short": time.Minute, "long": time.Hour, "all": 0} {
			a.apply(t.Context(), fsm.Command{Kind: fsm.KindPutTopic, Name: name, Limits: fsm.Limits{Age: age}})
			a.apply(t.Context(), fsm.Command{Kind: fsm.KindAppend, Name: name, Events: []fsm.NewEvent{{}}})
		}
		ctx, cancel := context.WithCancel(t.Context())
		go expireEvents(ctx, func() int64 { return time.Now().UnixNano() }, a.state.View, a.apply)
		for _, step := range []struct {
			after   time.Duration
			want    string
			expired int
		}{
			{50 * time.Second, "1 1 1", 0},
			{20 * time.Second, "1 1 0", 1},
			{time.Hour, "1 0 0", 2},
		} {
			synctest.Sleep(step.after) // the clock of the test
			var events []any
			for topic := range a.state.View().Topics("") {
				events = append(events, topic.Last-topic.First+1)
			}
			if got := fmt.Sprintln(events...); got != step.want+"\n" || int(a.count[fsm.KindExpire].Load()) != step.expired {
				t.Errorf("events after %v more: got %s and %d commands, want %s and %d", step.after, got, a.count[fsm.KindExpire].Load(), step.want, step.expired)
			}
		}
		cancel()
		synctest.Wait()
	})
}

func TestFullDisk(t *testing.T) {
	t.Parallel()
	const size = 1000
	synctest.Test(t, func(t *testing.T) {
		a := newSoleNode(t)
		var free, growth atomic.Int64
		grown := make(chan struct{}, 1)
		r := &diskAlarm{ID: "n1", View: a.state.View, Apply: a.apply, Grown: grown, Growth: growth.Load, Log: slog.New(slog.DiscardHandler),
			Space: func() (int64, int64, error) {
				if free.Load() < 0 {
					return 0, 0, errors.New("no answer")
				}
				return size, free.Load(), nil
			}}
		ctx, cancel := context.WithCancel(t.Context())
		go r.Run(ctx)
		look := func(now int64, want bool) {
			t.Helper()
			free.Store(now)
			grown <- struct{}{} // no time passes
			synctest.Wait()
			if got := a.state.View().IsFull("n1"); got != want {
				t.Errorf("%d of %d bytes free: got full %t, want %t", now, size, got, want)
			}
		}
		look(100, false)
		look(99, true)
		look(-1, true)
		look(149, true)
		look(150, false)
		look(100, false)
		free.Store(0)
		synctest.Sleep(2 * diskAlarmTick) // the clock of the test
		if !a.state.View().IsFull("n1") || a.count[fsm.KindDiskFull].Load() != 2 {
			t.Errorf("after a tick: got full %t with %d commands, want true with 2", a.state.View().IsFull("n1"), a.count[fsm.KindDiskFull].Load())
		}
		growth.Store(300)
		look(349, true)
		look(350, false)
		look(299, true)
		growth.Store(2 * size)
		look(550, false)
		cancel()
		synctest.Wait()
	})
}
