// Package sidecar keeps an unmodified Pyro server in an object group or a replicated object, and
// tracks whether it can take calls.
package sidecar

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/backoff"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/client/onemember"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Delays between checks.  They start short, so that a new server is ready soon.
const firstPause, longestPause = 20 * time.Millisecond, time.Second

var (
	errStarting = errors.New("starting")
	errStopping = errors.New("shutting down")
)

// Sidecar acts for one server.  The fields up to Logger are required.
type Sidecar struct {
	Group       string
	Server      python.URI
	Proxy       core.ProxyOptions // options for connections to Server
	Names       *naming.Client
	NewContract bool          // see [naming.JoinOptions]
	TTL         time.Duration // TTL of the member's lease
	Timeout     time.Duration // limit for each check, and for leaving
	Logger      *slog.Logger

	Object       Object        // nil for a plain group
	Get          string        // method that returns the server's state
	Overwrite    bool          // join even if the server has data of its own
	DrainTimeout time.Duration // time for the server's running calls to finish when it leaves

	size    int // sizeOf the server's state when it joined; only Run uses it
	problem atomic.Pointer[error]
	leave   func(context.Context) error // nil until the server has joined; only Run uses it
}

// Ready returns why the server cannot take calls, or nil.  It is safe for concurrent use.
func (s *Sidecar) Ready() error {
	if problem := s.problem.Load(); problem != nil {
		return *problem
	}
	return errStarting
}

// Run joins the group as soon as the server and the nodes answer, and leaves it when ctx ends.
// Failures are logged, reported by [Sidecar.Ready] and retried.  Run returns an error only if
// leaving fails.
func (s *Sidecar) Run(ctx context.Context) error {
	pause := backoff.New(firstPause, longestPause)
	for ok := true; ok; ok = deadline.Sleep(ctx, pause.Next()) {
		if err := s.check(ctx); ctx.Err() == nil {
			s.report(err)
		}
	}
	s.problem.Store(&errStopping)
	if s.leave == nil {
		return nil
	}
	if s.Object != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.DrainTimeout)
		defer cancel()
		// The client must leave the group itself, or it would join again while the server finishes.
		_, err := s.Names.Leave(ctx, s.Group, s.Server.String())
		if err := errors.Join(err, s.Object.Leave(ctx)); err != nil {
			s.Logger.Warn("the server may still be running calls, which run again elsewhere if it stops", "error", err)
		}
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.Timeout)
	defer cancel()
	return s.leave(ctx)
}

// check joins if necessary, and returns why the server cannot take calls.
func (s *Sidecar) check(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	if s.leave == nil {
		if err := s.join(ctx); err != nil {
			return err
		}
	} else if s.Object != nil {
		if err := s.Object.Ensure(s.size); err != nil {
			return err
		}
	}
	members, err := s.Names.Members(onemember.With(ctx, s.Server.String()), s.Group)
	if err != nil {
		return err
	}
	for _, m := range members {
		switch {
		case m.URI != s.Server.String():
		case m.Alive:
			return nil
		default:
			return fmt.Errorf("the nodes cannot reach %s: %s", m.URI, m.Reason)
		}
	}
	return fmt.Errorf("%s is not a member of %s", s.Server, s.Group)
}

// join connects to the server first, because a new member counts as alive and gets calls at once.
func (s *Sidecar) join(ctx context.Context) error {
	server := core.NewProxy(s.Server, s.Proxy)
	defer server.Close()
	meta, err := server.Metadata(ctx)
	if err != nil {
		return fmt.Errorf("waiting for the server: %w", err)
	}
	if s.Object != nil {
		return s.joinObject(ctx, meta)
	}
	return s.joinGroup(ctx, naming.ContractOf(meta))
}

func (s *Sidecar) joinGroup(ctx context.Context, contract map[string]expose.Contract) (err error) {
	s.leave, err = s.Names.Keep(ctx, s.TTL, func(ctx context.Context, lease *naming.Lease) error {
		_, err := s.Names.Join(ctx, s.Group, s.Server, naming.JoinOptions{Lease: lease, Contract: contract, NewContract: s.NewContract})
		return err
	})
	if err != nil {
		return fmt.Errorf("join %s: %w", s.Group, err)
	}
	return nil
}

// report stores the result of a check, and logs it if it has changed.
func (s *Sidecar) report(problem error) {
	before := s.Ready()
	s.problem.Store(&problem)
	switch {
	case fmt.Sprint(before) == fmt.Sprint(problem):
	case problem == nil:
		s.Logger.Info("ready", "server", s.Server.String())
	default:
		s.Logger.Warn("not ready", "reason", problem)
	}
}
