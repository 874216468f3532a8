package cluster

import (
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// Dead voters leave only when that costs no safety.
func TestDeadVoterIsReplaced(t *testing.T) {
	t.Parallel()
	const after = time.Hour
	for _, row := range []struct {
		voters int
		dead   map[int]time.Duration // for how long
		want   string
	}{
		{3, map[int]time.Duration{1: 2 * after}, ""},  // two would be left
		{4, map[int]time.Duration{1: 2 * after}, "1"}, // the fourth one has taken its place
		{4, map[int]time.Duration{1: after / 2}, ""},  // not for long enough
		{4, nil, ""}, // all are well
		{4, map[int]time.Duration{1: 2 * after, 2: 3 * after}, ""},  // no quorum
		{5, map[int]time.Duration{1: 2 * after, 2: 3 * after}, ""},  // nobody has taken their places
		{6, map[int]time.Duration{1: 2 * after, 2: 3 * after}, "2"}, // one has: the first to die leaves
		{7, map[int]time.Duration{1: 2 * after, 2: 3 * after}, ""},  // the second one needs its own
		{2, map[int]time.Duration{1: 2 * after}, ""},                // no quorum
	} {
		v := newDeadVoters(after)
		start := time.Now()
		var voters []raft.Server
		for i := range row.voters {
			voters = append(voters, raft.Server{ID: raft.ServerID(fmt.Sprint(i)), Suffrage: raft.Voter})
		}
		for past := 4 * after; past >= 0; past -= after / 4 {
			v.now = func() time.Time { return start.Add(-past) }
			answers := map[string]bool{}
			for i := range row.voters {
				answers[fmt.Sprint(i)] = past > row.dead[i]
				if row.dead[i] == 0 {
					answers[fmt.Sprint(i)] = true
				}
			}
			v.Hear(voters, answers)
		}
		if got, _ := v.Replaced(voters); string(got) != row.want {
			t.Errorf("%d voters, dead %v: got %q, want %q", row.voters, row.dead, got, row.want)
		}
		v.after = 0
		if got, ok := v.Replaced(voters); ok {
			t.Errorf("%d voters, dead %v, turned off: got %q", row.voters, row.dead, got)
		}
	}
}

// Voters are asked twenty times before one leaves, and each death is news once.
func TestDueAndNews(t *testing.T) {
	t.Parallel()
	v, now := newDeadVoters(20*time.Second), time.Now()
	v.now = func() time.Time { return now }
	for i, step := range []struct{ answers, news bool }{{false, true}, {false, false}, {true, false}, {false, true}} {
		if !v.Due() {
			t.Errorf("step %d: not due after a second", i)
		}
		if v.Hear([]raft.Server{{ID: "a"}}, map[string]bool{"a": step.answers}); v.Due() {
			t.Errorf("step %d: due again at once", i)
		}
		if got := !step.answers && v.IsNews("a"); got != step.news {
			t.Errorf("step %d: news: got %t, want %t", i, got, step.news)
		}
		now = now.Add(time.Second)
	}
	if newDeadVoters(0).Due() {
		t.Error("due although dead voters stay")
	}
}
