package cluster

import (
	"context"
	"errors"
	"testing"
	"time"
)

// TestLead has a leader promise until when nobody else leads, and hang then.  The next one begins
// later.
func TestLead(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		nodes, f := newFrozenCluster(t, 3)
		leader := leaderOf(t, nodes...)
		term, until, err := leader.Lead(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		var end time.Time
		eventually(t, "a promise", func() error {
			if end, err = until(t.Context()); err == nil && end.IsZero() {
				err = errors.New("none yet")
			}
			return err
		})
		f.freeze(leader)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		began := make(chan time.Time, 2)
		for _, n := range others(nodes, leader) {
			go func() {
				if _, _, err := n.Lead(ctx); err == nil {
					began <- time.Now()
				}
			}()
		}
		if next := <-began; !next.After(end) {
			t.Errorf("the next leader began %v before the end of the promise", end.Sub(next))
		}
		if again, err := until(t.Context()); err == nil {
			t.Errorf("the old leader promises something until %v, while another one leads", again)
		}
		<-term.Done()
	})
}
