package fsm

import (
	"bytes"
	"testing"
	"time"
)

// A step of the clock expires nothing, and afterwards everything expires after its usual time.
func TestSetClock(t *testing.T) {
	t.Parallel()
	const start, year, minute = 2 * Epoch, int64(365 * 24 * time.Hour), int64(time.Minute)
	for name, step := range map[string]int64{"forward": year, "backward": -year} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := New()
			once := Command{Kind: KindRegister, Name: "n", URI: "u", Session: "s", Sequence: 1}
			results := apply(t, s,
				Command{Kind: KindSetFormat, Format: Format, Time: start},
				Command{Kind: KindPutTopic, Name: "t", Limits: Limits{Age: 30 * time.Minute}},
				Command{Kind: KindAppend, Name: "t", Events: []NewEvent{{}}},
				Command{Kind: KindJoin, Name: "g", Member: Member{URI: "u"}},
				Command{Kind: KindGrantLease, Lease: Lease{ID: "l", TTL: time.Second}},
				Command{Kind: KindLock, Name: "x", Lease: Lease{ID: "l"}},
				once)
			old, before := s.View(), persist(t, s.View())
			now := start + step
			apply(t, s, Command{Kind: KindSetClock, Number: uint64(now)})
			if !bytes.Equal(before, persist(t, old)) {
				t.Error("the view from before the step has changed")
			}
			s = restore(t, persist(t, s.View()))
			v := s.View()
			if v.Time() != now {
				t.Fatalf("time: got %d, want %d", v.Time(), now)
			}
			g, _ := v.Group("g")
			l, _ := v.Lock("x")
			changes, _ := v.Since(v.Oldest())
			if got, want := [3]int64{g.Members[0].Since, l.Holder().Since, changes[0].Time}, min(start, now); got != [3]int64{want, want, want} {
				t.Errorf("times of the member, the holder and the history: got %d, want %d", got, want)
			}

			events := func(at int64) uint64 {
				apply(t, s, Command{Kind: KindExpire, Time: at})
				topic, _ := s.View().Topic("t")
				return topic.Last + 1 - topic.First
			}
			if got := events(now + 29*minute); got != 1 {
				t.Errorf("before the retention time is over: got %d events, want 1", got)
			}
			if got := apply(t, s, once)[0]; got != results[len(results)-1] {
				t.Errorf("a repeated command ran again: %+v", got)
			}
			if got := events(now + 31*minute); got != 0 {
				t.Errorf("after the retention time: got %d events, want 0", got)
			}
		})
	}
}

func TestSetClockNeedsFormat4(t *testing.T) {
	t.Parallel()
	s := New()
	r := apply(t, s, Command{Kind: KindSetFormat, Format: 3, Time: 5}, Command{Kind: KindSetClock, Number: 1})[1]
	if r.Code != FormatNeeded || s.View().Time() != 5 {
		t.Errorf("got %+v and time %d, want a refusal and time 5", r, s.View().Time())
	}
}
