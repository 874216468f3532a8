package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// steps returns the steps that follow the installation.
func (s *testRun) steps() []step {
	return slices.Concat([]step{
		{key: "call", name: "register and call", planned: true, run: s.registerAndCall},
		{key: "update-servers", name: "rolling update of the object servers", planned: true, run: func(ctx context.Context) (string, error) { return s.update(ctx, s.servers) }},
		{key: "update-nodes", name: "rolling update of the nodes", planned: true, run: func(ctx context.Context) (string, error) { return s.update(ctx, s.nodes) }},
		{key: "update-degraded", name: "rolling update while a node is down", planned: true, run: s.updateDegraded},
		{key: "kill-leader", name: "kill the leader's pod", run: s.killLeader},
		{key: "crash-node", name: "crash a Kubernetes node", needs: []command{s.opts.nodeCrash, s.opts.nodeStart}, run: s.crashNode},
		{key: "drain", name: "drain a node", planned: true, run: s.drain},
		{key: "delete-all", name: "delete all pods at once", run: s.deleteAll},
		{key: "scale-up", name: "scale the object servers up", planned: true, run: func(ctx context.Context) (string, error) { return s.scale(ctx, 2) }},
		{key: "scale-down", name: "scale the object servers down", planned: true, run: func(ctx context.Context) (string, error) { return s.scale(ctx, 1) }},
	}, s.bankSteps(), s.chartSteps())
}

// chosen returns the steps with these keys, in their original order.  Without keys it returns all.
func chosen(steps []step, keys []string) ([]step, error) {
	if len(keys) == 0 {
		return steps, nil
	}
	var names []string
	for _, st := range steps {
		names = append(names, st.key)
	}
	for _, key := range keys {
		if !slices.Contains(names, key) {
			return nil, fmt.Errorf("-only has %q: give some of %s", key, strings.Join(names, ","))
		}
	}
	return slices.DeleteFunc(steps, func(st step) bool { return !slices.Contains(keys, st.key) }), nil
}

// ready waits until nodes and object servers are all ready.
func (s *testRun) ready(ctx context.Context) error {
	for _, w := range append([]workload{s.nodes, s.servers}, s.banks...) {
		if err := s.kube.settled(ctx, s.opts.limit, w); err != nil {
			return err
		}
	}
	return nil
}

// registerAndCall is a smoke test: it registers a name, looks it up, and calls the group.
func (s *testRun) registerAndCall(ctx context.Context) (string, error) {
	const name, uri = "hello.story", "PYRO:hello@localhost:1"
	if _, err := s.observer.asked(ctx, "ns", "register", name, uri, "--force"); err != nil {
		return "", err
	}
	for _, try := range []struct {
		want string
		args []string
	}{
		{uri, []string{"ns", "lookup", name}},
		{"3", []string{"call", "PYRONAME:" + s.servers.flag("group"), "add", "1", "2"}},
	} {
		got, err := s.observer.asked(ctx, try.args...)
		if err != nil {
			return "", err
		}
		if got != try.want {
			return "", fmt.Errorf("%s: got %q, want %q", strings.Join(try.args, " "), got, try.want)
		}
	}
	return "", nil
}

// update replaces all pods of a workload, as a new image or a new setting does.
func (s *testRun) update(ctx context.Context, w workload) (string, error) {
	if _, err := s.kube.run(ctx, "rollout", "restart", w.ref()); err != nil {
		return "", err
	}
	if _, err := s.kube.run(ctx, "rollout", "status", w.ref(), "--timeout="+s.opts.limit.String()); err != nil {
		return "", err
	}
	return "", s.ready(ctx) // also waits for the old pods to terminate
}

// podOf returns one of the workload's pods by its name.
func (s *testRun) podOf(ctx context.Context, w workload, name string) (pod, error) {
	pods, err := s.kube.pods(ctx, w.selector())
	if err != nil {
		return pod{}, err
	}
	i := slices.IndexFunc(pods, func(p pod) bool { return p.Meta.Name == name })
	if i < 0 {
		return pod{}, fmt.Errorf("%s has no pod %s", w.ref(), name)
	}
	return pods[i], nil
}

// killLeader kills the pod that leads the nodes.
func (s *testRun) killLeader(ctx context.Context) (string, error) {
	name, err := s.observer.leader(ctx)
	if err != nil {
		return "", err
	}
	victim, err := s.podOf(ctx, s.nodes, name)
	if err != nil {
		return "", err
	}
	s.say("  %s leads", name)
	how, err := s.killPod(ctx, victim)
	if err != nil {
		return "", err
	}
	err = waitFor(ctx, s.opts.limit, "another "+name, func(ctx context.Context) (string, error) {
		now, err := s.podOf(ctx, s.nodes, name)
		if err == nil && now.Meta.UID == victim.Meta.UID && now.restarts() == victim.restarts() {
			return "it is still the old one", nil
		}
		return "", err
	})
	if err != nil {
		return how, err
	}
	return how, s.ready(ctx)
}

// killPod ends a pod's program as abruptly as it can, and says how.
func (s *testRun) killPod(ctx context.Context, p pod) (how string, err error) {
	if s.opts.podKill.text == "" || len(p.Status.Containers) == 0 {
		_, err := s.kube.run(ctx, "delete", "pod", p.Meta.Name, "--force", "--grace-period=0")
		return "delete --force", err
	}
	_, id, _ := strings.Cut(p.Status.Containers[0].ContainerID, "://")
	return "kill -9", s.opts.podKill.run(ctx, p.Spec.NodeName, id)
}

// victims returns the Kubernetes nodes that may be crashed and drained, which run a pyro-cluster
// node but not the observer.  The leader's machine comes first.  If the leader shares the
// observer's machine, leadership is transferred beforehand.
func (s *testRun) victims(ctx context.Context) ([]string, error) {
	var pods []pod
	var leader string
	err := waitFor(ctx, s.opts.limit, "a leader that is not beside the observer", func(ctx context.Context) (wait string, err error) {
		if leader, err = s.observer.leader(ctx); err != nil {
			return "", err
		}
		if pods, err = s.kube.pods(ctx, s.nodes.selector()); err != nil {
			return "", err
		}
		if !slices.ContainsFunc(pods, func(p pod) bool { return p.Meta.Name == leader && p.Spec.NodeName == s.watch }) {
			return "", nil
		}
		s.say("  %s leads on %s, which has to stay: handing over", leader, s.watch)
		// By default, only programs on a node's own machine may administer the cluster.
		_, err = s.kube.run(ctx, "exec", leader, "--", program, "cluster", "transfer")
		return leader + " leads there", err
	})
	if err != nil {
		return nil, err
	}
	names := victimsOf(pods, s.watch, leader)
	if len(names) < 2 {
		return nil, fmt.Errorf("%s runs on %d nodes beside that of the observer, want 2", s.nodes.ref(), len(names))
	}
	return names, nil
}

func victimsOf(pods []pod, watch, leader string) []string {
	var names []string
	for _, p := range pods {
		switch node := p.Spec.NodeName; {
		case node == "" || node == watch || slices.Contains(names, node):
		case p.Meta.Name == leader:
			names = append([]string{node}, names...)
		default:
			names = append(names, node)
		}
	}
	return names
}

// crashNode crashes a Kubernetes node, waits until it is reported as not ready, and starts it
// again.
func (s *testRun) crashNode(ctx context.Context) (string, error) {
	names, err := s.victims(ctx)
	if err != nil {
		return "", err
	}
	name := names[0]
	s.say("  crashing %s", name)
	started := s.onUndo("starting "+name+" again", func(ctx context.Context) error { return s.opts.nodeStart.run(ctx, name) })
	if err := s.opts.nodeCrash.run(ctx, name); err != nil {
		return "", err
	}
	if err := s.nodeIs(ctx, name, false); err != nil {
		return "", err
	}
	s.say("  %s is not ready; starting it again", name)
	if err := s.opts.nodeStart.run(ctx, name); err != nil {
		return "", err
	}
	started()
	if err := s.nodeIs(ctx, name, true); err != nil {
		return "", err
	}
	return name, s.ready(ctx)
}

// nodeIs waits until a Kubernetes node's readiness equals want.
func (s *testRun) nodeIs(ctx context.Context, name string, want bool) error {
	return waitFor(ctx, s.opts.limit, "node "+name, func(ctx context.Context) (string, error) {
		var n kubeNode
		err := s.kube.get(ctx, &n, "get", "node", name)
		if got := isTrue(n.Status.Conditions, ready); got != want {
			return fmt.Sprintf("ready: %v, want %v", got, want), err
		}
		return "", err
	})
}

// testLabel is on the pods that a drain may evict; kustomization.yaml puts it there.
const testLabel = "pyro-cluster/story=yes"

// drainTimeout is ample for evictions, and short compared with the whole test.
const (
	drainTimeout   = 2 * time.Minute
	refusedTimeout = time.Second // only the first eviction attempt matters
)

// drain drains a Kubernetes node, and checks that a second drain is refused while the evicted
// pyro-cluster node is down.  It then uncordons both machines.
func (s *testRun) drain(ctx context.Context) (string, error) {
	names, err := s.victims(ctx)
	if err != nil {
		return "", err
	}
	first, second := names[0], names[1]
	kept, err := s.podOn(ctx, second)
	if err != nil {
		return "", err
	}
	release, err := s.holdPodOn(ctx, first)
	if err != nil {
		return "", err
	}
	s.say("  draining %s, then %s", first, second)
	if err := s.drainNode(ctx, first, drainTimeout, "--skip-wait-for-delete-timeout=1"); err != nil {
		return "", err
	}
	refused := s.refusedDrain(ctx, second, kept)
	for _, name := range []string{second, first} {
		if _, err := s.kube.run(ctx, "uncordon", name); err != nil {
			return "", errors.Join(refused, err)
		}
	}
	if err := errors.Join(refused, release(ctx), s.ready(ctx)); err != nil {
		return "", err
	}
	return "the second drain was refused", nil
}

// holdPodOn puts a finalizer on our node's pod on a machine.  After an eviction the pod is then not
// replaced before release is called; otherwise it could be ready elsewhere before the second drain.
func (s *testRun) holdPodOn(ctx context.Context, machine string) (release func(context.Context) error, err error) {
	p, err := s.podOn(ctx, machine)
	if err != nil {
		return nil, err
	}
	return s.holdPod(ctx, p.Meta.Name)
}

// holdPod keeps a pod from being replaced before release is called.
func (s *testRun) holdPod(ctx context.Context, name string) (release func(context.Context) error, err error) {
	setFinalizers := func(ctx context.Context, list string) error {
		_, err := s.kube.run(ctx, "patch", "pod", name, "--type=merge", `--patch={"metadata": {"finalizers": `+list+`}}`)
		return err
	}
	var released func()
	release = func(ctx context.Context) error {
		err := setFinalizers(ctx, "null")
		if err == nil {
			released()
		}
		return err
	}
	released = s.onUndo("releasing "+name, release)
	return release, setFinalizers(ctx, `["pyro-cluster/story"]`)
}

// podOn returns our node's pod on a Kubernetes node.
func (s *testRun) podOn(ctx context.Context, node string) (pod, error) {
	pods, err := s.kube.pods(ctx, s.nodes.selector())
	if err != nil {
		return pod{}, err
	}
	i := slices.IndexFunc(pods, func(p pod) bool { return p.Spec.NodeName == node })
	if i < 0 {
		return pod{}, fmt.Errorf("%s has no pod on %s", s.nodes.ref(), node)
	}
	return pods[i], nil
}

// drainNode drains a Kubernetes node, evicting only the test's pods.
func (s *testRun) drainNode(ctx context.Context, name string, timeout time.Duration, flags ...string) error {
	s.onUndo("uncordoning "+name, func(ctx context.Context) error {
		_, err := s.kube.run(ctx, "uncordon", name)
		return err
	})
	_, err := s.kube.run(ctx, append([]string{"drain", name, "--ignore-daemonsets", "--delete-emptydir-data",
		"--pod-selector=" + testLabel, "--timeout=" + timeout.String()}, flags...)...)
	return err
}

// refusedDrain tries to drain a node, and checks that the PodDisruptionBudget protects the pod
// kept.
func (s *testRun) refusedDrain(ctx context.Context, name string, kept pod) error {
	err := s.drainNode(ctx, name, refusedTimeout)
	if err == nil {
		return fmt.Errorf("the drain of a second node, %s, was not refused by the PodDisruptionBudget", name)
	}
	if e, ok := errors.AsType[*kubectlError](err); !ok || !refusedFor(e.stderr, kept.Meta.Name) {
		return err
	}
	now, err := s.podOf(ctx, s.nodes, kept.Meta.Name)
	if err == nil && (now.Meta.UID != kept.Meta.UID || !now.ready()) {
		return fmt.Errorf("pod %s did not stay, although its drain was refused", kept.Meta.Name)
	}
	return err
}

// refusedFor reports whether a drain's output shows that the disruption budget blocked a pod's
// eviction.
func refusedFor(stderr, pod string) bool {
	for line := range strings.Lines(stderr) {
		if strings.Contains(line, `"`+pod+`"`) && strings.Contains(line, "disruption budget") {
			return true
		}
	}
	return false
}

// deleteAll deletes the pods of all nodes and object servers at once.
func (s *testRun) deleteAll(ctx context.Context) (string, error) {
	before, err := s.kube.pods(ctx, s.nodes.selector())
	if err != nil {
		return "", err
	}
	for _, w := range []workload{s.nodes, s.servers} {
		if _, err := s.kube.run(ctx, "delete", "pods", "--selector", w.selector(), "--wait=false"); err != nil {
			return "", err
		}
	}
	if err := s.replaced(ctx, before); err != nil {
		return "", err
	}
	if err := s.ready(ctx); err != nil {
		return "", err
	}
	after, err := s.kube.pods(ctx, s.nodes.selector())
	return fmt.Sprintf("%d of %d with another IP", otherIPs(before, after), len(after)), err
}

// replaced waits until none of these pods is there any more.
func (s *testRun) replaced(ctx context.Context, old []pod) error {
	return waitFor(ctx, s.opts.limit, s.nodes.ref(), func(ctx context.Context) (string, error) {
		now, err := s.kube.pods(ctx, s.nodes.selector())
		for _, p := range now {
			if slices.ContainsFunc(old, func(o pod) bool { return o.Meta.UID == p.Meta.UID }) {
				return "the old " + p.Meta.Name + " is still there", err
			}
		}
		return "", err
	})
}

func otherIPs(before, after []pod) int {
	n := 0
	for _, b := range before {
		for _, a := range after {
			if a.Meta.Name == b.Meta.Name && a.Status.PodIP != b.Status.PodIP {
				n++
			}
		}
	}
	return n
}

// scale gives the object servers factor times the replicas that they were installed with.
func (s *testRun) scale(ctx context.Context, factor int) (string, error) {
	replicas := factor * s.servers.Spec.Replicas
	_, err := s.kube.run(ctx, "scale", s.servers.ref(), fmt.Sprintf("--replicas=%d", replicas))
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("to %d", replicas), s.ready(ctx)
}
