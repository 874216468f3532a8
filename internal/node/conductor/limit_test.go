package conductor

import (
	"strings"
	"testing"
	"time"
)

// Export counts as a change, and returns size KiB.
func (c *clerk) Export(size int) string {
	c.total.Add(1)
	return strings.Repeat("x", size<<10)
}

func TestResultAboveLimitFailsAlone(t *testing.T) {
	inBothModes(t, "m1 m2", func(w *shop) {
		p := w.proxy("b", "shop")
		defer p.Close()
		w.wantError(p.Call(w.Context(), "export", nil, testMaxResult>>10), "export has run, but its result is too large")
		var got string
		if w.check(p.Call(w.Context(), "export", &got, 1000)); got != strings.Repeat("x", 1000<<10) {
			w.Errorf("got a wrong result of %d bytes", len(got))
		}
		w.elect("b") // it reads the large result from the log
		time.Sleep(time.Second)
		w.wantTotal(2)
	})
}

// Import counts as a change, and returns the size of its argument.
func (c *clerk) Import(data []byte) int {
	c.total.Add(1)
	return len(data)
}

func TestLargeCalls(t *testing.T) {
	inBothModes(t, "m1 m2", func(w *shop) {
		limit := map[Mode]int{ModePrimary: maxCallBytes, ModeActive: maxLoggedCallBytes}[w.mode]
		for _, node := range []string{"a", "b"} { // the leader, and a follower
			p := w.proxy(node, "shop")
			fits, tooLarge := limit-1000, limit
			var got int
			if w.check(p.Call(w.Context(), "import", &got, make([]byte, fits))); got != fits {
				w.Errorf("the member got %d bytes, want %d", got, fits)
			}
			w.wantError(p.Call(w.Context(), "import", nil, make([]byte, tooLarge)), "takes at most")
		}
		w.elect("b")
		time.Sleep(time.Second)
		w.wantTotal(2)
	})
}
