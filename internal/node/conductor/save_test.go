package conductor

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// interruptSnapshots has the members call interrupt in the first n requests for a piece of a snapshot.
func (w *scrolls) interruptSnapshots(n int64, interrupt func(*scroll)) {
	var requests atomic.Int64
	for _, s := range w.byHost {
		unlock := s.lock()
		s.beforePiece = func() {
			if requests.Add(1) <= n {
				interrupt(s)
			}
		}
		unlock()
	}
}

func (w *scrolls) saveWithin(timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(w.Context(), timeout)
	defer cancel()
	_, err := w.nodes["b"].service.callSave(ctx, []any{"scroll"})
	return err
}

// stallLongerThanTheLeaderWaits makes the leader close its connection to the member.
func stallLongerThanTheLeaderWaits(*scroll) { time.Sleep(DefaultPrimaryTimeout + time.Second) }

func TestSaveOutlastsAnInterruptedSnapshot(t *testing.T) {
	tests := map[string]func(w *scrolls, source *scroll){
		"the member stalls": func(_ *scrolls, source *scroll) { stallLongerThanTheLeaderWaits(source) },
		"the member dies":   func(_ *scrolls, source *scroll) { source.daemon.Close() },
		"the engine starts anew": func(w *scrolls, _ *scroll) {
			for _, kind := range []requestKind{requestSuspend, requestResume} {
				if _, err := w.nodes["a"].service.command(w.Context(), kind, "scroll", nil); err != nil {
					w.Error(err)
				}
			}
		},
	}
	for name, interrupt := range tests {
		t.Run(name, func(t *testing.T) {
			withScrolls(t, "p q", func(w *scrolls) {
				if err := w.client.Call(w.Context(), "rewrite", nil, scrollBytes/2); err != nil {
					t.Fatal(err)
				}
				w.interruptSnapshots(1, func(source *scroll) { interrupt(w, source) })
				if err := w.saveWithin(time.Minute); err != nil {
					t.Error(err)
				}
				if got := w.logBytes(); got > scrollBytes+scrollBytes/10 {
					t.Errorf("after a save the log has %d bytes, want about %d", got, scrollBytes)
				}
				time.Sleep(time.Minute) // the interruption ends
			})
		})
	}
}

func TestSnapshotLeavesAStandbyThatBeginsToLag(t *testing.T) {
	withScrolls(t, "p q", func(w *scrolls) {
		w.expect(w.client, scrollBytes+1, "add", 1)
		time.Sleep(time.Second)
		w.interruptSnapshots(1, func(standby *scroll) {
			standby.applyTime.Store(int64(2 * time.Minute))
			w.expect(w.client, scrollBytes+2, "add", 1)
			time.Sleep(2 * followPause) // its resync becomes due
		})
		if err := w.saveWithin(time.Minute); err != nil {
			t.Error(err)
		}
		for _, s := range w.byHost {
			s.applyTime.Store(0)
		}
		time.Sleep(2 * time.Minute) // the resync ends
		w.agree(scrollBytes + 2)
	})
}

func TestSaveSaysWhyItHasNoSnapshot(t *testing.T) {
	tests := []struct {
		name   string
		hinder func(w *scrolls)
		want   string
	}{
		{
			name:   "every attempt stalls",
			hinder: func(w *scrolls) { w.interruptSnapshots(100, stallLongerThanTheLeaderWaits) },
			want:   "are saved, but no snapshot was taken in time: member PYRO:scroll@p:1: the connection has ended: " + errSnapshotStalled.Error(),
		},
		{
			name:   "the only member is dead",
			hinder: func(w *scrolls) { w.byHost["p"].daemon.Close() },
			want:   "are saved, but no snapshot was taken in time: no member is in sync",
		},
		{
			name: "the member raises",
			hinder: func(w *scrolls) {
				defer w.byHost["p"].lock()()
				w.byHost["p"].failingSnapshots = 1
			},
			want: "no piece",
		},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			withScrolls(t, "p", func(w *scrolls) {
				w.expect(w.client, scrollBytes+1, "add", 1)
				test.hinder(w)
				time.Sleep(time.Second)
				if err := w.saveWithin(30 * time.Second); err == nil || !strings.Contains(err.Error(), test.want) {
					t.Errorf("got %v, want %q", err, test.want)
				}
				time.Sleep(time.Minute) // the last stall ends
			})
		})
	}
}
