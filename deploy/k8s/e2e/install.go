package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"
)

// wantNodes is the number of schedulable Kubernetes nodes needed: one for each pyro-cluster node.
const wantNodes = 3

// install deploys the cluster, then starts the load.  It appends its row to res.
func (s *testRun) install(ctx context.Context, res *result) error {
	began := time.Now()
	r := &row{Step: "install"}
	res.Steps = append(res.Steps, r)
	if err := s.apply(ctx); err != nil {
		return err
	}
	s.say("waiting until %s and %s are ready", s.nodes.ref(), s.servers.ref())
	if err := s.ready(ctx); err != nil {
		return err
	}
	r.Seconds = time.Since(began).Seconds()
	return s.observe(ctx)
}

// chooseWatch chooses the Kubernetes node for the observer.  It prefers a node that runs the
// cluster's DNS: the observer's node is never crashed, and DNS outages are not under test.
func (s *testRun) chooseWatch(ctx context.Context, res *result) error {
	nodes, err := s.kube.nodes(ctx)
	if err != nil {
		return err
	}
	nodes = slices.DeleteFunc(nodes, func(n kubeNode) bool { return !n.takesPods() })
	res.Nodes = len(nodes)
	if len(nodes) < wantNodes {
		return fmt.Errorf("%d nodes of Kubernetes take pods, want %d: add some, or uncordon them", len(nodes), wantNodes)
	}
	var dns list[pod]
	if err := s.kube.get(ctx, &dns, "get", "pods", "--namespace=kube-system", "--selector=k8s-app=kube-dns"); err != nil {
		return err
	}
	s.watch = watchOf(nodes, dns.Items)
	return nil
}

func watchOf(nodes []kubeNode, dns []pod) string {
	for _, n := range nodes {
		if slices.ContainsFunc(dns, func(p pod) bool { return p.Spec.NodeName == n.Meta.Name }) {
			return n.Meta.Name
		}
	}
	return nodes[0].Meta.Name
}

// apply loads the image and applies the manifests in a namespace of the test's own.
func (s *testRun) apply(ctx context.Context) error {
	if err := s.loadImages(ctx, s.opts.archive); err != nil {
		return err
	}
	manifests, err := s.kube.run(ctx, "kustomize", s.opts.manifests)
	if err != nil {
		return err
	}
	if s.opts.image != "" {
		manifests = withImage(manifests, s.opts.image)
	}
	if err := s.createNamespace(ctx, s.kube); err != nil {
		return err
	}
	if _, err := s.kube.feed(ctx, strings.NewReader(manifests), "apply", "--filename=-"); err != nil {
		return err
	}
	if s.nodes, err = s.kube.one(ctx, "statefulset"); err != nil {
		return err
	}
	if s.servers, err = s.kube.one(ctx, "deployment"); err != nil {
		return err
	}
	if s.servers.flag("group") == "" || s.servers.flag("ns") == "" {
		return fmt.Errorf("%s has no --group or no --ns among its arguments", s.servers.ref())
	}
	return nil
}

// loadImages gives archives to IMAGE_LOAD.  Without that command, the cluster pulls the images.
func (s *testRun) loadImages(ctx context.Context, archives ...string) error {
	if s.opts.imageLoad.text == "" {
		return nil
	}
	for _, archive := range archives {
		s.say("loading %s", archive)
		if err := s.opts.imageLoad.run(ctx, archive); err != nil {
			return err
		}
	}
	return nil
}

// createNamespace makes the namespace of k, which the cleanup removes.
func (s *testRun) createNamespace(ctx context.Context, k kubectl) error {
	s.say("installing in namespace %s", k.namespace)
	if _, err := k.run(ctx, "create", "namespace", k.namespace); err != nil {
		// The command tells this failure from others only by its text.
		if strings.Contains(err.Error(), "already exists") {
			return fmt.Errorf("namespace %s exists: remove it, or choose another one with -namespace", k.namespace)
		}
		return err
	}
	s.namespaces = append(s.namespaces, k)
	if !s.opts.keep {
		s.onUndo("removing namespace "+k.namespace, func(ctx context.Context) error {
			// Kubernetes keeps a namespace for half of the longest grace period of the pods that it finds there.
			_, stopErr := k.run(ctx, "delete", "statefulsets", "--all", "--cascade=foreground", "--timeout="+(cleanupTimeout/2).String())
			_, err := k.run(ctx, "delete", "namespace", k.namespace, "--wait", "--timeout="+cleanupTimeout.String())
			return errors.Join(stopErr, err)
		})
	}
	return nil
}

var imageLine = regexp.MustCompile(`(?m)^( *(?:- )?image: ).*$`)

// withImage puts an image into all containers of manifests.
func withImage(manifests, image string) string {
	quoted, _ := json.Marshal(image) // a JSON string is valid YAML
	return imageLine.ReplaceAllString(manifests, "${1}"+strings.ReplaceAll(string(quoted), "$", "$$"))
}

// observe starts the load.
func (s *testRun) observe(ctx context.Context) error {
	s.observer = observer{s.kube, s.servers.flag("ns")}
	text, err := observerValues{
		Name: observerName, Node: s.watch, Image: s.servers.Spec.Template.Spec.Containers[0].Image, Group: s.servers.flag("group"), NS: s.observer.ns,
		Work: s.opts.work, Rate: s.opts.rate, Timeout: callTimeout, Control: controlAddress,
	}.manifest()
	if err != nil {
		return err
	}
	s.say("starting the load on %s: %g calls a second", s.watch, s.opts.rate)
	if _, err := s.kube.feed(ctx, strings.NewReader(text), "apply", "--filename=-"); err != nil {
		return err
	}
	err = waitFor(ctx, s.opts.limit, "pod "+observerName, func(ctx context.Context) (string, error) {
		var p pod
		err := s.kube.get(ctx, &p, "get", "pod", observerName)
		if err == nil && p.Status.Phase == "Failed" {
			return "it failed", nil
		}
		if err == nil && !p.ready() {
			return "it is not ready", nil
		}
		return "", err
	})
	if err != nil {
		return err
	}
	return waitFor(ctx, s.opts.limit, "the load", func(ctx context.Context) (string, error) {
		_, err := s.observer.begin(ctx, "begin")
		return "", err
	})
}

// checkFile checks that the path in a flag exists, and is not a directory.
func checkFile(flag, path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return fmt.Errorf("%s: %w", flag, err)
	}
	if info.IsDir() {
		return errors.New(flag + ": " + path + " is a folder")
	}
	return nil
}
