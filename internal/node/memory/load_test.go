package memory

import (
	"runtime/debug"
	"testing"
)

// Several nodes of one process load at the same time.  The last one sets the collector back.
func TestLoading(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(100))
	want := func(when string, percent int) {
		t.Helper()
		if got := debug.SetGCPercent(percent); got != percent {
			t.Errorf("%s: got GOGC %d, want %d", when, got, percent)
		}
	}
	t.Setenv("GOGC", "")
	first, second := Loading(), Loading()
	first()
	want("while one still loads", loadingPercent)
	second()
	want("afterwards", 100)
	t.Setenv("GOGC", "100")
	defer Loading()()
	want("with GOGC set", 100)
}
