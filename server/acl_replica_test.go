package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/replica"
)

type tally struct{ Sum int }

func (t *tally) Add() int                   { t.Sum++; return t.Sum }
func (t *tally) Snapshot() ([]byte, error)  { return json.Marshal(t) }
func (t *tally) Restore(state []byte) error { return json.Unmarshal(state, t) }

// grantNobody gives the user "nobody" the permissions of one rule.
func (n *closedNode) grantNobody(permissions string) core.ProxyOptions {
	n.setRules(fmt.Sprintf("rules:\n  - {who: %s, may: all}\n  - {who: %s, %s}\n", userName("all"), userName("nobody"), permissions))
	return core.ProxyOptions{TLS: n.withCert, Handshake: secretOf("nobody")}
}

// addOnce starts a replica of "Tally", calls it once, and stops it.
func (n *closedNode) addOnce(as core.ProxyOptions, isPrimary bool) (sum int, err error) {
	ctx, stop := context.WithCancel(n.t.Context())
	defer stop()
	ready, served := make(chan python.URI, 1), make(chan error, 1)
	opts := replica.Options{Primary: isPrimary, Logger: slog.New(slog.NewTextHandler(n.t.Output(), nil))}
	opts.Nodes, opts.Client.Proxy, opts.NoACL = []string{n.node.Addr()}, as, true
	opts.Ready = func(uris map[string]python.URI) { ready <- uris["Tally"] }
	go func() { served <- replica.Serve(ctx, "Tally", &tally{}, opts) }()
	select {
	case err := <-served:
		return 0, err
	case uri := <-ready:
		proxy := core.NewProxy(uri, core.ProxyOptions{})
		defer proxy.Close()
		err = proxy.Call(ctx, "add", &sum)
	}
	stop()
	return sum, errors.Join(err, <-served)
}

func (n *closedNode) eventsAs(as core.ProxyOptions) *events.Client {
	topics, err := events.NewClient([]string{n.node.Addr()}, events.ClientOptions{Proxy: as})
	check(n.t, err)
	n.t.Cleanup(func() { topics.Close() })
	return topics
}

func wantDenied(t *testing.T, what string, err error) {
	t.Helper()
	if !errors.Is(err, python.PermissionError) {
		t.Errorf("%s: got %v, want a PermissionError", what, err)
	}
}

func TestRegisterIsAllThatAReplicaNeeds(t *testing.T) {
	t.Parallel()
	const log = "replica.^tally"
	for mode, isPrimary := range map[string]bool{"active": false, "primary": true} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			n, ctx := startClosedNode(t), t.Context()
			as := n.grantNobody(`may: "register:Tally"`)
			for want := 1; want <= 2; want++ {
				if sum, err := n.addOnce(as, isPrimary); sum != want || err != nil {
					t.Fatalf("got %d, %v, want %d", sum, err, want)
				}
			}
			topics := n.eventsAs(as)
			_, err := topics.Purge(ctx, log, 1)
			check(t, err)

			_, err = topics.RemoveTopic(ctx, log)
			wantDenied(t, "removing the log", err)
			wantDenied(t, "limiting the log", topics.CreateTopic(ctx, log, events.TopicOptions{Settings: events.ObjectLog, MaxEvents: 1}))
			wantDenied(t, "creating another object's log", topics.CreateTopic(ctx, "replica.tally", events.TopicOptions{Settings: events.ObjectLog}))
			wantDenied(t, "registering the log's name", clientOf(t, n.node, as).Register(ctx, log, n.object, naming.RegisterOptions{}))

			// These are the deny rules of docs/operate/access.md.
			n.grantNobody(`may: register, may not: ["publish:replica.*", "subscribe:replica.*"]`)
			for _, topic := range []string{log, log + ".snapshots"} {
				_, err = topics.Read(ctx, topic, 1)
				wantDenied(t, "reading "+topic, err)
				_, err = topics.AppendAt(ctx, topic, 0, events.NewEvent{Message: "forged"})
				wantDenied(t, "appending to "+topic, err)
				_, err = topics.Purge(ctx, topic, 1)
				wantDenied(t, "purging "+topic, err)
			}
			_, err = n.addOnce(as, isPrimary)
			wantDenied(t, "a replica under the deny rule", err)
		})
	}
}

func TestGoObjectsAreListedByLookup(t *testing.T) {
	t.Parallel()
	n := startClosedNode(t)
	for _, topic := range []string{"replica.bank", "replica.bank.snapshots"} {
		asAdmin := core.ProxyOptions{TLS: n.withCert, Handshake: secretOf("all")}
		check(t, n.eventsAs(asAdmin).CreateTopic(t.Context(), topic, events.TopicOptions{Settings: events.ObjectLog}))
	}
	for user, want := range map[string]bool{"lookup": true, "subscribe": false, "nobody": false} {
		var text string
		check(t, n.proxy(naming.AdminID, n.user(user)).Call(t.Context(), "go_objects", &text, ""))
		if strings.Contains(text, "bank") != want {
			t.Errorf("user %s: got %s", user, text)
		}
	}
}
