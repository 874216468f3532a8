package naming

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/namerules"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/namingtest"
)

// loseName makes a group whose only member has lost its lease.
func loseName(t *testing.T, store *namingtest.Store, c *Client, name string, member python.URI) {
	t.Helper()
	lease := &Lease{id: "lease of " + name}
	store.Do(t, fsm.Command{Kind: fsm.KindGrantLease, Lease: fsm.Lease{ID: lease.id, TTL: time.Minute}})
	if _, err := c.Join(t.Context(), name, member, JoinOptions{Lease: lease}); err != nil {
		t.Fatal(err)
	}
	store.Do(t, fsm.Command{Kind: fsm.KindExpireLeases, Names: []string{lease.id}})
}

func serveGreeting(t *testing.T) python.URI {
	d := namingtest.Listen(t, core.DaemonOptions{})
	member, err := d.Register("greeter", &greeting{}, expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	namingtest.Serve(t, d, make(chan struct{}))
	return member
}

func TestNewClientWaitsForLostName(t *testing.T) {
	t.Parallel()
	for kind, find := range map[string]func(context.Context, *Client) error{
		"group proxy": func(ctx context.Context, c *Client) error {
			p := failover.New("greeter", c, failover.Options{})
			defer p.Close()
			return p.Do(ctx, "ping", expose.Plain, func(ctx context.Context, _ python.URI, conn failover.Conn) error { return conn.Ping(ctx) })
		},
		"resolver": func(ctx context.Context, c *Client) error {
			_, err := c.Resolve(ctx, uri("PYRONAME:greeter"))
			return err
		},
	} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			store, member := newFakeStore(), serveGreeting(t)
			c := newClient(t, ClientOptions{}, startNode(t, store).address)
			loseName(t, store, c, "greeter", member)

			short, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if err := find(short, c); !errors.Is(err, ErrUnknownName) {
				t.Errorf("while the name stays away: got %v, want %v", err, ErrUnknownName)
			}

			long, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			found := make(chan error, 1)
			go func() { found <- find(long, c) }()
			time.Sleep(300 * time.Millisecond)
			if _, err := c.Join(t.Context(), "greeter", member, JoinOptions{}); err != nil {
				t.Fatal(err)
			}
			if err := <-found; err != nil {
				t.Errorf("when the name returns: %v", err)
			}
		})
	}
}

func TestOnlyLostNamesAreAwaited(t *testing.T) {
	t.Parallel()
	store, member := newFakeStore(), uri("PYRO:greeter@127.0.0.1:1")
	c := newClient(t, ClientOptions{}, startNode(t, store).address)
	for _, name := range []string{"lost", "removed", "left"} {
		loseName(t, store, c, name, member)
	}
	_, removeErr := c.Remove(t.Context(), "removed")
	_, joinErr := c.Join(t.Context(), "left", member, JoinOptions{})
	_, leaveErr := c.Leave(t.Context(), "left", member.String())
	if err := errors.Join(removeErr, joinErr, leaveErr); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]bool{"lost": true, "removed": false, "left": false, "los": false, "never": false} {
		_, err := c.Group(t.Context(), name)
		if !errors.Is(err, ErrUnknownName) || namerules.MayReturn(err) != want {
			t.Errorf("%s: got %v, and that it may return is %v", name, err, namerules.MayReturn(err))
		}
	}
}
