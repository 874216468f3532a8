package memberstats

import "github.com/pyro-cluster/pyro-cluster/internal/base/protocol/outcomes"

// counts holds the counters of a report, or their growth between two reports.
type counts struct {
	uptime, calls, errors, refused, late, slow, seconds, items float64

	stuck float64 // running calls whose deadlines have passed
	open  float64 // running calls without a deadline
}

func countsOf(r *Report) counts {
	return counts{
		uptime: r.Uptime, calls: float64(r.Calls), errors: float64(r.Errors), refused: float64(r.Refused),
		late: float64(r.Late), slow: float64(r.Slow), seconds: r.Seconds, items: float64(r.Items),
		stuck: float64(r.RunningLate),
		open:  float64(r.Running) - float64(r.RunningLate) - float64(r.RunningInTime),
	}
}

func (c counts) plus(o counts) counts  { return c.add(1, o) }
func (c counts) since(o counts) counts { return c.add(-1, o) }

func (c counts) add(sign float64, o counts) counts {
	return counts{
		c.uptime + sign*o.uptime, c.calls + sign*o.calls, c.errors + sign*o.errors, c.refused + sign*o.refused,
		c.late + sign*o.late, c.slow + sign*o.slow, c.seconds + sign*o.seconds, c.items + sign*o.items,
		c.stuck + sign*o.stuck, c.open + sign*o.open,
	}
}

// attempts are the calls whose fate is known.  One that runs past its deadline counts from then on,
// because it may never end.
func (c counts) attempts() float64 { return c.calls + c.stuck }

// unanswered are the attempts that were refused or late.
func (c counts) unanswered() float64 { return c.refused + c.late + c.stuck }

// unexcused are the unanswered attempts that show a hang.  Streams that deliver explain why a server refuses
// calls, but not why calls hang.
func (c counts) unexcused(isDelivering bool) float64 {
	if isDelivering {
		return c.unanswered() - c.refused
	}
	return c.unanswered()
}

// answered are the attempts that got a result or an exception in time.
func (c counts) answered() float64 { return c.attempts() - c.unanswered() }

// update returns growth as outcomes.  It leaves out refusals, because their callers try again.
func (c counts) update() (u outcomes.Update) {
	u.Succeeded = max(c.calls-c.refused-c.late-c.raised(), 0)
	u.Raised, u.Rejected = c.raised(), max(c.late, 0)
	u.Timed, u.Seconds = c.calls, max(c.seconds, 0)
	u.Classes.Add(outcomes.Late, c.late)
	return u
}

// raised is a lower bound of the exceptions that came in time.  A method that gives up at its
// deadline counts both as late and as an error.
func (c counts) raised() float64 { return max(c.errors-c.late, 0) }
