package protocol

import (
	"fmt"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

const (
	// MaxRetryDelay bounds the delay of a retry.
	MaxRetryDelay = 24 * time.Hour

	// maxAttempt keeps the number of an attempt within an int on all platforms.
	maxAttempt = 1<<31 - 2
	// maxMilliseconds keeps the times of a hold within a time.Duration.
	maxMilliseconds = 1 << 40
)

// Hold is an event that a subscriber's program works on.
type Hold struct {
	Offset uint64
	// Attempt is the number of the delivery, from 1. It distinguishes a subscriber that has lost the
	// event from the one that has it now.
	Attempt int
	Age     time.Duration // time since the program received the event, or last extended it
	Left    time.Duration // time for which the program may keep it
}

// AppendHolds encodes each hold as four uvarints, with the times in milliseconds. The result is
// never nil, which Python would see as None.
func AppendHolds(b []byte, holds []Hold) []byte {
	if b == nil {
		b = []byte{}
	}
	for _, h := range holds {
		age, left := max(h.Age.Milliseconds(), 0), max(h.Left.Milliseconds(), 0)
		b = varint.AppendUint(b, h.Offset, uint64(h.Attempt), uint64(age), uint64(left))
	}
	return b
}

// ParseHolds decodes and validates what [AppendHolds] wrote.
func ParseHolds(b []byte) (holds []Hold, err error) {
	r := varint.NewReader(b, ErrMalformed)
	milliseconds := func() time.Duration { return time.Duration(min(r.Uint(), maxMilliseconds)) * time.Millisecond }
	for r.More() {
		offset, attempt := r.Uint(), r.Uint()
		age, left := milliseconds(), milliseconds()
		if err := r.Err(); err != nil {
			return nil, err
		}
		if offset == 0 || attempt == 0 || attempt > maxAttempt || len(holds) == MaxInFlight {
			return nil, fmt.Errorf("attempt %d of event %d: want at most %d events, with offsets and attempts from 1", attempt, offset, MaxInFlight)
		}
		holds = append(holds, Hold{Offset: offset, Attempt: int(attempt), Age: age, Left: left})
	}
	return holds, r.Err()
}
