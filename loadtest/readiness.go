package loadtest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/replica/conductor"
)

const (
	readyTimeout = time.Minute // time for a program to become ready
	readyPoll    = 100 * time.Millisecond
	probeTimeout = 2 * time.Second // limit for one request to a node or program
)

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

// awaitCopy returns when one copy serves.  The servers of the other copies need not be ready.
func (w *testbed) awaitCopy(ctx context.Context, c *programCopy, others []python.URI) error {
	p := c.program
	return w.awaitReady(ctx, p, func() (*programCopy, error) {
		copies := []*programCopy{c}
		if p.ready == "" { // the nodes do not know which copy a server is, so all are counted
			copies = w.runningCopies(p)
		}
		_, err := w.checkCopies(ctx, p, copies, others)
		return c, err
	})
}

func (w *testbed) runningCopies(p *program) []*programCopy {
	return slices.DeleteFunc(w.copiesOf(p), func(c *programCopy) bool { return len(w.running([]string{c.name})) == 0 })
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
		if time.Since(began) > w.readyTimeout {
			return fmt.Errorf("%s is not ready after %v: %w%s; %s", p.name, w.readyTimeout, err, w.knownReasons(ctx, p.name), suspect.logEnd())
		}
		if !deadline.Sleep(ctx, readyPoll) {
			return fmt.Errorf("%s is not ready: %w", p.name, context.Cause(ctx))
		}
	}
}

// checkCopies returns an error unless all the copies serve, and with it the copy whose log may say why.
// The excused servers count even if they are not ready.
func (w *testbed) checkCopies(ctx context.Context, p *program, copies []*programCopy, excused []python.URI) (*programCopy, error) {
	if p.ready != "" || len(copies) == 0 {
		for _, c := range copies {
			if err := askURL(ctx, c.readyURL()); err != nil {
				return c, fmt.Errorf("waited for the URL of --ready: %w", err)
			}
		}
		return nil, nil
	}
	slices.SortFunc(copies, func(a, b *programCopy) int { return b.latest.Load().at.Compare(a.latest.Load().at) })
	service, err := w.service(ctx, p.name)
	servers := countAnswering(ctx, service.members, excused)
	if servers >= len(copies) {
		return nil, nil
	}
	workers := countWorking(copies, w.workers(ctx, p.name))
	if workers >= len(copies) {
		return nil, nil
	}
	found := fmt.Sprintf("found %d", max(servers, workers))
	if err != nil {
		found += fmt.Sprintf(" (%v)", err)
	}
	isNameUnknown := err == nil && len(service.members) == 0 && workers == 0
	if isNameUnknown {
		found += fmt.Sprintf(". Name the program after what it serves, or give --ready %s=URL", p.name)
	}
	return copies[0], fmt.Errorf("waited for %d servers or workers of the group, replicated object or consumer group %q, and %s", len(copies), p.name, found)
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
		uris = listening(ctx, s.members)
		return err
	})
	return uris
}

// listening returns the members that accept a connection.
func listening(ctx context.Context, members []failover.Member) []python.URI {
	var uris []python.URI
	for _, m := range members {
		_, address := m.URI.Address()
		if askPort(ctx, address) == nil {
			uris = append(uris, m.URI)
		}
	}
	return uris
}

// askPort returns nil if a TCP address accepts a connection.
func askPort(ctx context.Context, address string) error {
	dialer := net.Dialer{Timeout: probeTimeout}
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return err
	}
	return conn.Close()
}

const tcpPrefix = "tcp://"

// askURL returns nil if a GET succeeds, or for tcp:// a connection.  A redirect counts as success, as
// in a probe of Kubernetes.
func askURL(ctx context.Context, url string) error {
	address, isTCP := strings.CutPrefix(url, tcpPrefix)
	if isTCP {
		return askPort(ctx, strings.TrimSuffix(address, "/"))
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return fmt.Errorf("%s: %w", url, err)
	}
	defer response.Body.Close()
	if response.StatusCode >= http.StatusBadRequest {
		return fmt.Errorf("%s: %s", url, response.Status)
	}
	return nil
}

// service is what the nodes know of the servers behind a name.
type service struct {
	members    []failover.Member // a replica counts as alive if it is in sync
	hasPrimary bool              // one member at a time runs the calls
}

// service returns no members for an unknown name.
func (w *testbed) service(ctx context.Context, name string) (service, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	status, err := w.askReplicator(ctx, "status", name)
	if err == nil {
		members, err := membersOf(status)
		return service{members, status.Mode == conductor.ModePrimary}, err
	}
	if !errors.Is(err, python.NamingError) {
		return service{}, err
	}
	group, err := w.names.Group(ctx, name)
	if errors.Is(err, python.NamingError) {
		return service{}, nil
	}
	if err != nil {
		return service{}, err
	}
	groups, err := w.names.Groups(ctx, name)
	return service{group.Members, groups[name].Primary}, err
}

// countAnswering counts the ready or excused members that accept a connection now.  The nodes still
// list a killed member until its lease runs out.
func countAnswering(ctx context.Context, members []failover.Member, excused []python.URI) int {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var answering atomic.Int32
	var wg sync.WaitGroup
	for _, m := range members {
		if !m.Alive && !slices.Contains(excused, m.URI) {
			continue
		}
		wg.Go(func() {
			proxy := core.NewProxy(m.URI, core.ProxyOptions{})
			defer proxy.Close()
			_, err := proxy.Metadata(ctx)
			if _, refused := errors.AsType[*python.Exception](err); err == nil || refused {
				answering.Add(1)
			}
		})
	}
	wg.Wait()
	return int(answering.Load())
}

// workers returns when each worker of a consumer group has joined it, the latest first.  Only the
// leader knows them, so it asks every node, and returns the longest answer.
func (w *testbed) workers(ctx context.Context, group string) []time.Time {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	addresses := w.nodes.Addresses()
	answers := make([][]time.Time, len(addresses))
	var wg sync.WaitGroup
	for i, address := range addresses {
		uri, err := python.ParseURI("PYRO:" + events.ObjectID + "@" + address)
		if err != nil || len(w.running([]string{nodeName(i)})) == 0 {
			continue
		}
		wg.Go(func() {
			proxy := core.NewProxy(uri, core.ProxyOptions{})
			defer proxy.Close()
			var joined []int64
			_ = proxy.Call(ctx, "subscribers_since", &joined, group) // a node that does not answer has no workers
			for _, micros := range joined {
				answers[i] = append(answers[i], time.UnixMicro(micros))
			}
		})
	}
	wg.Wait()
	longest := slices.MaxFunc(answers, func(a, b []time.Time) int { return len(a) - len(b) })
	slices.SortFunc(longest, func(a, b time.Time) int { return b.Compare(a) })
	return longest
}

// countWorking counts the copies that have a worker.  Both lists have the latest first.  The leader
// may need seconds to notice that a worker was killed, so a worker only counts for a copy that was
// started before the worker joined.
func countWorking(copies []*programCopy, joined []time.Time) int {
	working := 0
	for _, c := range copies {
		if working < len(joined) && joined[working].After(c.latest.Load().at) {
			working++
		}
	}
	return working
}

// findReplicated finds the program that the target "primary" refers to.
func (w *testbed) findReplicated(ctx context.Context) error {
	var all, replicated []string
	for _, p := range w.cfg.programs {
		var s service
		err := poll(ctx, func(ctx context.Context) (err error) {
			s, err = w.service(ctx, p.name)
			return err
		})
		if err != nil {
			return fmt.Errorf("find the primary: %w", err)
		}
		all = append(all, p.name)
		if s.hasPrimary {
			replicated = append(replicated, p.name)
			w.replicated = p
		}
	}
	switch len(replicated) {
	case 0:
		return fmt.Errorf("--fault has the target primary, but no replicated object with a primary has the name of a program (%s): target a program by its name", strings.Join(all, ", "))
	case 1:
		return nil
	}
	return fmt.Errorf("--fault has the target primary, but several programs have one (%s): target a program by its name", strings.Join(replicated, ", "))
}

// primaryCopy returns the name of the copy that is the primary.  It waits while another member takes
// over from one that a fault has hit.
func (w *testbed) primaryCopy(ctx context.Context) (names []string, err error) {
	err = poll(ctx, func(ctx context.Context) error {
		s, err := w.service(ctx, w.replicated.name)
		if err != nil {
			return fmt.Errorf("find the primary: %w", err)
		}
		id, ok := primaryOf(s.members)
		if !ok {
			return errors.New("no primary runs")
		}
		uri := s.members[slices.IndexFunc(s.members, func(m failover.Member) bool { return m.ID == id })].URI
		listening := slices.DeleteFunc(w.copiesOf(w.replicated), func(c *programCopy) bool { return !c.latest.Load().Listens(uri.Port) })
		names, err = someOf(w.running(namesOf(listening)), fmt.Sprintf("no running copy of %s listens on the port of the primary, %s", w.replicated.name, uri))
		return err
	})
	return names, err
}
