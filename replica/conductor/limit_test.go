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
