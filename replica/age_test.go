package replica

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// agedLogBytes is the amount of log after which the replicas of these tests should purge it.
const agedLogBytes = 20_000

// longName makes a call, and a state, of about a twentieth of agedLogBytes.
var longName = strings.Repeat("x", agedLogBytes/20)

// redeploy runs one replica after the other, each of which writes too little for a purge.  The log must
// stay below maxBytes all the same.
func redeploy(t *testing.T, log *fakeLog, maxBytes int, crashes bool, start func() *site) {
	t.Helper()
	balance := int64(0)
	for deployment := range 40 {
		s := start()
		for range 4 {
			time.Sleep(time.Hour)
			balance++
			if got, err := s.call(t.Context(), "deposit", longName, 1); got != balance || err != nil {
				t.Fatalf("got the balance %v, %v, want %d", got, err, balance)
			}
		}
		time.Sleep(time.Second)
		if !crashes {
			if err := s.leave(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		s.stop()
		if got, _ := log.size(t.Context()); got > maxBytes {
			t.Fatalf("after %d deployments the log has %d bytes, want at most %d", deployment+1, got, maxBytes)
		}
	}
}

func TestLogIsPurgedAcrossRestarts(t *testing.T) {
	t.Parallel()
	for end, crashes := range map[string]bool{"stops": false, "crashes": true} {
		t.Run("primary/"+end, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := &pair{testbed: newTestbed(t)}
				p.marks.bytes = agedLogBytes
				p.chosen.Store("a")
				redeploy(t, p.log, 2*agedLogBytes, crashes, func() *site { return p.start("a", 0) })
			})
		})
		t.Run("active/"+end, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newTestbed(t)
				w.marks.bytes = agedLogBytes
				redeploy(t, w.log, 3*agedLogBytes, crashes, func() *site { return w.start(&bank{}) })
			})
		})
	}
}

// Two versions may encode equal states differently, so a rollout must not cause a vote.
func TestLongLogCausesNoVoteDuringRollout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTestbed(t)
		old := w.start(&bank{})
		for range 60 {
			old.deposit(t, longName, 1)
		}
		w.marks.bytes = agedLogBytes
		next := w.start(&bank{})
		callCausesVote := func() (voted bool) {
			next.deposit(t, "irmen", 1)
			time.Sleep(time.Second)
			next.read(t.Context(), "mark", func() (any, error) {
				voted = next.engine.(*member).state.votes.mark != 0
				return nil, nil
			})
			return voted
		}
		if callCausesVote() {
			t.Error("the replicas have voted during the rollout")
		}
		time.Sleep(time.Hour)
		if !callCausesVote() {
			t.Error("the replicas have not voted after the rollout")
		}
	})
}
