package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/simnet"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// watcher is a component that decides whether a peer is alive.
type watcher struct {
	name     string
	nodes    int
	promised time.Duration // the time in which the manual says that it gives up a dead peer
	setUp    func(*site) watch
}

// watch is a watcher that depends on the first peer.
type watch struct {
	// recovered returns nil if the watcher gives up the first peer before ctx ends.
	recovered func(ctx context.Context) error
	// longCall makes a call of longCallSeconds.  It is nil if the watcher waits for no calls.
	longCall func(ctx context.Context) error
	// intact returns an error if the watcher has given up a peer.  It may be nil.
	intact func(ctx context.Context) error
	// paths are the paths that fail.  Nil means all paths to the first peer.
	paths []simnet.Path
	// extraRuns is how many peers run each call in addition to the first.
	extraRuns int64
}

const longCallSeconds = 30

var watchers = []watcher{
	{"prober", 1, 3 * time.Second, watchActiveMember},
	{"autoclean", 1, 30 * time.Second, watchName},
	{"primary", 1, conductor.DefaultPrimaryTimeout, watchReplicated(conductor.ModePrimary)},
	{"active-member", 1, time.Second, watchReplicated(conductor.ModeActive)},
	{"leader-of-primary", 3, 25 * time.Second, watchFromLeader(conductor.ModePrimary)},
	{"leader-of-active", 3, 25 * time.Second, watchFromLeader(conductor.ModeActive)},
	{"router", 1, time.Second, watchRouted},
	{"group-proxy", 1, 2 * time.Second, watchFromGroupProxy},
	{"callback", 1, 40 * time.Second, watchCallback},
	{"durable-callback", 1, 10 * time.Second, watchDurableCallback},
}

func (s *site) join(p *peer, opts naming.JoinOptions) {
	_, err := s.admin.Join(s.t.Context(), watchedObject, p.uri, opts)
	s.must("join", err)
}

// expectActive returns an error unless the name of the active/standby group resolves to a peer.
func (s *site) expectActive(ctx context.Context, p *peer) error {
	entry, err := s.admin.Lookup(ctx, watchedObject)
	if err == nil && entry.URI != p.uri {
		return fmt.Errorf("the active member is %s", entry.URI)
	}
	return err
}

func watchActiveMember(s *site) watch {
	for _, p := range s.peers() {
		s.join(p, naming.JoinOptions{Primary: true})
	}
	before, err := s.admin.Revision(s.t.Context())
	s.must("revision", err)
	return watch{
		recovered: func(ctx context.Context) error {
			return retry(ctx, func(ctx context.Context) error { return s.expectActive(ctx, s.second) })
		},
		intact: func(ctx context.Context) error {
			after, err := s.admin.Revision(ctx)
			if err == nil && after != before {
				return errors.New("the leader has changed the health of a member")
			}
			return err
		},
	}
}

func watchName(s *site) watch {
	s.must("register", s.admin.Register(s.t.Context(), watchedObject, s.first.uri, naming.RegisterOptions{}))
	lookUp := func(ctx context.Context) error {
		_, err := s.admin.Lookup(ctx, watchedObject)
		return err
	}
	isRemoved := func(ctx context.Context) error {
		if !errors.Is(lookUp(ctx), python.NamingError) {
			return errors.New("the name is still registered")
		}
		return nil
	}
	return watch{recovered: func(ctx context.Context) error { return retry(ctx, isRemoved) }, intact: lookUp}
}

func watchReplicated(mode conductor.Mode) func(*site) watch {
	return func(s *site) watch {
		d := conductor.Definition{Mode: mode, Get: "state", Set: "set_state", Members: []string{s.first.uri.String()}}
		if mode == conductor.ModePrimary {
			// A Go daemon that drains would refuse the request for the state that follows a write.
			d.Read = []string{"ponder"}
		}
		s.must("replicate", s.replicate(s.t.Context(), s.machines[0], watchedObject, d))
		object := s.atNode(s.machines[0], watchedObject)
		s.must("first call", object.Call(s.t.Context(), "work", nil, 0))
		d.Members = append(d.Members, s.second.uri.String())
		s.must("add a member", s.replicate(s.t.Context(), s.machines[0], watchedObject, d))

		w := watch{
			recovered: func(ctx context.Context) error {
				return retry(ctx, func(ctx context.Context) error { return object.Call(ctx, "work", nil, 0) })
			},
			longCall: func(ctx context.Context) error { return object.Call(ctx, "ponder", nil, longCallSeconds) },
		}
		if mode == conductor.ModeActive {
			w.extraRuns = 1
		}
		return w
	}
}

// watchFromLeader has the failures hit only the leader, on its way to both peers.
func watchFromLeader(mode conductor.Mode) func(*site) watch {
	return func(s *site) watch {
		w := watchReplicated(mode)(s)
		leader := s.leader()
		w.paths = slices.DeleteFunc(s.paths(s.peers()...), func(p simnet.Path) bool { return p.From != leader.ip })
		w.intact = func(context.Context) error {
			if !leader.leads() {
				return errors.New("the leader has given way")
			}
			return nil
		}
		return w
	}
}

func watchRouted(s *site) watch {
	s.join(s.first, naming.JoinOptions{})
	object := s.atNode(s.machines[0], watchedObject)
	s.must("first call", object.Call(s.t.Context(), "who", nil)) // The client stays with this member.
	s.join(s.second, naming.JoinOptions{})
	return watch{
		recovered: func(ctx context.Context) error { return object.Call(ctx, "who", nil) },
		longCall:  func(ctx context.Context) error { return object.Call(ctx, "work", nil, longCallSeconds) },
	}
}

func watchFromGroupProxy(s *site) watch {
	s.join(s.first, naming.JoinOptions{Zone: "near"})
	s.join(s.second, naming.JoinOptions{Zone: "far"})
	group := failover.New(watchedObject, s.admin, failover.Options{Proxy: s.proxyOptions(clientHost), Zone: "near", CallTimeout: time.Minute})
	s.t.Cleanup(func() { group.Close() })
	s.must("first call", group.Call(s.t.Context(), "who", nil))
	return watch{
		recovered: func(ctx context.Context) error { return group.Call(ctx, "who", nil) },
		longCall:  func(ctx context.Context) error { return group.Call(ctx, "work", nil, longCallSeconds) },
		paths:     []simnet.Path{{From: clientHost, To: s.first.ip}}, // The nodes' verdicts would hide the proxy's own.
	}
}

// awaitEvent returns nil if a peer finishes another event before ctx ends.
func awaitEvent(ctx context.Context, p *peer, publish func() error) error {
	before := p.events.Load()
	if err := publish(); err != nil {
		return err
	}
	return retry(ctx, func(context.Context) error {
		if p.events.Load() == before {
			return errors.New("the event has not arrived")
		}
		return nil
	})
}

func watchCallback(s *site) watch {
	service := s.atNode(s.machines[0], events.ObjectID)
	publish := func(seconds int) func() error {
		return func() error { return service.Call(s.t.Context(), "publish", nil, "news", seconds) }
	}
	s.must("subscribe", service.Call(s.t.Context(), "subscribe", nil, "news", s.first.uri))
	s.eventually("first event", func(ctx context.Context) error { return awaitEvent(ctx, s.first, publish(0)) })

	// isSubscribed has the node try to deliver until ctx ends, and then repairs the network.
	isSubscribed := func(ctx context.Context) bool {
		s.must("publish", errors.Join(publish(0)(), publish(0)()))
		<-ctx.Done()
		s.repair()
		later, cancel := context.WithTimeout(s.t.Context(), 2*time.Minute)
		defer cancel()
		time.Sleep(10 * time.Second)
		return awaitEvent(later, s.first, publish(0)) == nil
	}
	return watch{
		recovered: func(ctx context.Context) error {
			if isSubscribed(ctx) {
				return errors.New("the callback is still subscribed")
			}
			return nil
		},
		longCall: func(ctx context.Context) error { return awaitEvent(ctx, s.first, publish(longCallSeconds)) },
		intact: func(ctx context.Context) error {
			s.net.Reset(s.paths(s.first)...) // The node needs a new connection.
			if !isSubscribed(ctx) {
				return errors.New("the subscription has ended")
			}
			return nil
		},
	}
}

func watchDurableCallback(s *site) watch {
	service := s.atNode(s.machines[0], events.ObjectID)
	subscribe := func(p *peer) error {
		const start, tries, deadTopic, timeout = "first", 0, "", 40
		return service.Call(s.t.Context(), "subscribe_durable", nil, "jobs", "workers", p.uri, start, tries, deadTopic, timeout)
	}
	// publish hands a job to the first peer, and then offers the second as well.
	publish := func(seconds int) func() error {
		return func() error {
			err := service.Call(s.t.Context(), "publish", nil, "jobs", seconds)
			deadline.Sleep(s.t.Context(), 500*time.Millisecond)
			return errors.Join(err, subscribe(s.second))
		}
	}
	s.must("create topic", service.Call(s.t.Context(), "create_topic", nil, "jobs"))
	s.must("subscribe", subscribe(s.first))
	return watch{
		recovered: func(ctx context.Context) error { return awaitEvent(ctx, s.second, publish(0)) },
		longCall:  func(ctx context.Context) error { return awaitEvent(ctx, s.first, publish(longCallSeconds)) },
	}
}
