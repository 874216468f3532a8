package loadtest

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
)

// A worker belongs to the copy that has the process id in its name.  A stock worker has no name, and the id of one in
// a container means nothing outside, so such workers can only be counted.

// workers returns the names of the workers of a consumer group.  It may still list a worker that was killed.
func (w *testbed) workers(ctx context.Context, group string) []string {
	return askLeader[string](ctx, w, "subscriber_names", group)
}

// hasWorker reports whether one of the workers is a process of the copy.
func (c *programCopy) hasWorker(names []string) bool { return slices.ContainsFunc(names, c.isWorker) }

func (c *programCopy) isWorker(name string) bool {
	_, number, _ := strings.CutLast(name, ", pid ")
	pid, err := strconv.Atoi(number)
	return err == nil && c.latest.Load().Has(pid)
}

// matchWorkers reports whether each worker is a process of the program, or was one at an earlier check.
// It remembers them, since a killed worker has no process, and would pass for one in a container.
func (w *testbed) matchWorkers(p *program, names []string) (areAllMatched bool) {
	areAllMatched = true
	for _, name := range names {
		if slices.ContainsFunc(w.copiesOf(p), func(c *programCopy) bool { return c.isWorker(name) }) {
			w.matchedWorkers.Store(name, true)
		} else if _, wasMatched := w.matchedWorkers.Load(name); !wasMatched {
			areAllMatched = false
		}
	}
	return areAllMatched
}

// copiesCountedByWorkers is like countedCopies, but adds the paused copies that are newer than all awaited ones,
// because their workers would pass for those of the awaited ones.  The newest copy comes first.
func (w *testbed) copiesCountedByWorkers(awaited []*programCopy) []*programCopy {
	newestFirst := func(a, b *programCopy) int { return b.latest.Load().at.Compare(a.latest.Load().at) }
	newest := slices.MinFunc(awaited, newestFirst)
	counted := w.countedCopies(awaited)
	for _, c := range w.copiesOf(newest.program) {
		if newestFirst(c, newest) < 0 && !w.isDown(c.name) && !slices.Contains(counted, c) {
			counted = append(counted, c)
		}
	}
	slices.SortFunc(counted, newestFirst)
	return counted
}

// countWorking counts the copies for which the consumer group has a worker.  The newest copy must come first.  The
// leader may need seconds to notice that a worker was killed, so a worker only counts for a copy that was started
// before the worker joined.
func (w *testbed) countWorking(ctx context.Context, group string, copies []*programCopy) int {
	joined := askLeader[int64](ctx, w, "subscribers_since", group)
	slices.Sort(joined)
	slices.Reverse(joined)
	working := 0
	for _, c := range copies {
		if working < len(joined) && time.UnixMicro(joined[working]).After(c.latest.Load().at) {
			working++
		}
	}
	return working
}

// askLeader calls a method of the event service that describes each worker of a consumer group.  Only the
// leader knows them, so it asks every node, and returns the longest answer.
func askLeader[T any](ctx context.Context, w *testbed, method, group string) []T {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	addresses := w.nodes.Addresses()
	answers := make([][]T, len(addresses))
	var wg sync.WaitGroup
	for i, address := range addresses {
		uri, err := python.ParseURI("PYRO:" + events.ObjectID + "@" + address)
		if err != nil || len(w.running([]string{nodeName(i)})) == 0 {
			continue
		}
		wg.Go(func() {
			proxy := core.NewProxy(uri, w.proxy)
			defer proxy.Close()
			_ = proxy.Call(ctx, method, &answers[i], group) // a node that does not answer has no workers
		})
	}
	wg.Wait()
	return slices.MaxFunc(answers, func(a, b []T) int { return len(a) - len(b) })
}
