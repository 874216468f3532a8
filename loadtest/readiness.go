package loadtest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

const (
	readyTimeout = time.Minute // time for a node to become ready, and the default for a program
	readyPoll    = 100 * time.Millisecond
	probeTimeout = 2 * time.Second // limit for one request to a node or program
)

// errPaused is why a copy is not ready while a fault has paused it, or one of the copies whose workers are counted with
// its own.  Its time to get ready begins anew afterwards.
var errPaused = errors.New("it is paused")

// awaitPrograms returns when every copy of a program serves, except those that a fault keeps down.
func (w *testbed) awaitPrograms(ctx context.Context) error {
	for _, p := range w.cfg.programs {
		if p.ready == "" && !w.hasQuorum() {
			continue // only the nodes could tell
		}
		if err := w.awaitProgram(ctx, p); err != nil {
			return err
		}
	}
	return nil
}

func (w *testbed) awaitProgram(ctx context.Context, p *program) error {
	return w.awaitReady(ctx, p, func() (*programCopy, error) { return w.checkCopies(ctx, p, w.runningCopies(p), nil) })
}

// awaitCopy returns when one copy serves.  others are the servers that ran before it was started.
func (w *testbed) awaitCopy(ctx context.Context, c *programCopy, others []python.URI) error {
	return w.awaitReady(ctx, c.program, func() (*programCopy, error) {
		if w.isDown(c.name) {
			return nil, nil // another fault has ended the copy, and is the one to start it
		}
		if len(w.running([]string{c.name})) == 0 {
			return c, errPaused
		}
		return w.checkCopies(ctx, c.program, []*programCopy{c}, others)
	})
}

func (w *testbed) runningCopies(p *program) []*programCopy {
	return slices.DeleteFunc(w.copiesOf(p), func(c *programCopy) bool { return len(w.running([]string{c.name})) == 0 })
}

// countedCopies returns the copies that must each have a server before the awaited ones count as ready by the number
// of servers.  These are the running copies, and the awaited ones even if a fault has paused them since the check began.
func (w *testbed) countedCopies(awaited []*programCopy) []*programCopy {
	return slices.DeleteFunc(w.copiesOf(awaited[0].program), func(c *programCopy) bool {
		return len(w.running([]string{c.name})) == 0 && !slices.Contains(awaited, c)
	})
}

// awaitReady repeats a check of a program until it passes.
func (w *testbed) awaitReady(ctx context.Context, p *program, check func() (suspect *programCopy, err error)) error {
	began := time.Now()
	for {
		if err := w.programExit(); err != nil {
			return err
		}
		suspect, err := check()
		if err == nil {
			return nil
		}
		if errors.Is(err, errPaused) {
			began = time.Now()
		}
		if time.Since(began) > w.readyTimeout {
			return fmt.Errorf("%s is not ready after %v (--ready-timeout): %w%s; %s", p.name, w.readyTimeout, err, w.knownReasons(ctx, p.name), suspect.logEnd())
		}
		if !deadline.Sleep(ctx, readyPoll) {
			return fmt.Errorf("%s is not ready: %w", p.name, context.Cause(ctx))
		}
	}
}

// checkCopies returns an error unless all the copies serve, and with it the copy whose log may say why.
// others are servers that are known to belong to other copies, and need not be ready.
func (w *testbed) checkCopies(ctx context.Context, p *program, copies []*programCopy, others []python.URI) (*programCopy, error) {
	if p.ready != "" || len(copies) == 0 {
		for _, c := range copies {
			if err := w.askURL(ctx, c.readyURL()); err != nil {
				return c, fmt.Errorf("waited for the URL of --ready: %w", err)
			}
		}
		return nil, nil
	}
	service, err := w.service(ctx, p.name)
	servers := w.answering(ctx, service.members, others)
	idle := w.copiesWithoutLiveServer(ctx, copies, servers, others)
	if len(idle) == 0 {
		return nil, nil
	}
	workers := w.workers(ctx, p.name)
	areAllMatched := w.matchWorkers(p, workers)
	hasWorker := func(c *programCopy) bool { return c.hasWorker(workers) }
	idle = slices.DeleteFunc(slices.Clone(idle), hasWorker)
	if len(idle) == 0 {
		return nil, nil
	}
	counted := w.countedCopies(copies)
	working := len(counted) - len(slices.DeleteFunc(slices.Clone(counted), hasWorker))
	if !areAllMatched {
		counted = w.copiesCountedByWorkers(copies)
		if working = w.countWorking(ctx, p.name, counted); working == len(counted) {
			return nil, nil
		}
		if len(w.running(namesOf(counted))) < len(counted) {
			return idle[0], errPaused // a paused copy cannot join, so the count can be complete only after its pause
		}
	}
	wanted := len(counted)
	found := fmt.Sprintf("found %d", max(len(servers), working))
	if len(servers) >= wanted {
		found += ", but none of " + idle[0].name
	}
	if err != nil {
		found += fmt.Sprintf(" (%v)", err)
	}
	if err == nil && len(service.members) == 0 && len(workers) == 0 {
		found += fmt.Sprintf(". Name the program after what it serves, or give --ready %s=URL", p.name)
	}
	return idle[0], fmt.Errorf("waited for %d servers or workers of the group, replicated object or consumer group %q, and %s", wanted, p.name, found)
}

// copiesWithoutLiveServer is like copiesWithoutServer, but probes the servers again before it reports that every
// copy has one.  A server that was killed since its first probe has no owner, and would pass for one in a container.
func (w *testbed) copiesWithoutLiveServer(ctx context.Context, copies []*programCopy, servers, others []python.URI) []*programCopy {
	for {
		if idle := w.copiesWithoutServer(ctx, copies, servers, others); len(idle) > 0 {
			return idle
		}
		live := w.stillAnswering(ctx, servers)
		if len(live) == len(servers) {
			return nil
		}
		servers = live
	}
}

// copiesWithoutServer returns those of a program's copies that have none of the servers.  It avoids looking
// for listeners where it can, since that takes CPU time from the service under test.
func (w *testbed) copiesWithoutServer(ctx context.Context, copies []*programCopy, servers, others []python.URI) []*programCopy {
	isNew := func(server python.URI) bool { return !slices.Contains(others, server) }
	if !slices.ContainsFunc(servers, isNew) {
		return copies
	}
	idle, _ := w.unmatched(ctx, copies, servers)
	running := w.countedCopies(copies)
	if len(idle) == 0 || len(servers) < len(running) {
		return idle
	}
	// Servers in containers have no owner, so they can only be counted.  The server of a copy that a fault
	// has just hit may still have answered, and must not pass for one of those.
	allIdle, unowned := w.unmatched(ctx, w.copiesOf(copies[0].program), servers)
	allIdle = slices.DeleteFunc(allIdle, func(c *programCopy) bool { return !slices.Contains(running, c) })
	if len(unowned) >= len(allIdle) && slices.ContainsFunc(unowned, isNew) {
		return nil
	}
	return idle
}

// knownReasons returns the nodes' reasons why servers are not ready, formatted for an error
// message.
func (w *testbed) knownReasons(ctx context.Context, name string) string {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var text strings.Builder
	add := func(server any, reason string) {
		if reason != "" {
			fmt.Fprintf(&text, "; the cluster says of %v: %s", server, reason)
		}
	}
	status, err := w.askReplicator(ctx, "status", name)
	if err == nil {
		add(name, status.Trouble)
		for _, m := range status.Members {
			add(m.URI, m.Trouble)
		}
		name = cmp.Or(status.Group, name)
	}
	if text.Len() > 0 {
		return text.String()
	}
	members, _ := w.names.Members(ctx, name) // a program need not be a group
	for _, m := range members {
		add(m.URI, m.Reason)
	}
	return text.String()
}

// listeningServers returns the servers of a program whose processes exist, even if they are paused or
// not ready.  It returns none if the nodes do not answer.
func (w *testbed) listeningServers(ctx context.Context, p *program) []python.URI {
	if p.ready != "" {
		return nil
	}
	var uris []python.URI
	_ = poll(ctx, func(ctx context.Context) error {
		s, err := w.service(ctx, p.name)
		uris = w.existing(ctx, s.members)
		return err
	})
	return uris
}
