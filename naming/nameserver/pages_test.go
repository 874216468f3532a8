package nameserver_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/namingtest"
	"github.com/pyro-cluster/pyro-cluster/naming/nameserver"
)

// pagedNames is how many names manyNames makes: many blocks of them.
const pagedNames = 1000

// manyNames returns a store with the names n0000 and up.  Every second one has the tag "even".
func manyNames(t *testing.T) (store *namingtest.Store, revision uint64) {
	t.Helper()
	store = namingtest.NewStore(nameserver.Prepare)
	for i := range pagedNames {
		revision = store.Do(t, registerAs(fmt.Sprintf("n%04d", i), []string{"even", "odd"}[i%2])).Revision
	}
	return store, revision
}

// everyNth returns every step-th of the names of manyNames.
func everyNth(step int) (names []string) {
	for i := 0; i < pagedNames; i += step {
		names = append(names, fmt.Sprintf("n%04d", i))
	}
	return names
}

// seeingGuard lets callers see the names for which sees returns true, while their call lasts.
type seeingGuard struct {
	nameserver.Guard // nil: lists call only Allowed
	visible          func(name string) bool
}

func (g seeingGuard) Allowed(ctx context.Context, _ string) (func(string) bool, error) {
	return func(name string) bool { return name != "*" && ctx.Err() == nil && g.visible(name) }, nil
}

// startPaging starts a node whose pages are single blocks.  It asks sees for each name that it is
// about to send, unless that is nil.
func startPaging(t *testing.T, s nameserver.Store, visible func(name string) bool) *node {
	t.Helper()
	d := namingtest.Listen(t, core.DaemonOptions{})
	opts := nameserver.ServerOptions{URI: d.URI(naming.ObjectID)}
	if visible != nil {
		opts.Guard = seeingGuard{visible: visible}
	}
	server := nameserver.NewServer(s, opts)
	nameserver.SetPageBytes(server, 1)
	if _, err := d.Register(naming.ObjectID, server.Servant(), expose.Options{}); err != nil {
		t.Fatal(err)
	}
	n := &node{Daemon: d, address: d.Addr().String(), stopped: make(chan struct{})}
	namingtest.Serve(t, d, n.stopped)
	return n
}

// namesAfter returns the names of a list, and calls first when the first one has come.
func namesAfter(entries iter.Seq2[naming.Entry, error], first func()) (names []string, _ error) {
	for e, err := range entries {
		if err != nil {
			return names, err
		}
		if names = append(names, e.Name); len(names) == 1 && first != nil {
			first()
		}
	}
	return names, nil
}

func TestPages(t *testing.T) {
	t.Parallel()
	store, revision := manyNames(t)
	address := startPaging(t, store, nil).address
	for _, serializer := range []string{"msgpack", "serpent", "json"} {
		c := newClient(t, naming.ClientOptions{Proxy: core.ProxyOptions{Serializer: serializer}}, address)
		for _, tc := range []struct {
			q    naming.Query
			want []string
		}{
			{naming.Query{}, append([]string{naming.ObjectID}, everyNth(1)...)},
			{naming.Query{Prefix: "n"}, everyNth(1)},
			{naming.Query{Prefix: "n000"}, everyNth(1)[:10]},
			{naming.Query{Prefix: "none"}, nil},
			{naming.Query{Regex: "n.*[05]$"}, everyNth(5)},
			{naming.Query{All: []string{"even"}}, everyNth(2)},
			{naming.Query{Any: []string{"even", "odd"}}, everyNth(1)},
		} {
			if got, err := namesAfter(c.Entries(t.Context(), tc.q), nil); err != nil || !slices.Equal(got, tc.want) {
				t.Errorf("%s: Entries(%+v): got %d names, %v, want %d in order", serializer, tc.q, len(got), err, len(tc.want))
			}
			list, err := c.List(t.Context(), tc.q)
			if err != nil {
				t.Fatal(err)
			}
			var got []string
			for name := range list {
				got = append(got, name)
			}
			if !slices.Equal(got, tc.want) {
				t.Errorf("%s: List(%+v): got %d names, want %d in order", serializer, tc.q, len(got), len(tc.want))
			}
		}
		if got, err := namesAfter(c.EntriesAt(t.Context(), revision-1, ""), nil); err != nil || !slices.Equal(got, everyNth(1)[:pagedNames-1]) {
			t.Errorf("%s: EntriesAt: got %d names, %v, want all but the last", serializer, len(got), err)
		}
	}
}

// Later pages are made when they are asked for, of the first one's revision, and with the caller's
// rights.
func TestPagesOfOneView(t *testing.T) {
	t.Parallel()
	store, _ := manyNames(t)
	var atEnd atomic.Bool
	c := newClient(t, naming.ClientOptions{}, startPaging(t, store, func(name string) bool {
		atEnd.Store(name == "n0999")
		return strings.HasSuffix(name, "0") || strings.HasSuffix(name, "5")
	}).address)
	got, err := namesAfter(c.Entries(t.Context(), naming.Query{Prefix: "n"}), func() {
		if atEnd.Load() {
			t.Error("the node is at the end of the list when the client is at its beginning")
		}
		store.Do(t, fsm.Command{Kind: fsm.KindRemovePrefix, Name: "n09"})
		store.Do(t, registerAs("n5000"))
	})
	if want := everyNth(5); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
}

func TestPagesBreakOff(t *testing.T) {
	t.Parallel()
	store, _ := manyNames(t)
	n := startPaging(t, store, nil)
	c := newClient(t, naming.ClientOptions{}, n.address)
	for range c.Entries(t.Context(), naming.Query{}) {
		break // nothing is yielded after this
	}
	got, err := namesAfter(c.Entries(t.Context(), naming.Query{}), n.kill)
	if !brokeOff(err) || len(got) == 0 || len(got) >= pagedNames {
		t.Errorf("the node is killed: got %d names, %v, want some and an error", len(got), err)
	}
}

// List begins anew when a list breaks off, but not for ever, and never returns a part.
func TestListBeginsAnew(t *testing.T) {
	t.Parallel()
	store, _ := manyNames(t)
	var faults atomic.Int64
	c := newClient(t, naming.ClientOptions{}, startPaging(t, store, func(name string) bool {
		if name == "n0900" && faults.Add(-1) >= 0 {
			panic("a fault in the middle of a list")
		}
		return true
	}).address)
	const listAttempts = 3 // how often the client starts a list
	faults.Store(listAttempts)
	if _, err := c.List(t.Context(), naming.Query{Prefix: "n"}); !brokeOff(err) {
		t.Errorf("each attempt fails: got %v, want that the list broke off", err)
	}
	faults.Store(listAttempts - 1)
	list, err := c.List(t.Context(), naming.Query{Prefix: "n"})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for name := range list {
		got = append(got, name)
	}
	if !slices.Equal(got, everyNth(1)) {
		t.Errorf("got %d names, want %d in order", len(got), pagedNames)
	}
}

// Entries begins anew, too, as long as its caller has got nothing.
func TestEntriesBeginAnew(t *testing.T) {
	t.Parallel()
	store, _ := manyNames(t)
	var asked atomic.Int64
	c := newClient(t, naming.ClientOptions{}, startPaging(t, store, func(name string) bool {
		if name == "n0000" && asked.Add(1) == 2 { // the first time tells the node that the list is long
			panic("a fault in the first page")
		}
		return true
	}).address)
	if got, err := namesAfter(c.Entries(t.Context(), naming.Query{Prefix: "n"}), nil); err != nil || !slices.Equal(got, everyNth(1)) {
		t.Errorf("got %d names, %v, want %d in order", len(got), err, pagedNames)
	}
}

// Clients that do not go on with their lists hold a bounded number of pages.
func TestLongListsAreBounded(t *testing.T) {
	t.Parallel()
	store, _ := manyNames(t)
	c := newClient(t, naming.ClientOptions{}, startPaging(t, store, nil).address)
	begin := func() (stop func(), err error) {
		next, stop := iter.Pull2(c.Entries(t.Context(), naming.Query{}))
		t.Cleanup(stop)
		_, err, _ = next()
		return stop, err
	}
	var stop func()
	for i := range nameserver.MaxPagedLists {
		var err error
		if stop, err = begin(); err != nil {
			t.Fatalf("list %d: %v", i, err)
		}
	}
	if _, err := begin(); !errors.Is(err, python.NamingError) {
		t.Errorf("one list too many: got %v, want a NamingError", err)
	}
	stop()
	if _, err := begin(); err != nil {
		t.Errorf("after one has ended: %v", err)
	}
}

func brokeOff(err error) bool {
	return err != nil && strings.Contains(err.Error(), "the list broke off")
}

func registerAs(name string, tags ...string) fsm.Command {
	return fsm.Command{Kind: fsm.KindRegister, Name: name, URI: "PYRO:a@h1:1", Tags: tags}
}

// node is a name server on a port of its own.
type node struct {
	*core.Daemon
	address string
	stopped chan struct{}
}

// kill stops the node at once and waits until it is gone.
func (n *node) kill() {
	n.Close()
	<-n.stopped
}

func newClient(t *testing.T, opts naming.ClientOptions, address string) *naming.Client {
	t.Helper()
	c, err := naming.NewClient([]string{address}, opts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}
