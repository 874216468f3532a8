package memberstats

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestIdleMemberReportsLessOften(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var s Schedule
		meter := NewMeter()
		// sent returns in which of the next intervals a report is sent.
		sent := func(intervals int, isTaken bool) (due []int) {
			for i := range intervals {
				time.Sleep(Interval)
				if m := meter.TakeMessage(); s.IsDue(m) {
					due = append(due, i)
					if isTaken {
						s.Accepted(m.Report)
					}
				}
			}
			return due
		}
		if got := sent(10, true); !slices.Equal(got, []int{0, 4, 8}) {
			t.Errorf("idle: got reports in the intervals %v", got)
		}
		call := meter.Begin(time.Now(), time.Time{})
		if got := sent(40, true); len(got) != 40 {
			t.Errorf("while a call hangs: got reports in the intervals %v, want all 40", got)
		}
		call.End(time.Minute, false, errDatabase)
		if got := sent(40, true); len(got) != 33 || got[30] != 30 {
			t.Errorf("after it has failed: got reports in the intervals %v, want those of a minute, and two more", got)
		}
		if got := sent(5, false); !slices.Equal(got, []int{2, 3, 4}) {
			t.Errorf("while no node answers: got attempts in the intervals %v", got)
		}
	})
}
