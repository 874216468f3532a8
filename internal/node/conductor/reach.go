package conductor

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// Only the leader calls members, so a leader that is cut off from them yields to a follower that is
// not.  Three rules prevent flapping: the follower must reach strictly more objects, it must do so
// in two checks in a row, and a node yields at most once in yieldCooldown.
const (
	reachInterval = 2 * time.Second
	yieldCooldown = 5 * time.Minute
)

// yieldIfCutOff transfers leadership if a follower reaches more objects than this node.  It runs
// until ctx ends with the node's term.
func (s *Service) yieldIfCutOff(ctx context.Context) {
	for previous := ""; deadline.Sleep(ctx, reachInterval); {
		if !s.yielded.IsZero() && time.Since(s.yielded) < yieldCooldown {
			continue
		}
		node, object := s.betterLeader(ctx)
		if node != "" && node == previous {
			s.log.Warn("conductor: this node reaches no member, and another does; transferring leadership", "object", object, "to", node)
			if err := s.opts.Transfer(ctx, node); err == nil || ctx.Err() != nil {
				s.yielded = time.Now()
			} else {
				s.log.Warn("conductor: leadership transfer failed", "error", err)
			}
			node = ""
		}
		previous = node
	}
}

// betterLeader returns a node that reaches every object that this node reaches, and at least one
// more, which it also returns.  Both results are "" if there is no such node.
func (s *Service) betterLeader(ctx context.Context) (node, object string) {
	var served, waiting, down []string
	began := time.Now()
	for _, o := range s.Stats().Objects {
		switch {
		case o.Suspended || len(o.Members) == 0:
		case !slices.ContainsFunc(o.Members, func(m MemberStatus) bool { return m.InStep }):
			down = append(down, o.Object)
		case s.isWaiting(o.Object, reachInterval):
			waiting = append(waiting, o.Object)
		default:
			served = append(served, o.Object)
		}
	}
	unreached := failing(slices.Concat(waiting, down), func(object string) error { return s.reach(ctx, object) })
	if len(unreached) == 0 {
		return "", ""
	}
	checkOwnView := func(object string) error {
		if slices.Contains(waiting, object) {
			return s.checkMembers(ctx, object, began)
		}
		return errNotConnected
	}

	for _, n := range s.cluster.LocalView().Nodes() {
		ask := func(object string) error { return s.reachFrom(ctx, n, object) }
		// Both nodes try at the same time, because a busy server may accept connections only now and then.
		var missed []string
		var asking sync.WaitGroup
		asking.Go(func() { missed = failing(unreached, ask) })
		cutOff := failing(unreached, checkOwnView)
		asking.Wait()
		if i := slices.IndexFunc(cutOff, func(o string) bool { return !slices.Contains(missed, o) }); i >= 0 {
			others := slices.DeleteFunc(slices.Concat(served, waiting, down), func(o string) bool { return slices.Contains(cutOff, o) })
			if len(failing(others, ask)) == 0 {
				return n.ID, cutOff[i]
			}
		}
	}
	return "", ""
}

// checkMembers returns an error if the members that get an object's calls fail a health check, and have
// owed their replies since a time.  They stay in sync for as long as their connections are open, so
// only this check shows that the leader may be cut off.
func (s *Service) checkMembers(ctx context.Context, object string, since time.Time) error {
	var isExcused atomic.Bool
	var checks sync.WaitGroup
	for _, l := range s.connectionsOf(object) {
		checks.Go(func() {
			// A closed port is no excuse here.  If the member drains, no follower reaches it either.
			if h, _ := l.checkHealth(ctx); h == responsive || h == unchecked {
				isExcused.Store(true)
			}
		})
	}
	checks.Wait()
	if isExcused.Load() || !s.isWaiting(object, time.Since(since)) {
		return nil
	}
	return errHung
}

// isWaiting reports whether each member that gets an object's calls has owed a reply for at least that long.
func (s *Service) isWaiting(object string, atLeast time.Duration) bool {
	isPrompt := func(l *memberConn) bool {
		_, age := l.running()
		return age < atLeast
	}
	conns := s.connectionsOf(object)
	return len(conns) > 0 && !slices.ContainsFunc(conns, isPrompt)
}

// connectionsOf returns [engine.connections] of an object.
func (s *Service) connectionsOf(object string) []*memberConn {
	s.mu.Lock()
	v := s.supervisors[object]
	s.mu.Unlock()
	if v == nil {
		return nil
	}
	if e := v.engineNow(); e != nil {
		return e.connections()
	}
	return nil
}

// failing checks objects concurrently, and returns those that fail.
func failing(objects []string, check func(object string) error) (failed []string) {
	errs := make([]error, len(objects))
	var wg sync.WaitGroup
	for i, object := range objects {
		wg.Go(func() { errs[i] = check(object) })
	}
	wg.Wait()
	for i, err := range errs {
		if err != nil {
			failed = append(failed, objects[i])
		}
	}
	return failed
}

// reachFrom returns nil if another node is fit to lead, and reaches a member of the object.
func (s *Service) reachFrom(ctx context.Context, n fsm.Node, object string) error {
	ctx, cancel := context.WithTimeout(ctx, 2*dialTimeout)
	defer cancel()
	_, err := s.callNode(ctx, n.ID, &leaderRequest{kind: requestReach, object: object})
	return err
}

// answerReach serves requestReach.
func (s *Service) answerReach(ctx context.Context, object string) error {
	if !s.isRunning() || s.cluster.LeaderAddress() == "" || (s.opts.Ready != nil && s.opts.Ready(ctx) != nil) {
		return errors.New("conductor: this node is no ready follower")
	}
	return s.reach(ctx, object)
}

// reach returns nil if a member of the object accepts a connection from this node.
func (s *Service) reach(ctx context.Context, object string) error {
	view := s.cluster.LocalView()
	t, _ := view.Topic(topicOf(object))
	d, err := definitionIn(&t)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	errs := forEachMember(d.endpointsIn(view, object), func(m endpoint) error {
		conn, err := pipeline.Dial(ctx, m.uri, s.opts.Proxy)
		if err == nil {
			conn.Close()
			cancel()
		}
		return err
	})
	if slices.Contains(errs, nil) {
		return nil
	}
	return errors.New("conductor: no member can be reached")
}
