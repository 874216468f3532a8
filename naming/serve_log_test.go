package naming

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testlog"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
)

// serveMember serves a member of the group "g" until stop is called, and returns when it has joined.
func serveMember(t *testing.T, opts ServeOptions) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	served, ready := make(chan error, 1), make(chan struct{})
	opts.Ready = func(map[string]python.URI) { close(ready) }
	go func() { served <- Serve(ctx, map[string]any{"g": &greeting{}}, opts) }()
	select {
	case <-ready:
	case err := <-served:
		cancel()
		t.Fatal(err)
	}
	return func() {
		cancel()
		if err := <-served; err != nil {
			t.Error(err)
		}
	}
}

func awaitLine(t *testing.T, log *testlog.Log, text string) {
	t.Helper()
	timeout := time.After(30 * time.Second)
	for len(log.Lines(text)) == 0 {
		select {
		case <-timeout:
			t.Fatalf("got the log %q, want %q in it", log.Lines(""), text)
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// It records the default logger, so it does not run in parallel.
func TestServeLogsThatItJoinsAgain(t *testing.T) {
	for name, hasLogger := range map[string]bool{"default logger": false, "given logger": true} {
		t.Run(name, func(t *testing.T) {
			store := newFakeStore()
			opts := ServeOptions{Nodes: []string{startNode(t, store).address}, Group: &JoinOptions{}, TTL: time.Second}
			defaultLog := testlog.Default(t)
			log := defaultLog
			if hasLogger {
				log = new(testlog.Log)
				opts.Client.Logger = log.Logger()
			}
			stop := serveMember(t, opts)
			defer stop()

			g, _ := store.State.View().Group("g")
			store.Do(t, fsm.Command{Kind: fsm.KindEndLeases, Names: []string{g.Members[0].Lease}})
			awaitLine(t, log, "were registered again")
			store.Do(t, fsm.Command{Kind: fsm.KindRemove, Names: []string{"g"}})
			awaitLine(t, log, "has joined again")
			if got := defaultLog.Lines(""); hasLogger && len(got) > 0 {
				t.Errorf("the default logger got %q, want nothing", got)
			}
		})
	}
}

// It records the default logger, so it does not run in parallel.
func TestServeStartsAndStopsSilently(t *testing.T) {
	log := testlog.Default(t)
	stoppedNode := testport.Address(t)
	nodes := []string{stoppedNode, startNode(t, newFakeStore()).address}
	for range 5 { // the client chooses its first node at random
		stop := serveMember(t, ServeOptions{Nodes: nodes, Group: &JoinOptions{}})
		stop()
	}
	if got := log.Lines(""); len(got) > 0 {
		t.Errorf("got %q, want nothing", got)
	}
}

func TestFailuresToRegisterAgainAreLoggedOnce(t *testing.T) {
	t.Parallel()
	var log testlog.Log
	store := newFakeStore()
	c := newClient(t, ClientOptions{Logger: log.Logger()}, startNode(t, store).address)
	attempts := 0
	end, err := c.Keep(t.Context(), time.Second, func(_ context.Context, l *Lease) error {
		attempts++
		switch attempts {
		case 1:
			store.Do(t, fsm.Command{Kind: fsm.KindEndLeases, Names: []string{l.id}})
		case 2, 3:
			return errors.New("refused")
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	defer end(t.Context())
	awaitLine(t, &log, "were registered again")
	if got := log.Lines("not registered again yet"); len(got) != 1 {
		t.Errorf("got %q, want one line", got)
	}
}

func TestFailuresToJoinAgainAreLoggedOnce(t *testing.T) {
	t.Parallel()
	var log testlog.Log
	c := newClient(t, ClientOptions{Logger: log.Logger()}, startNode(t, newFakeStore()).address)
	lease := &Lease{isKept: true}
	refused := errors.New("refused")
	failing := map[memberKey]bool{}
	for _, result := range []error{refused, refused, nil, refused, refused} {
		c.memberships.add(memberKey{"g", "m"}, membership{lease, uriA, func(context.Context) error { return result }})
		c.rejoin(t.Context(), lease, failing)
	}
	if got := log.Lines("cannot join again"); len(got) != 2 {
		t.Errorf("got %q, want one line for each of two absences", got)
	}
}
