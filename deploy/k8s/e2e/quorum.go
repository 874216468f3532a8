package main

import (
	"context"
	"fmt"
	"time"
)

// heldFor is how long the first node stays down during an update.  A node that did not wait for it
// would have stopped by then.
const heldFor = 20 * time.Second

// updateDegraded begins a rolling update while the first node is down.  The others have to keep
// running, and the update has to finish by itself when that node is back.
func (s *testRun) updateDegraded(ctx context.Context) (string, error) {
	before, err := s.kube.pods(ctx, s.nodes.selector())
	if err != nil {
		return "", err
	}
	first := s.nodes.Meta.Name + "-0"
	release, err := s.holdPod(ctx, first)
	if err != nil {
		return "", err
	}
	limit := "--timeout=" + s.opts.limit.String()
	for _, args := range [][]string{
		{"delete", "pod", first, "--wait=false"},
		{"wait", "pod", first, "--for=jsonpath={.status.phase}=Succeeded", limit},
		{"rollout", "restart", s.nodes.ref()},
	} {
		if _, err := s.kube.run(ctx, args...); err != nil {
			return "", err
		}
	}
	pause(ctx, heldFor)
	note := "Kubernetes held the update"
	for _, old := range before {
		switch now, err := s.podOf(ctx, s.nodes, old.Meta.Name); {
		case err != nil:
			return "", err
		case now.Meta.UID != old.Meta.UID:
			return "", fmt.Errorf("%s was replaced while %s was down", old.Meta.Name, first)
		case now.Meta.Name != first && !now.ready():
			note = now.Meta.Name + " waited"
		}
	}
	if err := release(ctx); err != nil {
		return "", err
	}
	if _, err := s.kube.run(ctx, "rollout", "status", s.nodes.ref(), limit); err != nil {
		return "", err
	}
	return note, s.ready(ctx)
}
