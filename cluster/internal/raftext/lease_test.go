package raftext

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestLeaderLease(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newLeaderLease(time.Second)
		vote := func(want bool, when string) {
			t.Helper()
			if got := p.BeginVote(); got != want {
				t.Errorf("vote %s: got %t, want %t", when, got, want)
			} else if got {
				if p.Grant(time.Millisecond) {
					t.Errorf("vote %s: a pledge was given while raft decides", when)
				}
				p.EndVote()
			}
		}
		vote(false, "just after the start")
		time.Sleep(time.Second + 1)
		vote(true, "later")
		if !p.Grant(time.Second) || !p.Grant(time.Millisecond) || p.Grant(2*time.Second) {
			t.Error("want pledges for a second and less, and none for longer")
		}
		vote(false, "after a pledge")
		time.Sleep(p.Left())
		vote(true, "when the pledge is over")
	})
}
