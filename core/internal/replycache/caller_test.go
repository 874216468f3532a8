package replycache

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestAbandonedSlotsAreReused(t *testing.T) {
	t.Parallel()
	for interval, want := range map[time.Duration]int{time.Second: 121, time.Hour: 2, 0: MaxSlots} {
		synctest.Test(t, func(t *testing.T) {
			var c Caller
			var p Slot
			used := make(map[uint]bool)
			for range 2 * MaxSlots {
				slot, _ := splitCall(c.Next(&p))
				used[slot] = true
				p.Abandoned = true
				time.Sleep(interval)
			}
			if len(used) != want {
				t.Errorf("a timeout every %v takes %d slots, want %d", interval, len(used), want)
			}
		})
	}
}
