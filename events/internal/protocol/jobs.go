package protocol

import (
	"fmt"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topicrules"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

const (
	// MaxDelay bounds the delay of a new event.
	MaxDelay = topicrules.MaxDelay
	// MaxErrorBytes bounds the error in a dead letter.
	MaxErrorBytes = 8 << 10
)

// AppendDelays encodes the delays of store_events, as one uvarint of nanoseconds for each event. The
// result is never nil, which Python would see as None.
func AppendDelays(b []byte, list []time.Duration) []byte {
	if b == nil {
		b = []byte{}
	}
	for _, delay := range list {
		b = varint.AppendUint(b, uint64(delay))
	}
	return b
}

// ParseDelays gives events the delays that [AppendDelays] wrote, and reports whether any has one. b may
// be empty.
func ParseDelays(b []byte, events []fsm.NewEvent) (delayed bool, err error) {
	if len(b) == 0 {
		return false, nil
	}
	r := varint.NewReader(b, ErrMalformed)
	for i := range events {
		events[i].Delay = time.Duration(r.Uint())
		if err := topicrules.CheckDelay(events[i].Delay); err != nil {
			return false, err
		}
		delayed = delayed || events[i].Delay > 0
	}
	if err := r.End(); err != nil {
		return false, fmt.Errorf("delays: want one for each of the %d events: %w", len(events), err)
	}
	return delayed, nil
}

// ShortenError returns valid UTF-8 of at most [MaxErrorBytes]. It leaves out the middle of a longer
// text, because Go names the cause first, and Python last.
func ShortenError(text string) string {
	text = strings.ToValidUTF8(text, "\uFFFD")
	if len(text) <= MaxErrorBytes {
		return text
	}
	const gap = "\n[...]\n"
	const half = (MaxErrorBytes - len(gap)) / 2
	return strings.ToValidUTF8(text[:half], "") + gap + strings.ToValidUTF8(text[len(text)-half:], "")
}
