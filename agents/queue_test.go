package agents

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestQueue: one signer has half of the places, and the other half is for others.
func TestQueue(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := newQueue(4, 1000)
		var leave []func()
		for _, signer := range []string{"joe", "joe", "ann", "ann"} {
			l, err := q.enter(t.Context(), signer)
			if err != nil {
				t.Fatal(err)
			}
			leave = append(leave, l)
		}
		entered := make(chan string, 2)
		for _, signer := range []string{"joe", "bob"} {
			go func() {
				if _, err := q.enter(t.Context(), signer); err == nil {
					entered <- signer
				}
			}()
		}
		synctest.Wait()
		if len(entered) != 0 {
			t.Fatalf("%s entered, and there is no place", <-entered)
		}
		leave[2]() // one of ann's
		if got := <-entered; got != "bob" {
			t.Errorf("%s entered, want bob", got)
		}
		leave[0]()
		if got := <-entered; got != "joe" {
			t.Errorf("%s entered, want joe", got)
		}
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := q.enter(short, "ann"); err == nil {
			t.Error("a fifth agent entered")
		}
	})
}

// TestQueueRate: agents that come and go without end begin so many visits in a second, after a
// burst.
func TestQueueRate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := newQueue(4, 100)
		start, visits := time.Now(), 0
		for ; time.Since(start) < 10*time.Second; visits++ {
			leave, err := q.enter(t.Context(), "joe")
			if err != nil {
				t.Fatal(err)
			}
			leave()
		}
		if visits < 1099 || visits > 1102 {
			t.Errorf("got %d visits in 10 s, want 100 a second, and a second's more at once", visits)
		}
	})
}

func TestLinesOfASigner(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		host := &Host{queue: newQueue(2, 1), opts: Options{Logger: slog.New(slog.NewTextHandler(&log, nil))}}
		for _, step := range []struct {
			after              time.Duration
			signer             string
			lines, kept, warns int
		}{{0, "joe", maxLines + 5, maxLines, 1}, {0, "ann", 3, 3, 0}, {linePeriod - 1, "joe", 3, 0, 0}, {1, "joe", 3, 3, 0}} {
			time.Sleep(step.after) // within the bubble
			log.Reset()
			e := &invocation{leaseTerm: &leaseTerm{Host: host}, hostedAgent: &hostedAgent{Signer: step.signer}}
			for range step.lines {
				e.Log("hello")
			}
			if kept, warns := strings.Count(log.String(), "hello"), strings.Count(log.String(), "WARN"); kept != step.kept || warns != step.warns {
				t.Errorf("%+v: got %d lines and %d warnings", step, kept, warns)
			}
		}
	})
}
