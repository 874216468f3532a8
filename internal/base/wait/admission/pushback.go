package admission

import "time"

// AdmitIfIdle is [Queue.Admit] for a call that would rather go to another server than wait.  If no
// worker is free, the ticket is nil, and wait is how long the call would probably have waited.  Such
// a call does not count as shed.
func (q *Queue) AdmitIfIdle(method string, deadline time.Time) (t *Ticket, wait time.Duration) {
	now := time.Now()
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.hasFreeWorker() {
		return nil, q.probableWait(now)
	}
	t = q.newTicket(method, deadline, now)
	q.add(t)
	return t, 0
}

// Step returns how much each queued call of a method adds to the wait, or 0 if there is no estimate.
func (q *Queue) Step(method string) time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.times.of(method, time.Now()).mean / time.Duration(max(q.workers, 1))
}

// HasOnly reports whether the running call and all waiting ones are of this method.  It is meant for a
// queue with one worker.
func (q *Queue) HasOnly(method string) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	for place := q.waiting.Front(); place != nil; place = place.Next() {
		if place.Value.(*Ticket).method != method {
			return false
		}
	}
	return q.running != nil && q.running.method == method
}

// forecast is the total expected service time of a set of calls.
type forecast struct {
	work        time.Duration // sum of the mean service times
	unestimated int           // calls whose methods have no estimate
}

// add adds a call with the given mean service time if sign is 1, and removes it if sign is -1.
func (f *forecast) add(mean time.Duration, sign int) {
	f.work += time.Duration(sign) * mean
	if mean == 0 {
		f.unestimated += sign
	}
}

// probableWait returns the remaining time of the running call, plus that of the calls behind it.
// It is meant for a queue with one worker.
func (q *Queue) probableWait(now time.Time) time.Duration {
	running := q.running
	if running == nil { // the next call is about to start
		return q.forecast.work
	}
	ran := now.Sub(q.progress)
	remaining := running.mean - ran
	if remaining <= 0 { // there is no estimate, or it has proved too low
		remaining = ran
	}
	behind := q.forecast
	behind.add(running.mean, -1)
	// Assume that each waiting call without an estimate takes as long as the running call.
	return remaining + behind.work + time.Duration(behind.unestimated)*(ran+remaining)
}
