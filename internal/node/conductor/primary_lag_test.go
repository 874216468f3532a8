package conductor

import (
	"encoding/json"
	"testing"
	"time"
)

// standby returns the status of the one member that is not the primary.
func (w *scrolls) standby() MemberStatus {
	w.Helper()
	var text string
	var s Status
	w.must("status", &text, "scroll")
	w.check(json.Unmarshal([]byte(text), &s))
	if s.Members[0].Primary {
		return s.Members[1]
	}
	return s.Members[0]
}

// writeWhileResyncsTake makes a call each second, and returns the standby's status after each.
func (w *scrolls) writeWhileResyncsTake(d time.Duration, calls int) (seen []MemberStatus) {
	w.Helper()
	for _, s := range w.byHost {
		s.applyTime.Store(int64(d))
	}
	for range calls {
		time.Sleep(time.Second)
		w.check(w.client.Call(w.Context(), "add", nil, 1))
		seen = append(seen, w.standby())
	}
	return seen
}

func TestStandbyThatFollowsStaysInSync(t *testing.T) {
	withScrolls(t, "p q", func(w *scrolls) {
		since := w.standby().Since
		time.Sleep(time.Minute) // idle time is no lag
		for _, m := range w.writeWhileResyncsTake(2*time.Second, 30) {
			if !m.InStep || !m.Since.Equal(since) || m.Behind < 1 || m.Behind > 5 {
				t.Errorf("got %+v, want it in sync throughout, and a few calls behind", m)
			}
		}
		time.Sleep(5 * time.Second)
		if m := w.standby(); m.Behind != 0 {
			t.Errorf("after the calls: got %+v, want no lag", m)
		}
	})
}

func TestStandbyThatDoesNotCatchUpIsOutOfSync(t *testing.T) {
	withScrolls(t, "p q", func(w *scrolls) {
		// The lag swings between 7 s and 14 s, and the status must not swing with it.
		seen := w.writeWhileResyncsTake(7*time.Second, 40)[15:]
		for _, m := range seen {
			if m.InStep || m.Behind < 6 || m.Trouble == "" || !m.Since.Equal(seen[0].Since) {
				t.Errorf("got %+v, want it out of sync throughout, with its lag", m)
			}
		}
		var text string
		var report memberReport
		w.must("member", &text, "scroll", seen[0].URI)
		w.check(json.Unmarshal([]byte(text), &report))
		if !report.InSync {
			t.Errorf("the server is told %s, want it to stay ready", text)
		}
		for _, m := range w.writeWhileResyncsTake(0, 12)[9:] {
			if !m.InStep || m.Behind != 1 || m.Trouble != "" {
				t.Errorf("after it has caught up: got %+v, want it in sync", m)
			}
		}
	})
}

func TestLagOfPlainState(t *testing.T) {
	withTills(t, "p q", func(w *tills) {
		e := startEngine(w, 1)
		defer e.stop()
		wantLag := func(want int) {
			t.Helper()
			for _, m := range e.primary.status().Members {
				if !m.InStep || (m.Primary && m.Behind != 0) || (!m.Primary && m.Behind != want) {
					t.Errorf("got %+v, want it in sync, and only a standby %d calls behind", m, want)
				}
			}
		}
		time.Sleep(time.Minute)
		e.want(e.message("add", 1), 1)
		e.want(e.message("add", 1), 2)
		e.want(e.message("total"), 2)
		wantLag(2)
		time.Sleep(2 * refreshPause)
		wantLag(0)
	})
}
