package naming

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/namingtest"
)

// follow collects n changes as texts.
func follow(t *testing.T, c *Client, n int, opts WatchOptions) []string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	var got []string
	for change, err := range c.Watch(ctx, opts) {
		if err != nil {
			t.Fatalf("after %q: %v", got, err)
		}
		if got = append(got, change.Action+" "+change.Name+change.Member); len(got) == n {
			return got
		}
	}
	t.Fatalf("got changes %q, want %d", got, n)
	return nil
}

func registerAs(name string, tags ...string) fsm.Command {
	return fsm.Command{Kind: fsm.KindRegister, Name: name, URI: uriA, Tags: tags, Actor: "me", Reason: "test"}
}

func TestWatch(t *testing.T) {
	t.Parallel()
	store := newFakeStore()
	c := newClient(t, ClientOptions{}, startNode(t, store).address)
	began, err := c.Revision(t.Context())
	if err != nil || began != 1 {
		t.Fatalf("revision: got %d, %v, want 1", began, err)
	}
	store.Do(t, registerAs("shop.a", "x"))
	store.Do(t, registerAs("bank"))
	store.Do(t, fsm.Command{Kind: fsm.KindJoin, Name: "shop.g", Member: fsm.Member{ID: "m", URI: uriB}})
	store.Suspect(t, "shop.g", "m")
	store.Do(t, fsm.Command{Kind: fsm.KindSetTags, Name: "shop.a"})
	store.Do(t, fsm.Command{Kind: fsm.KindLeave, Name: "shop.g", Member: fsm.Member{ID: "m"}})
	store.Do(t, fsm.Command{Kind: fsm.KindRemove, Names: []string{"shop.a"}})
	for _, row := range []struct {
		opts WatchOptions
		want []string
	}{
		{WatchOptions{}, []string{"registered shop.a", "registered bank", "joined shop.gm", "suspected shop.gm", "tagged shop.a", "left shop.gm", "removed shop.a"}},
		{WatchOptions{Name: "shop.g"}, []string{"joined shop.gm", "suspected shop.gm", "left shop.gm"}},
		{WatchOptions{Prefix: "ba"}, []string{"registered bank"}},
		{WatchOptions{Tag: "x"}, []string{"registered shop.a", "tagged shop.a"}},
	} {
		row.opts.After = began
		if got := follow(t, c, len(row.want), row.opts); !slices.Equal(got, row.want) {
			t.Errorf("%+v: got %q, want %q", row.opts, got, row.want)
		}
		changes, err := c.History(t.Context(), row.opts)
		if err != nil || len(changes) != len(row.want) {
			t.Errorf("history %+v: got %+v, %v, want %q", row.opts, changes, err, row.want)
		}
	}
	for _, err := range c.Watch(t.Context(), WatchOptions{Name: "a", Tag: "b"}) {
		if err == nil {
			t.Error("two filters: got no error")
		}
	}
}

// A watch by tag has the changes of members while their group has the tag, wherever it begins and
// whatever becomes of the group later.
func TestWatchTagOfGroup(t *testing.T) {
	t.Parallel()
	store := newFakeStore()
	c := newClient(t, ClientOptions{}, startNode(t, store).address)
	do := func(c fsm.Command) func() { return func() { store.Do(t, c) } }
	member := func(kind fsm.Kind, group, id string) func() {
		return do(fsm.Command{Kind: kind, Name: group, Member: fsm.Member{ID: id, URI: uriB}})
	}
	tag := func(tags ...string) func() { return do(fsm.Command{Kind: fsm.KindSetTags, Name: "g", Tags: tags}) }
	steps := []struct {
		do   func()
		want []string
	}{
		{member(fsm.KindJoin, "g", "1"), nil},
		{tag("x"), []string{"tagged g"}},
		{member(fsm.KindJoin, "g", "2"), []string{"joined g2"}},
		{member(fsm.KindJoin, "other", "1"), nil},
		{func() { store.Suspect(t, "g", "2") }, []string{"suspected g2"}},
		{member(fsm.KindLeave, "g", "2"), []string{"left g2"}},
		{tag("y"), []string{"tagged g"}},
		{member(fsm.KindJoin, "g", "3"), nil},
		{tag("x", "y"), []string{"tagged g"}},
		{do(fsm.Command{Kind: fsm.KindRemove, Names: []string{"g"}}), []string{"left g1", "left g3"}},
		{member(fsm.KindJoin, "g", "4"), nil}, // another group with the same name
		{do(registerAs("g", "x")), []string{"registered g"}},
		{do(registerAs("py", "group:py", "x")), []string{"joined py" + uriA, "tagged py"}},
		{member(fsm.KindJoin, "py", "5"), []string{"joined py5"}},
	}
	var before []uint64 // the revision before each step
	for last, step := range steps {
		before = append(before, store.State.View().Revision())
		step.do()
		var want []string
		for first := last; first >= 0; first-- {
			want = slices.Concat(steps[first].want, want)
			changes, err := c.History(t.Context(), WatchOptions{Tag: "x", After: before[first]})
			var got []string
			for _, change := range changes {
				got = append(got, change.Action+" "+change.Name+change.Member)
			}
			if err != nil || !slices.Equal(got, want) {
				t.Fatalf("steps %d to %d: got %q, %v, want %q", first, last, got, err, want)
			}
		}
		if len(want) > 0 {
			if got := follow(t, c, len(want), WatchOptions{Tag: "x", After: before[0]}); !slices.Equal(got, want) {
				t.Fatalf("watch until step %d: got %q, want %q", last, got, want)
			}
		}
	}
}

// A watch that waits goes on at another node when its own one fails, and misses nothing.
func TestWatchChangesNodes(t *testing.T) {
	t.Parallel()
	store := newFakeStore()
	nodes := []*node{startNode(t, store), startNode(t, store), startNode(t, store)}
	c := newClient(t, ClientOptions{}, nodes[0].address, nodes[1].address, nodes[2].address)
	done := make(chan []string)
	go func() { done <- follow(t, c, 40, WatchOptions{After: 1}) }()
	var want []string
	for i := range 40 {
		store.Do(t, registerAs(fmt.Sprint(i)))
		want = append(want, fmt.Sprint("registered ", i))
		if i == 10 || i == 20 {
			nodes[i/10].kill()
		}
	}
	if got := <-done; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// recovers is a log that ends a store's failure when a watch tells of it, and counts how often.
type recovers struct {
	store *namingtest.Store
	t     *testing.T
	lines int
}

func (r *recovers) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("a watch of names")) {
		r.lines++
		r.store.Fail(nil)
		r.store.Do(r.t, registerAs("b"))
	}
	return len(line), nil
}

// A watch outlives a time in which no node answers.  One that never had an answer ends.
func TestWatchWaitsForNodes(t *testing.T) {
	t.Parallel()
	store := newFakeStore()
	store.Do(t, registerAs("a"))
	log := &recovers{store: store, t: t}
	address := startNode(t, store).address
	c := newClient(t, ClientOptions{Timeout: 50 * time.Millisecond, Logger: slog.New(slog.NewTextHandler(log, nil))}, address)
	var got []string
	for change, err := range c.Watch(t.Context(), WatchOptions{After: 1}) {
		if err != nil {
			t.Fatalf("after %q: %v", got, err)
		}
		if got = append(got, change.Name); len(got) == 2 {
			break
		}
		store.Fail(context.DeadlineExceeded)
	}
	if want := []string{"a", "b"}; !slices.Equal(got, want) || log.lines != 1 {
		t.Errorf("got %q, want %q; %d lines in the log, want 1", got, want, log.lines)
	}
	store.Fail(context.DeadlineExceeded)
	c = newClient(t, ClientOptions{Timeout: 50 * time.Millisecond}, address)
	for change, err := range c.Watch(t.Context(), WatchOptions{}) {
		if !isCallError(err) {
			t.Errorf("no answer from the beginning: got %+v, %v", change, err)
		}
	}
}

// What is forgotten is told, and not passed over.
func TestWatchForgotten(t *testing.T) {
	t.Parallel()
	store := newFakeStore()
	store.State = fsm.New() // Stored data: a state of format 0 has no history.
	for range 3 {
		store.Do(t, registerAs("a"))
	}
	store.Do(t, fsm.Command{Kind: fsm.KindSetFormat, Format: fsm.Format}) // the history begins here
	c := newClient(t, ClientOptions{}, startNode(t, store).address)
	for change, err := range c.Watch(t.Context(), WatchOptions{After: 2}) {
		if !errors.Is(err, ErrForgotten) {
			t.Errorf("watch: got %+v, %v, want %v", change, err, ErrForgotten)
		}
	}
	if _, err := c.ListAt(t.Context(), 2, ""); !errors.Is(err, ErrForgotten) {
		t.Errorf("list: got %v, want %v", err, ErrForgotten)
	}
	if changes, err := c.History(t.Context(), WatchOptions{}); err != nil || len(changes) > 0 {
		t.Errorf("history: got %+v, %v, want none", changes, err)
	}
}

func TestListAt(t *testing.T) {
	t.Parallel()
	store := newFakeStore()
	c := newClient(t, ClientOptions{}, startNode(t, store).address)
	store.Do(t, registerAs("a", "old"))
	revision := store.Do(t, registerAs("b")).Revision
	store.Do(t, registerAs("a", "new"))
	store.Do(t, fsm.Command{Kind: fsm.KindRemove, Names: []string{"b"}})
	names, err := c.ListAt(t.Context(), revision, "")
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for name, e := range names {
		got = append(got, fmt.Sprint(name, e.Tags))
	}
	if want := []string{"a[old]", "b[]"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if _, err := c.Remove(WithReason(t.Context(), "moved"), "a"); err != nil {
		t.Fatal(err)
	}
	changes, err := c.History(t.Context(), WatchOptions{Name: "a"})
	if err != nil || len(changes) != 3 || changes[2].Reason != "moved" || changes[2].Actor == "" || changes[0].Reason != "test" {
		t.Errorf("got history %+v, %v, want who removed a and why", changes, err)
	}
	if _, err := c.ListAt(t.Context(), revision+100, ""); err == nil {
		t.Error("a revision to come: got no error")
	}
}

// readsStore tells which kind of read it was asked for.
type readsStore struct {
	*namingtest.Store
	reads chan string
}

func (s readsStore) View(ctx context.Context) (*fsm.View, error) {
	s.reads <- "linearizable"
	return s.Store.View(ctx)
}
func (s readsStore) LeaseView(ctx context.Context) (*fsm.View, error) {
	s.reads <- "lease"
	return s.Store.View(ctx)
}
func (s readsStore) RecentView(ctx context.Context, age time.Duration) (*fsm.View, error) {
	s.reads <- "age=" + age.String()
	return s.Store.View(ctx)
}
func (s readsStore) ViewAt(ctx context.Context, revision uint64) (*fsm.View, error) {
	s.reads <- fmt.Sprint("revision=", revision)
	return s.Store.View(ctx)
}

func TestConsistency(t *testing.T) {
	t.Parallel()
	s := readsStore{newFakeStore(), make(chan string, 10)}
	s.Do(t, registerAs("a"))
	c := newClient(t, ClientOptions{}, startNode(t, s).address)
	for _, want := range []string{"linearizable", "lease", "age=500ms", "revision=1"} {
		consistency, err := ParseConsistency(want)
		if err != nil || consistency.String() != want {
			t.Errorf("parse %s: got %v, %v", want, consistency, err)
		}
		if _, err := c.Lookup(WithConsistency(t.Context(), consistency), "a"); err != nil {
			t.Fatal(err)
		}
		if got := <-s.reads; got != want {
			t.Errorf("got a read %s, want %s", got, want)
		}
	}
	if _, err := c.Lookup(WithConsistency(t.Context(), AtLeast(42)), "a"); !errors.Is(err, python.NamingError) {
		t.Errorf("a revision that nobody wrote: got %v, want a NamingError", err)
	}
	for _, text := range []string{"", "lease=1", "age", "age=-1s", "revision=-1", "stale"} {
		if c, err := ParseConsistency(text); err == nil {
			t.Errorf("parse %q: got %v, want an error", text, c)
		}
	}
}
