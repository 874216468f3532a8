package topic

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/ledger"
)

// TestVerdict delivers the acknowledged events 0 and 1 in several ways.  Event 0 is of the warm-up.
func TestVerdict(t *testing.T) {
	t.Parallel()
	type result struct {
		twice, lost, redelivered, timed int64
		incomplete                      bool
	}
	for name, test := range map[string]struct {
		deliveries [][2]uint32 // offset, event
		last       uint64
		want       result
	}{
		"out of order":  {[][2]uint32{{2, 1}, {1, 0}}, 2, result{timed: 1}},
		"redelivered":   {[][2]uint32{{1, 0}, {2, 1}, {2, 1}}, 2, result{redelivered: 1, timed: 1}},
		"stored twice":  {[][2]uint32{{1, 0}, {2, 0}, {3, 1}}, 3, result{twice: 1, timed: 1}},
		"never stored":  {[][2]uint32{{1, 0}}, 1, result{lost: 1}},
		"overwritten":   {[][2]uint32{{1, 0}, {1, 1}}, 1, result{lost: 1, redelivered: 1}},
		"not delivered": {[][2]uint32{{2, 1}}, 2, result{lost: 1, timed: 1, incomplete: true}},
	} {
		synctest.Test(t, func(t *testing.T) {
			r, journal := newReceipts(), ledger.NewJournal(7, 1)
			journal.Note(ledger.NewID(7, 0, 0), ledger.Acked)
			journal.Note(ledger.NewID(7, 0, 1), ledger.Acked)
			due := []time.Time{{}, time.Now()}
			time.AfterFunc(time.Second, func() {
				for _, d := range test.deliveries {
					r.add(uint64(d[0]), r.message(ledger.NewID(7, 0, d[1]), due[d[1]], MinBytes))
				}
			})
			r.await(test.last, time.Minute)
			synctest.Wait()
			v, err := journal.Judge(r.ledger)
			d := r.delivery()
			if got := (result{v.Twice, v.Lost, d.Redelivered, d.Latency.Count, err != nil}); got != test.want {
				t.Errorf("%s: got %+v, want %+v", name, got, test.want)
			}
			if d.Latency.Count > 0 && math.Abs(d.Latency.Max-1e6) > 1e3 {
				t.Errorf("%s: latency is %v µs, want 1 s", name, d.Latency.Max)
			}
		})
	}
}
