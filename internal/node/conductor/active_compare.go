package conductor

// compare records that members have replied differently to a call, which triggers a comparison of
// their states.
func (s *activeSaver) compare(to *activeCall) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.different == nil {
		s.different = make(map[string]int)
	}
	s.different[to.method]++
	s.counted.different.Add(1)
	s.suspect = to
}

// vote returns the most common state, and the members that have another.  A tie goes to the member
// whose disputed reply a client has received.
func (s *activeSaver) vote(states []stateReply) (best stateReply, others []*activeMember) {
	if len(states) == 1 {
		return states[0], nil
	}
	var trusted *activeMember
	s.active.mu.Lock()
	s.mu.Lock()
	if s.suspect != nil {
		trusted, s.suspect = s.suspect.by, nil
	}
	s.mu.Unlock()
	s.active.mu.Unlock()
	most := 0
	for _, a := range states {
		var differing []*activeMember
		for _, b := range states {
			if !sameState(a.reply, b.reply) {
				differing = append(differing, b.member)
			}
		}
		votes := len(states) - len(differing)
		if votes > most || (votes == most && a.member == trusted) {
			best, others, most = a, differing, votes
		}
		if len(differing) == 0 {
			break
		}
	}
	return best, others
}

// repair resyncs members that have diverged.
func (s *activeSaver) repair(diverged []*activeMember) {
	for _, m := range diverged {
		s.logger(m).Error("conductor: member diverged; resyncing it")
		s.counted.repaired.Add(1)
		s.active.mu.Lock()
		m.resetLocked("it had another state than the others")
		s.mu.Lock()
		s.repaired++
		s.mu.Unlock()
		s.active.mu.Unlock()
	}
}
