package failover

import "time"

// busyAfter is how long a member must have had calls of a method until they count as its work.  A
// younger call may be about to get pushback.
const busyAfter = 100 * time.Millisecond

// busySpell is a time in which a member has always had a call of one method in flight.
type busySpell struct {
	calls int
	since int64
}

func (r *replica) beginRunning(method string, now int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	spell, isUnderWay := r.running[method]
	if !isUnderWay {
		spell.since = now
	}
	spell.calls++
	if r.running == nil {
		r.running = make(map[string]busySpell)
	}
	r.running[method] = spell
}

func (r *replica) endRunning(method string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	spell := r.running[method]
	spell.calls--
	if spell.calls == 0 {
		delete(r.running, method)
	} else {
		r.running[method] = spell
	}
}

// isBusyWith reports whether this proxy's calls of a method keep r busy.
func (r *replica) isBusyWith(method string, now int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	spell, isUnderWay := r.running[method]
	return isUnderWay && time.Duration(now-spell.since) >= busyAfter
}
