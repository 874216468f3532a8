package wire

import "time"

const (
	roundWaits = 512
	// slowRound is a round at 7,000 calls a second.  Below that rate, waking up is a small part of a call.
	slowRound = 73 * time.Millisecond
	// A polled round must be shorter than one without polling by this many percent.
	minGain = 15
	// maxRest bounds the rounds between two trials.
	maxRest = 32
	// maxPolled is the number of polled rounds after which one goes without, to measure the gain anew.
	maxPolled = 128
)

// pace allows polling for as long as it makes a connection faster.  That is so when each call follows the
// reply to the last.  If calls come at a rate of their own, polling would only burn the time between them.
//
// It times rounds of waits, and tries polling for one round.  After each trial without a gain it rests for
// twice as many rounds.  While it does not poll, it reads the clock once in a round.
type pace struct {
	waits int     // in this round
	began Instant // when this round did; zero in the first

	limit  Instant // the time that a polled round may take
	polled int     // consecutive polled rounds, with this one
	isLate bool    // this polled round has passed its limit

	rest, lastRest int // in rounds
}

// count counts a wait, and reports whether it may be polled.
func (p *pace) count() bool {
	if p.waits++; p.waits == roundWaits {
		p.beginRound()
	}
	if p.polled == 0 || p.isLate {
		return false
	}
	p.isLate = Now()-p.began > p.limit
	return !p.isLate
}

func (p *pace) beginRound() {
	now := Now()
	took := now - p.began
	switch {
	case p.isLate:
		p.lastRest = min(max(2*p.lastRest, 1), maxRest)
		p.polled, p.rest = 0, p.lastRest
	case p.polled > 0:
		p.polled, p.lastRest = (p.polled+1)%maxPolled, 0
	case p.rest > 1:
		p.rest--
	case p.began != 0 && took < Instant(slowRound):
		p.polled, p.limit = 1, took*(100-minGain)/100
	}
	p.waits, p.began, p.isLate = 0, now, false
}
