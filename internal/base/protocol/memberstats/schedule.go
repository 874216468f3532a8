package memberstats

// Schedule lets an idle member leave out reports.  The zero value is ready.  The Python package has
// the same rule.
type Schedule struct {
	accepted    Report  // the latest that a node has taken
	activeUntil float64 // an uptime
}

// IsDue reports whether to send a message.  News go at once, and the nodes need regular reports for
// some time after that, since they judge a service by how long it has been calm.
func (s *Schedule) IsDue(m Message) bool {
	same := s.accepted
	same.Uptime, same.ErrorAge = m.Uptime, m.ErrorAge
	if m.Report != same || len(m.Raised)+len(m.Rejected) > 0 {
		s.activeUntil = m.Uptime + maxIdle + Interval.Seconds()
	}
	isFirst := s.accepted.Uptime == 0
	return isFirst || m.Uptime < s.activeUntil || m.Uptime-s.accepted.Uptime > (idleInterval-Interval/2).Seconds()
}

// Accepted notes that a node has taken a report.
func (s *Schedule) Accepted(r Report) { s.accepted = r }
