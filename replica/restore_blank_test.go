package replica

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"
)

// constructed is an object whose zero value blocks, as it would on a channel that it lacks.
type constructed struct {
	isReady bool
	text    string
}

func (c *constructed) Snapshot() ([]byte, error) { return []byte(c.text), nil }

func (c *constructed) Restore(state []byte) error {
	if !c.isReady {
		time.Sleep(time.Hour)
	}
	c.text = string(state)
	return nil
}

func TestCheckOutlastsABlockedZeroObject(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newState(&constructed{isReady: true, text: "saved"}, nil, slog.New(slog.DiscardHandler))
		_, all, err := s.snapshot()
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		if err := s.check(all); err != nil || time.Since(began) > blankTimeout {
			t.Errorf("got %v after %v, want success within %v", err, time.Since(began), blankTimeout)
		}
		time.Sleep(time.Hour) // the zero object returns
	})
}
