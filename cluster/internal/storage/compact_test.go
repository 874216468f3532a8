package storage

import "testing"

func TestIsOld(t *testing.T) {
	const mb = 1 << 20
	for _, tt := range []struct {
		name                   string
		state, entries, events int64
		busy, idle             bool
	}{
		{"hardly anything was written", 0, mb / 2, 0, false, false},
		{"a small state", 0, 2 * mb, 0, false, true},
		{"a small state and a long log", 0, 64 * mb, 0, true, true},
		{"a large state", 100 * mb, 10 * mb, 0, false, false},
		{"a large state and more of a log", 100 * mb, 20 * mb, 0, false, true},
		{"a log as large as the state", 100 * mb, 100 * mb, 0, true, true},
		{"events", 0, 32 * mb, 32 * mb, false, false},
		{"many events", 0, 64 * mb, 64 * mb, true, true},
	} {
		s := LatestSnapshot{StateBytes: tt.state, EventBytes: tt.events}
		if busy, idle := s.isOld(tt.entries, false), s.isOld(tt.entries, true); busy != tt.busy || idle != tt.idle {
			t.Errorf("%s: got %v when busy and %v when idle, want %v and %v", tt.name, busy, idle, tt.busy, tt.idle)
		}
	}
}
