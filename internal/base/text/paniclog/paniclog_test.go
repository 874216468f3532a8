package paniclog

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		l := Log{Logger: slog.New(slog.NewTextHandler(&out, nil))}
		want := func(text string, n int) {
			t.Helper()
			if got := strings.Count(out.String(), text); got != n {
				t.Errorf("%d records with %q, want %d:\n%s", got, text, n, &out)
			}
		}
		for range perMethod + 7 {
			l.Record(t.Context(), "noisy")
		}
		want("method=noisy", perMethod)
		for i := range 2 * maxMethods {
			l.Record(t.Context(), fmt.Sprint("other", i))
		}
		want("method=other0 suppressed=7", 1)
		want("method=other", maxMethods-1)
		time.Sleep(window)
		l.Record(t.Context(), "noisy")
		want("method=noisy", perMethod+1)
	})
}
