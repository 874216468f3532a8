package truth

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/host"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/simnet"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/replica"
)

// kind is a kind of service.
type kind string

const (
	group     kind = "group"
	goActive  kind = "active Go replicas"
	goPrimary kind = "Go primary"
	// The nodes replicate these, as they do a Python object.
	drivenActive  kind = "driven active replicas"
	drivenPrimary kind = "driven primary"
)

// order says what a call should do.  Replicas must agree, so the caller chooses the outcome.
type order struct {
	Millis int
	Raise  bool
	Hang   bool     // until the service is repaired
	Via    []string // the services that the call passes on to, one after the other
}

var errDatabase = errors.New("the database is gone")

// shop is the object of one member.
type shop struct {
	service *service
	broken  atomic.Pointer[order] // if set, it replaces the orders of the callers
	kill    func()                // ends its process, which has no time to leave
}

func (s *shop) Work(ctx context.Context, o order) error {
	if s.service.crashes.Load() {
		time.Sleep(200 * time.Millisecond)
		s.kill()
		return nil
	}
	if broken := s.broken.Load(); broken != nil {
		o = *broken
	}
	if o.Hang {
		var givenUp <-chan struct{}
		if s.service.heedsContext {
			givenUp = ctx.Done()
		}
		select {
		case <-s.service.repaired.Done():
		case <-givenUp:
			return ctx.Err()
		}
	}
	if len(o.Via) > 0 && s.service.repaired.Err() == nil {
		s.service.passOn(o)
	}
	time.Sleep(time.Duration(o.Millis) * time.Millisecond)
	if o.Raise {
		return errDatabase
	}
	return nil
}

func (*shop) Snapshot() ([]byte, error) { return []byte("state"), nil }
func (*shop) Restore([]byte) error      { return nil }
func (*shop) State() string             { return "state" }
func (*shop) SetState(string)           {}

// service is an object with its members.
type service struct {
	*testbed
	name string
	kind kind
	size int

	// These apply to groups.
	serial       bool
	heedsContext bool // a call that hangs ends when its caller cancels it, or at its deadline

	enforcesACL  bool
	crashes      atomic.Bool   // each call kills the process that runs it
	newPorts     bool          // a member that restarts gets another port
	restartDelay time.Duration // how long the supervisor waits before a restart

	repaired context.Context
	repair   context.CancelFunc
	members  []*member
	stop     func() // shuts all members down gracefully
}

func (w *testbed) newService(name string, k kind) *service {
	s := &service{testbed: w, name: name, kind: k, size: pick(w.dice, 1, 2, 3)}
	s.restartDelay = time.Second
	s.repaired, s.repair = context.WithCancel(context.Background())
	s.heedsContext = k == group && pick(w.dice, true, false)
	return s
}

// start returns when all members serve.
func (s *service) start() {
	ctx, cancel := context.WithCancel(context.Background())
	var members sync.WaitGroup
	s.stop = func() {
		cancel()
		members.Wait()
	}
	s.t.Cleanup(s.stop)
	s.t.Cleanup(s.repair)

	var uris []string
	s.members = nil
	for range s.size {
		s.hosts++
		m := &member{service: s, ip: fmt.Sprint("127.0.3.", s.hosts)}
		s.members = append(s.members, m)
		uris = append(uris, fmt.Sprintf("PYRO:%s@%s:%d", s.name, m.ip, pyroPort))
		members.Go(func() { m.supervise(ctx) })
	}
	if s.kind == drivenActive || s.kind == drivenPrimary {
		s.replicate(uris)
		return
	}
	s.await("the members", func() bool {
		joined, _ := s.client.Members(ctx, s.name)
		return len(joined) == s.size
	})
}

func (s *service) serve(ctx context.Context, sockets *simnet.Process, address string, object *shop) error {
	ctx = host.With(ctx, &host.Simulated{Listen: sockets.Listen})
	opts := naming.ServeOptions{Address: address, Nodes: s.nodes, Group: &naming.JoinOptions{}}
	opts.Client.Proxy.Dial = sockets.Dial

	if s.enforcesACL {
		guard, err := acl.Follow(ctx, s.client, acl.GuardOptions{})
		if err != nil {
			return err
		}
		opts.Object.Intercept = guard.Intercept(s.name)
	}

	switch s.kind {
	case group:
		opts.Object.Serial = s.serial
		opts.Daemon.CancelAbandoned = s.heedsContext
		return naming.Serve(ctx, map[string]any{s.name: object}, opts)
	case goActive, goPrimary:
		return replica.Serve(ctx, s.name, object, replica.Options{ServeOptions: opts, Primary: s.kind == goPrimary, Logger: slog.New(slog.DiscardHandler)})
	}

	listener, err := sockets.Listen(ctx, opts.Address)
	if err != nil {
		return err
	}
	daemon, err := core.NewDaemon(listener, core.DaemonOptions{})
	if err != nil {
		return err
	}
	defer daemon.Close()
	if _, err := daemon.Register(s.name, object, expose.Options{}); err != nil {
		return err
	}
	return daemon.Serve(ctx)
}

func (s *service) replicate(members []string) {
	d := conductor.Definition{Get: "state", Set: "set_state", Members: members, Mode: conductor.ModeActive}
	if s.kind == drivenPrimary {
		d.Mode = conductor.ModePrimary
	}
	definition, err := json.Marshal(d)
	s.must(err)
	p := core.NewProxy(python.URI{Protocol: "PYRO", Object: conductor.ObjectID, Host: nodeHost(0), Port: pyroPort}, s.proxy)
	defer p.Close()
	s.await("the replicated object", func() bool {
		return p.Call(context.Background(), "replicate", nil, s.name, string(definition)) == nil
	})
}

// passOn calls the next service of an order.  It waits for the reply until this service is repaired.
func (s *service) passOn(o order) {
	next := failover.New(o.Via[0], s.client, failover.Options{Proxy: s.proxy, CallTimeout: time.Hour})
	defer next.Close()
	if next.Call(s.repaired, "work", nil, order{Via: o.Via[1:]}) != nil {
		deadline.Sleep(s.repaired, time.Hour)
	}
}
