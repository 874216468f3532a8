package loadtest

import "context"

// The functions in this file are called after the schedule, when only permanent faults are left.

const noQuorum = "the nodes no quorum"

// outage implements injector.
func (w *testbed) outage(context.Context) string {
	if !w.hasQuorum() {
		return noQuorum
	}
	for _, p := range w.cfg.programs {
		if len(w.runningCopies(p)) == 0 {
			return "no copy of " + p.name
		}
	}
	if w.cfg.hasTestServers() && len(w.running(w.cfg.processesOf(targetReplicas))) == 0 {
		return "no server"
	}
	return ""
}

func (w *testbed) hasQuorum() bool {
	nodes := w.cfg.processesOf(targetNodes)
	return 2*len(w.running(nodes)) > len(nodes)
}

// outage implements injector.  The deployment's own supervisor, or a rollout, may have made up for the
// faults, so what they have ended must still be missing.
func (e *elsewhere) outage(ctx context.Context) string {
	e.mu.Lock()
	ended := map[string]int{}
	for name, isAbandoned := range e.abandoned {
		if isAbandoned {
			ended[e.processes[name].kind]++
		}
	}
	hasEndedQuorum := ended[processNode] > 0 && 2*ended[processNode] >= e.voters
	hasEndedAllServers := ended[processServer] > 0 && ended[processServer] >= e.mostServers
	e.mu.Unlock()

	if hasEndedQuorum {
		if _, err := e.names.Count(ctx); err != nil {
			return noQuorum
		}
	}
	if hasEndedAllServers {
		servers, _ := e.servers(ctx) // a group without members has no name any more
		if len(listening(ctx, servers)) == 0 {
			return "no server"
		}
	}
	return ""
}
