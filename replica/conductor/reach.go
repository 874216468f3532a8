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
	"github.com/pyro-cluster/pyro-cluster/internal/wait/deadline"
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
	var served, down []string
	for _, o := range s.Stats().Objects {
		switch {
		case o.Suspended || len(o.Members) == 0:
		case slices.ContainsFunc(o.Members, func(m MemberStatus) bool { return m.InStep }):
			served = append(served, o.Object)
		default:
			down = append(down, o.Object)
		}
	}
	began := time.Now()
	hung := failing(served, func(object string) error { return s.checkMembers(ctx, object) })
	served = slices.DeleteFunc(served, func(o string) bool { return slices.Contains(hung, o) })
	down = append(down, hung...)

	cutOff := failing(down, func(object string) error { return s.reach(ctx, object) })
	if len(cutOff) == 0 {
		return "", ""
	}
	for _, n := range s.cluster.LocalView().Nodes() {
		ask := func(object string) error { return s.reachFrom(ctx, n, object) }
		missed := failing(cutOff, ask)
		isBetter := func(o string) bool {
			// A server that is busy with a call may have finished it just in time for the follower.
			wasOnlyBusy := slices.Contains(hung, o) && !s.isWaiting(o, time.Since(began))
			return !slices.Contains(missed, o) && !wasOnlyBusy
		}
		if i := slices.IndexFunc(cutOff, isBetter); i >= 0 {
			others := slices.DeleteFunc(slices.Concat(served, down), func(o string) bool { return slices.Contains(cutOff, o) })
			if len(failing(others, ask)) == 0 {
				return n.ID, cutOff[i]
			}
		}
	}
	return "", ""
}

// checkMembers returns an error if the members that get an object's calls have long owed their replies,
// and fail a health check.  They stay in sync for as long as their connections are open, so only this
// check shows that the leader may be cut off.
func (s *Service) checkMembers(ctx context.Context, object string) error {
	if !s.isWaiting(object, reachInterval) {
		return nil
	}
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
	if isExcused.Load() {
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
