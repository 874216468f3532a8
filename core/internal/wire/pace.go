package wire

import "time"

// A connection is fast while it waits at least 7,000 times a second.  Calls come at that rate when each
// follows the reply to the last, which is where polling saves more CPU time than it takes.
const (
	paceWaits = 128
	paceSpan  = 18 * time.Millisecond
)

// pace tells whether a connection is fast.  A slow one reads the clock once in paceWaits waits.
type pace struct {
	waits     int
	counted   Instant // when waits was last reset, or zero
	fastUntil Instant // zero while the connection is slow
}

// count counts a wait, and reports whether the connection is fast.
func (p *pace) count() (isFast bool) {
	if p.waits++; p.waits == paceWaits {
		now := Now()
		if p.counted != 0 && now-p.counted < Instant(paceSpan) {
			p.fastUntil = now + Instant(paceSpan)
		}
		p.waits, p.counted = 0, now
	}
	if p.fastUntil != 0 && Now() >= p.fastUntil {
		p.fastUntil = 0
	}
	return p.fastUntil != 0
}
