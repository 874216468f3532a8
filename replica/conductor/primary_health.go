package conductor

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/sys/sockerr"
)

// watch waits for the outcome of a batch.  It tells a slow call from a hung primary by a health
// check: a live server accepts another connection.  failures counts the earlier attempts of the batch.
func (p *primary) watch(m *primaryMember, link *memberLink, failures int, result <-chan outcome) outcome {
	timer := time.NewTimer(probeAfter)
	defer timer.Stop()
	ctx, cancel := context.WithCancel(m.ctx)
	defer cancel()
	limit := p.opts.PrimaryTimeout
	if failures == maxAttempts-1 {
		limit = max(limit, lastAttemptTimeout)
	}
	checked := make(chan health, 1)
	for heard := time.Now(); ; {
		select {
		case o := <-result:
			return o
		case <-timer.C:
			p.wg.Go(func() { checked <- p.checkHealth(ctx, m) })
		case h := <-checked:
			timer.Reset(probeAfter)
			_, age := link.running()
			if h == responsive || age < probeAfter {
				heard = time.Now()
			} else if (min(time.Since(heard), age+probeAfter) >= limit || (h == unreachable && failures == 0)) && p.evictHung(m) {
				return outcome{err: errHung}
			}
		}
	}
}

// health is the result of connecting to a member.
type health int

const (
	responsive  health = iota // it has accepted or refused the connection
	silent                    // its host answers and the process does not, as while a call holds the GIL
	unreachable               // its host does not answer
)

func (p *primary) checkHealth(ctx context.Context, m *primaryMember) health {
	l, err := p.fence.dial(ctx, m.endpoint, p.term)
	switch op, _ := errors.AsType[*net.OpError](err); {
	case err == nil:
		l.close()
	case op != nil && op.Op == "dial" && sockerr.IsTimeout(op), sockerr.IsUnreachable(err):
		return unreachable
	case errors.Is(err, context.DeadlineExceeded):
		return silent
	}
	return responsive
}
