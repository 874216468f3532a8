package conductor

import (
	"context"
	"fmt"
	"time"
)

// watch waits for the outcome of a batch, and checks the primary's health while a call is slow.
// failures counts the earlier attempts of the batch.
func (p *primary) watch(m *primaryMember, link *memberLink, failures int, result <-chan outcome) outcome {
	timer := time.NewTimer(probeAfter)
	defer timer.Stop()
	ctx, cancel := context.WithCancel(m.ctx)
	defer cancel()
	limit := p.opts.PrimaryTimeout
	if failures == maxAttempts-1 {
		limit = max(limit, lastAttemptTimeout)
	}
	type check struct {
		health health
		err    error
	}
	checked := make(chan check, 1)
	heard := time.Now() // when the primary last showed that it is alive
	excused := heard    // the same, or when its silence last had another explanation
	for {
		select {
		case o := <-result:
			return o
		case <-timer.C:
			p.wg.Go(func() {
				h, err := link.checkHealth(ctx)
				checked <- check{h, err}
			})
		case c := <-checked:
			timer.Reset(probeAfter)
			_, age := link.running()
			switch {
			case c.health == responsive, c.health == unchecked, age < probeAfter:
				heard, excused = time.Now(), time.Now()
			case c.health == portClosed:
				excused = time.Now()
			}
			isOverdueSince := func(t time.Time) bool { return min(time.Since(t), age+probeAfter) >= limit }
			isHostGone := c.health == unreachable && failures == 0 && age >= probeAfter
			if (isOverdueSince(excused) || isHostGone) && p.evictHung(m, c.err) {
				return outcome{err: errHung}
			}
			if isOverdueSince(heard) {
				p.noteSilence(m, fmt.Errorf("%w: %v", errHung, c.err))
			} else {
				p.noteSilence(m, nil)
			}
		}
	}
}

// noteSilence records for the status why a primary that stays in service seems hung, or nil if it does not.
func (p *primary) noteSilence(m *primaryMember, err error) {
	p.mu.Lock()
	isNews := err != nil && p.running.silence == nil
	p.running.silence = err
	p.mu.Unlock()
	if isNews {
		p.log.Warn("conductor: the primary does not answer", "object", p.object, "member", m.uri.String(), "error", err)
	}
}
