package workload

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/pyro-cluster/pyro-cluster/naming"
)

// watchers are how many programs follow all changes.
const watchers = 2

// watches is what programs saw that followed all changes from the same revision on, and a checker of
// it.
type watches struct {
	start  time.Time // when the clients' history began
	after  uint64
	first  map[string]string // the URI of each name at that revision
	seen   [watchers][]heard
	errs   [watchers]error
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// heard is a change that a watcher got.
type heard struct {
	naming.Change
	at time.Duration // when the watcher had it, counted from the start of the clients' history
}

// lastChange is the name whose registration ends a watch.
const lastChange = "end"

// URIsOf returns the URI of each name, except that of the name server: each node tells its own.
func URIsOf(entries iter.Seq2[string, naming.Entry]) map[string]string {
	uris := map[string]string{}
	for name, e := range entries {
		uris[name] = e.URI.String()
	}
	delete(uris, naming.ObjectID)
	return uris
}

// startWatches begins to follow the changes after the present revision.
func startWatches(t *testing.T, config Config, start time.Time) *watches {
	t.Helper()
	ns := config.Naming(t)
	defer ns.Close()
	after, err := ns.Revision(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	entries, err := ns.ListAt(t.Context(), after, "")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	w := &watches{start: start, after: after, first: URIsOf(entries), cancel: cancel}
	for i := range watchers {
		w.wg.Go(func() { w.errs[i] = w.run(ctx, t, i, config) })
	}
	t.Cleanup(func() { cancel(); w.wg.Wait() })
	return w
}

// run watches until the last change.  Where a watch fails since no node answered in time, another
// one begins after the last change that came.
func (w *watches) run(ctx context.Context, t *testing.T, i int, config Config) error {
	ns := config.Naming(t)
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
			w.seen[i] = append(w.seen[i], heard{c, time.Since(w.start)})
			after = c.Revision
			if c.Name == lastChange {
				return nil
			}
		}
	}
	return ctx.Err()
}

// check makes the last change, after all clients have ended.  All watchers must have got the same
// changes.  Porcupine checks those of the names in h together with h, and checkWatch the rest.
func (w *watches) check(t *testing.T, config Config, h *history) {
	t.Helper()
	ns := config.Naming(t)
	defer ns.Close()
	if err := ns.Register(t.Context(), lastChange, URIOf(0), naming.RegisterOptions{}); err != nil {
		t.Fatal(err)
	}
	defer time.AfterFunc(timeout, w.cancel).Stop()
	w.wg.Wait()
	changes, err := w.agreed()
	if err != nil {
		t.Error(err)
		h.check(t, model) // tells whether more than the watches went wrong
		return
	}
	t.Logf("watches: %d changes after revision %d", len(changes), w.after)
	entries, err := ns.ListAt(t.Context(), changes[len(changes)-1].Revision, "")
	if err != nil {
		t.Fatal(err)
	}
	now := URIsOf(entries)
	groups, err := ns.Groups(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	for name := range groups { // members join them, and nobody registers them
		delete(now, name)
	}
	for _, err := range checkWatch(changes, w.first, now) {
		t.Errorf("watches: %v", err)
	}
	var watched porcupine.Model
	watched, h.ops = watchedModel(h.ops, changes) // a saved history then has the changes too
	h.check(t, watched)
}

// agreed returns the changes, each with the time at which the first watcher had it.  It is an error
// if a watch has failed, or if two watchers got different changes.
func (w *watches) agreed() ([]heard, error) {
	for i, err := range w.errs {
		if err != nil {
			return nil, fmt.Errorf("watch %d: after %d changes: %w", i, len(w.seen[i]), err)
		}
	}
	changes := slices.Clone(w.seen[0])
	for i, seen := range w.seen {
		for n := range min(len(seen), len(changes)) {
			a, b := seen[n], changes[n]
			if a.Revision != b.Revision || a.Action != b.Action || a.Name != b.Name || a.URI != b.URI || a.Member != b.Member {
				return nil, fmt.Errorf("change %d: watch %d got %+v, watch 0 got %+v", n+1, i, a.Change, b.Change)
			}
			changes[n].at = min(a.at, b.at)
		}
		if len(seen) != len(changes) {
			return nil, fmt.Errorf("watch %d got %d changes, watch 0 got %d", i, len(seen), len(changes))
		}
	}
	return changes, nil
}

// checkWatch checks what [watchedModel] cannot, given the URI of each name before and after: the
// order of changes across names, and the names that the model does not know, such as those that go
// with a lease.  Their changes must come once, and lead to the names that there are now.
func checkWatch(seen []heard, names, after map[string]string) (errs []error) {
	complain := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	type place struct {
		name     string
		revision uint64
	}
	registered := map[place]bool{}
	var revision uint64
	for _, c := range seen {
		if c.Revision < revision {
			complain("revision %d came after %d", c.Revision, revision)
		}
		revision = c.Revision
		switch at := (place{c.Name, c.Revision}); c.Action {
		case "registered":
			if registered[at] {
				complain("the registration of %s at revision %d came twice", c.Name, c.Revision)
			}
			registered[at], names[c.Name] = true, c.URI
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
	return errs[:min(len(errs), 10)]
}
