//go:build conformance

package conformance

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"slices"
	"testing"
	"time"
)

// ledger has what was published to a topic, and what its subscribers got.
type ledger struct {
	journal string // the file to which subscribers append their receipts
	sent    []publication
}

// publication is one call of a publisher.
type publication struct {
	label        string
	size         int
	began, ended time.Time
	err          error
}

// receipt is a line of the journal.
type receipt struct {
	At          int64 // nanoseconds since 1970
	Label       string
	Size        int
	Lost        int // the loss that the client has reported; -1 if its size is unknown
	Undecodable bool
	Ended       string // the error with which the subscription has ended
}

// allowance is what a situation may cost.  The zero value demands each event exactly once.
type allowance struct {
	// Events that are published between from and until may fail.  Outside of a consumer group they
	// may also be lost, if the subscriber is told.
	from, until time.Time
	// doubles is how many events may arrive again.
	doubles int
	// delay bounds the time from a publication to its arrival, unless it is zero.
	delay time.Duration
	// mayEnd lets the subscription end with an error.
	mayEnd bool
}

func (a allowance) covers(p publication) bool {
	return p.ended.After(a.from) && p.began.Before(a.until)
}

func (l *ledger) note(r receipt) error {
	r.At = time.Now().UnixNano()
	journal, err := os.OpenFile(l.journal, os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(json.NewEncoder(journal).Encode(r), journal.Close())
}

// receipts returns the lines of the journal that a condition selects.
func (l *ledger) receipts(t *testing.T, selects func(receipt) bool) (selected []receipt) {
	text, err := os.ReadFile(l.journal)
	must(t, err)
	complete := text[:bytes.LastIndexByte(text, '\n')+1]
	for line := range bytes.Lines(complete) {
		var r receipt
		must(t, json.Unmarshal(line, &r))
		if selects(r) {
			selected = append(selected, r)
		}
	}
	return selected
}

func isEnd(r receipt) bool  { return r.Ended != "" }
func isLoss(r receipt) bool { return r.Lost != 0 }

// arrivals returns the receipts of each label.
func (l *ledger) arrivals(t *testing.T) map[string][]receipt {
	byLabel := map[string][]receipt{}
	for _, r := range l.receipts(t, func(r receipt) bool { return r.Label != "" }) {
		byLabel[r.Label] = append(byLabel[r.Label], r)
	}
	return byLabel
}

// missing returns the labels of the acknowledged events that have not arrived, and that nothing excuses.
func (l *ledger) missing(t *testing.T, excused allowance) (labels []string) {
	arrived := l.arrivals(t)
	for _, p := range l.sent {
		if p.err == nil && arrived[p.label] == nil && !excused.covers(p) {
			labels = append(labels, p.label)
		}
	}
	return labels
}

// judge waits for the events that must arrive, and then compares the ledger with the allowance.
func (c *cell) judge(t *testing.T, a allowance) {
	t.Helper()
	excused := a
	if c.isGroup() {
		excused = allowance{}
	}
	hasEnded := func() bool { return c.receipts(t, isEnd) != nil }
	for end := time.Now().Add(arrivalTime); c.missing(t, excused) != nil && !hasEnded() && time.Now().Before(end); {
		time.Sleep(200 * time.Millisecond)
	}
	time.Sleep(time.Second) // a double would come after the original
	c.judgePublications(t, a)
	c.judgeArrivals(t, a)
	switch {
	case !hasEnded():
		c.judgeLosses(t, excused)
	case !a.mayEnd:
		t.Errorf("the subscription has ended: %s", c.receipts(t, isEnd)[0].Ended)
	}
}

func (l *ledger) judgePublications(t *testing.T, a allowance) {
	failed := slices.DeleteFunc(slices.Clone(l.sent), func(p publication) bool { return p.err == nil || a.covers(p) })
	if len(failed) > 0 {
		t.Errorf("%d of %d publications have failed, first %s: %v", len(failed), len(l.sent), failed[0].label, failed[0].err)
	}
}

func (l *ledger) judgeArrivals(t *testing.T, a allowance) {
	arrived := l.arrivals(t)
	var doubled []string
	var delay time.Duration
	for _, p := range l.sent {
		for i, r := range arrived[p.label] {
			if want := max(p.size, len(p.label)); r.Size != want {
				t.Errorf("event %s has %d bytes, want %d", p.label, r.Size, want)
			}
			if i == 0 {
				delay = max(delay, time.Unix(0, r.At).Sub(p.began))
			} else {
				doubled = append(doubled, p.label)
			}
		}
	}
	t.Logf("%d sent, %d arrived, %d doubled, longest delay %.1f s", len(l.sent), len(arrived), len(doubled), delay.Seconds())
	if len(doubled) > a.doubles {
		t.Errorf("the events %v have arrived again, want at most %d", doubled, a.doubles)
	}
	if a.delay > 0 && delay > a.delay {
		t.Errorf("an event has waited for %.1f s, want at most %v", delay.Seconds(), a.delay)
	}
}

func (l *ledger) judgeLosses(t *testing.T, excused allowance) {
	if lost := l.missing(t, excused); lost != nil {
		t.Errorf("%d of %d events are lost, from %s to %s", len(lost), len(l.sent), lost[0], lost[len(lost)-1])
		return
	}
	reported := 0
	for _, r := range l.receipts(t, isLoss) {
		if r.Lost < 0 {
			return // a loss of unknown size accounts for any number
		}
		reported += r.Lost
	}
	if lost := len(l.missing(t, allowance{})); lost > reported {
		t.Errorf("%d events are lost, but the subscriber was told of %d", lost, reported)
	}
}
