package outcomes

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

var mailers = Subject{Topic: "mails", Subscription: "mailers"}

func failureOf(offset uint64, attempt int) (u Update) {
	u.AddFailure(Attempt{Offset: offset, Number: attempt, Class: "builtins.KeyError"})
	return u
}

func TestGroupNeedsNoBetterPast(t *testing.T) {
	for name, row := range map[string]struct {
		attempts string // An x fails, and a dot succeeds.
		pause    time.Duration
		isNoted  bool
	}{
		"none has succeeded":    {strings.Repeat("x", 10), time.Second, true},
		"too few":               {strings.Repeat("x", 9), time.Second, false},
		"one has succeeded":     {"." + strings.Repeat("x", 11), time.Second, true},
		"most have ever failed": {strings.Repeat("xx.", 1000), time.Second, true},
		"at the longest delay":  {strings.Repeat("x", 100), 5 * time.Minute, true},
		"half of them fail":     {strings.Repeat(".x", 1000), time.Second, false},
		"it was mended":         {strings.Repeat("x", 1000) + strings.Repeat(".", 8), time.Second, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			var table Table
			for _, outcome := range row.attempts {
				time.Sleep(row.pause)
				if outcome == 'x' {
					table.Add(mailers, failureOf(1, 1))
				} else {
					table.Add(mailers, Update{Succeeded: 1})
				}
			}
			got := table.Faults()
			if (len(got) > 0) != row.isNoted {
				t.Errorf("%s: got %+v", name, got)
			}
		})
	}
}

func TestJobKeepsFailing(t *testing.T) {
	for name, row := range map[string]struct {
		failed  []int // the numbers of the attempts
		isNoted bool
	}{
		"nine attempts":           {[]int{1, 2, 3, 4, 5, 6, 7, 8, 9}, false},
		"ten attempts":            {[]int{1, 2, 3, 4, 5, 6, 7, 8, 9, 10}, true},
		"through different nodes": {[]int{11, 9, 12, 10, 8}, true},
		"a repeated report":       {[]int{20, 20, 20}, false},
		"mostly postponed":        {[]int{10, 20, 21, 30, 31}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			var follower, leader Table
			for _, attempt := range row.failed {
				follower.Share(mailers, failureOf(7, attempt))
			}
			leader.Add(mailers, follower.TakeUnsent()[0].Update)
			isNotedAfter := func(pause time.Duration, isLatest bool) bool {
				time.Sleep(pause)
				leader.ExpireJobs(func(Subject, Attempt) bool { return isLatest })
				return len(leader.FailingJobs(mailers)) > 0
			}
			if isNotedAfter(time.Hour, true) != row.isNoted {
				t.Errorf("%s, while it waits: want a note: %v", name, row.isNoted)
			}
			if isNotedAfter(time.Second, false) != row.isNoted {
				t.Errorf("%s, while a failure may be on its way: want a note: %v", name, row.isNoted)
			}
			if isNotedAfter(sharingDelay, false) {
				t.Errorf("%s: the note outlasts another outcome", name)
			}
		})
	}
}

func TestFollowedJobsAreBounded(t *testing.T) {
	var table Table
	for offset := range uint64(1000) {
		for attempt := range minAttempts {
			table.Share(mailers, failureOf(offset, attempt+1))
		}
	}
	followed, unsent := len(table.FailingJobs(mailers)), len(table.TakeUnsent()[0].LateAttempts)
	if followed != maxFollowedJobs || unsent != maxLateAttempts {
		t.Errorf("it keeps %d jobs and %d attempts", followed, unsent)
	}
}
