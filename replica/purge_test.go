package replica

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events"
)

// TestNoPurgeDestroysAnObject has an operator purge all that a real event server lets them, after
// each call.  A new replica must still get the whole state, and the replicas' own purges must work.
func TestNoPurgeDestroysAnObject(t *testing.T) {
	t.Parallel()
	modes := map[string]func(*state, config) engine{
		"active": func(s *state, c config) engine { return newMember(s, c) },
		"primary": func(s *state, c config) engine {
			p := newPrimary(s, c)
			p.isChosen = func(context.Context) (bool, error) { return true, nil }
			p.timeoutForHolder = func(context.Context, string) time.Duration { return 0 }
			return p
		},
	}
	for mode, newEngine := range modes {
		for _, operatorPurges := range []bool{false, true} {
			t.Run(fmt.Sprint(mode, "/", operatorPurges), func(t *testing.T) {
				t.Parallel()
				log, snapshots := openLogs(t)
				w := newTestbed(t)
				run := func(s *state) engine {
					logger := slog.New(slog.NewTextHandler(t.Output(), nil))
					return newEngine(s, config{build: "v1", log: log, snapshots: snapshots, marks: snapshotThresholds{calls: 7, bytes: 500}, logger: logger})
				}
				const calls = 40
				first := w.serve(&bank{}, run)
				for range calls {
					first.deposit(t, "irmen", 1)
					if operatorPurges {
						purgeAllThatIsAllowed(t, snapshots)
						purgeAllThatIsAllowed(t, log)
					}
				}
				awaitPurge(t, log)
				if err := first.leave(t.Context()); err != nil {
					t.Fatal(err)
				}
				if got, err := w.serve(&bank{}, run).call(t.Context(), "deposit", "irmen", 1); got != int64(calls+1) || err != nil {
					t.Errorf("a new replica has the balance %v, %v, want %d", got, err, calls+1)
				}
			})
		}
	}
}

// purgeAllThatIsAllowed purges up to the highest offset that the event server accepts.
func purgeAllThatIsAllowed(t *testing.T, l topicLog) {
	t.Helper()
	first, last, err := l.bounds(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for before := last + 1; before > first; before-- {
		err := l.purge(t.Context(), before)
		if err == nil {
			return
		}
		if !strings.Contains(err.Error(), `stores the replicated object "Bank"`) {
			t.Fatal(err)
		}
	}
}

// awaitPurge waits until a topic has lost its first event.
func awaitPurge(t *testing.T, l topicLog) {
	t.Helper()
	for end := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
		if first, _, _ := l.bounds(t.Context()); first > 1 {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("%s is never purged", l.topic)
		}
	}
}

// TestPurgeKeepsTheLastWholeState covers what a small object never writes: deltas and several parts.
func TestPurgeKeepsTheLastWholeState(t *testing.T) {
	t.Parallel()
	log, _ := openLogs(t)
	for i, record := range [][]byte{
		{kindState, 1, 0, 1, 1},
		{kindState, 1, 0, 2, 1}, {kindState, 1, 1, 2, 1}, // the last whole state, in two parts
		{kindState, 1, 0, 1, deltaFormat},
		{kindState, 1, 0, 2, 1}, appendMember(kindClaim, memberID{2}), // one that a claim has cut off
		{kindState, 6, 0, 2, 1}, // one that is being written
	} {
		if err := log.append(t.Context(), uint64(i+1), record); err != nil {
			t.Fatal(err)
		}
	}
	purgeAllThatIsAllowed(t, log)
	if first, _, err := log.bounds(t.Context()); first != 2 || err != nil {
		t.Errorf("the log begins at %d, %v, want 2", first, err)
	}
}

func TestPurgeKeepsTheNewestSnapshot(t *testing.T) {
	t.Parallel()
	for name, row := range map[string]struct {
		parts               []part // mark, place, parts
		firstPart, firstLog uint64 // the oldest snapshot part and log event that remain
	}{
		"none":           {nil, 1, 1},
		"unfinished":     {[]part{{3, 0, 2, nil}}, 1, 1},
		"superseded":     {[]part{{3, 0, 1, nil}, {5, 0, 2, nil}, {5, 1, 2, nil}}, 2, 6},
		"not yet":        {[]part{{3, 0, 1, nil}, {5, 0, 2, nil}}, 1, 4},
		"interleaved":    {[]part{{3, 0, 2, nil}, {5, 0, 2, nil}, {5, 1, 2, nil}, {3, 1, 2, nil}}, 2, 6},
		"an older later": {[]part{{5, 0, 1, nil}, {3, 0, 1, nil}}, 1, 6}, // as a slow replica of release 0.2 writes it
		"heartbeats":     {[]part{{0, 1, 0, nil}, {0, 2, 0, nil}}, 3, 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			log, snapshots := openLogs(t)
			for range 8 {
				if err := log.append(t.Context(), 0, []byte{kindCalls}); err != nil {
					t.Fatal(err)
				}
			}
			for _, p := range row.parts {
				if err := snapshots.append(t.Context(), 0, p.event()); err != nil {
					t.Fatal(err)
				}
			}
			for l, want := range map[topicLog]uint64{snapshots: row.firstPart, log: row.firstLog} {
				purgeAllThatIsAllowed(t, l)
				if first, _, err := l.bounds(t.Context()); first != want || err != nil {
					t.Errorf("%s begins at %d, %v, want %d", l.topic, first, err, want)
				}
			}
		})
	}
}

func TestRetentionOfAnObjectCannotChange(t *testing.T) {
	t.Parallel()
	log, snapshots := openLogs(t)
	for _, topic := range []string{log.topic, snapshots.topic} {
		for _, o := range []events.TopicOptions{{}, {MaxEvents: 1}, {Settings: events.ObjectLog, Keep: time.Second}} {
			if err := log.client.ReplaceTopicOptions(t.Context(), topic, o); err == nil || !strings.Contains(err.Error(), "retention cannot") {
				t.Errorf("%s with %+v: got %v, want a refusal", topic, o, err)
			}
		}
		for _, o := range []events.TopicOptions{{MaxEvents: 1}, {Settings: "other"}} {
			if err := log.client.CreateTopic(t.Context(), topic, o); err == nil || !strings.Contains(err.Error(), "retention cannot") {
				t.Errorf("creating %s with %+v: got %v, want a refusal", topic, o, err)
			}
		}
		if _, err := openTopic(t.Context(), log.client, topic); err != nil {
			t.Errorf("the next replica: %v", err)
		}
	}
}
