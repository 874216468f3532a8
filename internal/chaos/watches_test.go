package chaos

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"sync"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/naming"
)

// watchers are how many programs follow all changes.
const watchers = 2

// watches is what programs saw that followed all changes from the same revision on, and a judge of
// it.
type watches struct {
	after uint64
	first map[string]string // the URI of each name at that revision
	seen  [watchers][]naming.Change
	errs  [watchers]error
	wg    sync.WaitGroup
}

// lastChange is the name whose registration ends a watch.
const lastChange = "end"

// urisOf returns the URI of each name, except that of the name server: each node tells its own.
func urisOf(entries iter.Seq2[string, naming.Entry]) map[string]string {
	uris := map[string]string{}
	for name, e := range entries {
		uris[name] = e.URI.String()
	}
	delete(uris, naming.ObjectID)
	return uris
}

// startWatches begins to follow the changes after the present revision.
func startWatches(t *testing.T, ns *naming.Client, nodes []string) *watches {
	t.Helper()
	after, err := ns.Revision(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	entries, err := ns.ListAt(t.Context(), after, "")
	if err != nil {
		t.Fatal(err)
	}
	w := &watches{after: after, first: urisOf(entries)}
	ctx, cancel := context.WithCancel(context.Background())
	for i := range watchers {
		w.wg.Go(func() { w.errs[i] = w.run(ctx, t, i, nodes) })
	}
	t.Cleanup(func() { cancel(); w.wg.Wait() })
	return w
}

// run watches until the last change.  Where a watch fails since no node answered in time, another
// one begins after the last change that came.
func (w *watches) run(ctx context.Context, t *testing.T, i int, nodes []string) error {
	ns := connect(t, nodes)
	defer ns.Close()
	after := w.after
	for ctx.Err() == nil {
		for c, err := range ns.Watch(ctx, naming.WatchOptions{After: after}) {
			if errors.Is(err, naming.ErrForgotten) {
				return err
			} else if err != nil {
				t.Logf("watch %d: after %d changes: %v", i, len(w.seen[i]), err)
				break
			}
			c.Tags = nil // some are large
			w.seen[i] = append(w.seen[i], c)
			if after = c.Revision; c.Name == lastChange {
				return nil
			}
		}
	}
	return ctx.Err()
}

// judge makes the last change, after all clients have ended.  Each watch must have all changes once
// and in their order.  So the changes must lead to the names that there are now, and what a lookup
// has found must have been registered at the revision that the lookup told.
func (w *watches) judge(t *testing.T, ns *naming.Client, h *history) {
	t.Helper()
	if err := ns.Register(t.Context(), lastChange, uriOf(0), naming.RegisterOptions{}); err != nil {
		t.Fatal(err)
	}
	w.wg.Wait()
	entries, err := ns.List(t.Context(), naming.Query{})
	if err != nil {
		t.Fatal(err)
	}
	now := urisOf(entries)
	groups, err := ns.Groups(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	for name := range groups { // members join them, and nobody registers them
		delete(now, name)
	}
	for i, seen := range w.seen {
		if w.errs[i] != nil {
			t.Errorf("watch %d: after %d changes: %v", i, len(seen), w.errs[i])
			continue
		}
		for _, err := range judgeWatch(seen, maps.Clone(w.first), now, h) {
			t.Errorf("watch %d: %v", i, err)
		}
	}
	t.Logf("watches: %d and %d changes", len(w.seen[0]), len(w.seen[1]))
}

// judgeWatch judges what one watch saw, given the URI of each name before and after.
func judgeWatch(seen []naming.Change, names, after map[string]string, h *history) (errs []error) {
	complain := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	type place struct {
		name     string
		revision uint64
	}
	registered := map[place]string{}
	var revision uint64
	for _, c := range seen {
		if c.Revision < revision {
			complain("revision %d came after %d", c.Revision, revision)
		}
		revision = c.Revision
		switch at := (place{c.Name, c.Revision}); c.Action {
		case "registered":
			if registered[at] != "" {
				complain("the registration of %s at revision %d came twice", c.Name, c.Revision)
			}
			registered[at], names[c.Name] = c.URI, c.URI
		case "removed":
			if names[c.Name] == "" {
				complain("%s was removed at revision %d, and was not there", c.Name, c.Revision)
			}
			delete(names, c.Name)
		}
	}
	for name := range after {
		if names[name] != after[name] {
			complain("%s is %s now, and %q after all changes", name, after[name], names[name])
		}
	}
	for name := range names {
		if after[name] == "" {
			complain("%s is gone, and no change says so", name)
		}
	}
	for _, op := range h.ops {
		in, out := op.Input.(request), op.Output.(response)
		if in.action != lookup || out.seen.revision == 0 {
			continue
		}
		if got, want := registered[place{in.name, out.seen.revision}], uriOf(out.port).String(); got != want {
			complain("a lookup found %s of revision %d with %s, the watch has %q", in.name, out.seen.revision, want, got)
		}
	}
	return errs[:min(len(errs), 10)]
}
