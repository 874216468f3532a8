package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"strings"
)

const (
	nodesChart   = "deploy/k8s/chart"
	serversChart = "deploy/k8s/server-chart"
	chartValues  = "deploy/k8s/e2e/charts/"

	goBank = "go-bank" // the release and the replicated object of ./gobank
)

// helm runs Helm in the namespace of k.
func (k kubectl) helm(ctx context.Context, args ...string) error {
	out, err := exec.CommandContext(ctx, "helm", append([]string{"--namespace", k.namespace}, args...)...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("helm %s: %w: %s", strings.Join(args[:2], " "), err, bytes.TrimSpace(out))
	}
	return nil
}

// checkChartNeeds finds what the charts' steps lack, before the other steps take a quarter of an hour.
func (s *testRun) checkChartNeeds(ctx context.Context) error {
	if _, err := exec.LookPath("helm"); err != nil {
		return err
	}
	if _, err := s.kube.run(ctx, "get", "clusterissuers.cert-manager.io"); err != nil {
		return fmt.Errorf("the steps chart-… need cert-manager: install it, or choose other steps with -only: %w", err)
	}
	return nil
}

func (s *testRun) nodeImage() string { return cmp.Or(s.opts.image, "localhost/pyro-cluster:devel") }

// installCharts follows docs/operate/kubernetes.md.  The test goes on in the new namespace.
func (s *testRun) installCharts(ctx context.Context) (_ string, err error) {
	if err := s.loadImages(ctx, append([]string{s.opts.archive}, s.opts.bankArchives...)...); err != nil {
		return "", err
	}
	if s.kube, err = s.restrictedNamespace(ctx, "charts"); err != nil {
		return "", err
	}
	err = s.kube.helm(ctx, "install", "broker", nodesChart, "--set=image="+s.nodeImage(),
		"--values="+nodesChart+"/values-production.yaml", "--values="+chartValues+"broker.yaml")
	if err != nil {
		return "", err
	}
	if err := s.installServers(ctx, s.kube, "bank", "--set-string=podLabels."+testLabel); err != nil {
		return "", err
	}
	if s.nodes, err = s.kube.one(ctx, "statefulset"); err != nil {
		return "", err
	}
	if s.servers, err = s.kube.one(ctx, "deployment"); err != nil {
		return "", err
	}
	inGo, err := s.installGoBank(ctx)
	if err != nil {
		return "", err
	}
	s.banks = []workload{s.servers, inGo}
	if err := s.installServers(ctx, s.kube, "shop", "--values="+chartValues+"shop.yaml", pythonCommand(callersSource, "bank", goBank)); err != nil {
		return "", err
	}
	return "", s.awaitCallers(ctx, "deployment/shop")
}

func (s *testRun) installGoBank(ctx context.Context) (bank workload, err error) {
	err = s.installServers(ctx, s.kube, goBank, "--set=image="+s.opts.bankRegistry+"/go-bank:1", "--set-string=podLabels."+testLabel)
	if err == nil {
		err = s.kube.get(ctx, &bank, "get", "deployment", goBank)
	}
	return bank, err
}

// restrictedNamespace makes a further namespace, which enforces the Pod Security level "restricted".
func (s *testRun) restrictedNamespace(ctx context.Context, suffix string) (kubectl, error) {
	k := kubectl{s.kube.path, s.opts.namespace + "-" + suffix}
	if err := s.createNamespace(ctx, k); err != nil {
		return k, err
	}
	_, err := k.run(ctx, "label", "namespace", k.namespace, "pod-security.kubernetes.io/enforce=restricted")
	return k, err
}

// installServers installs the servers' chart, by default with the README's bank, and waits for its pods.
func (s *testRun) installServers(ctx context.Context, k kubectl, release string, flags ...string) error {
	install := []string{"install", release, serversChart, "--set=certManager.enabled=true",
		"--set=image=" + s.opts.bankRegistry + "/readme-bank:1", "--wait", "--timeout=" + s.opts.limit.String()}
	return k.helm(ctx, append(install, flags...)...)
}

// upgrade changes some values of a release, and waits for its pods.
func (s *testRun) upgrade(ctx context.Context, k kubectl, release, chart string, flags ...string) error {
	upgrade := []string{"upgrade", release, chart, "--reuse-values", "--wait", "--timeout=" + s.opts.limit.String()}
	return k.helm(ctx, append(upgrade, flags...)...)
}

// pythonCommand returns the flag of Helm with which pods run a Python program.
func pythonCommand(source string, args ...string) string {
	command, _ := json.Marshal(append([]string{"python", "-c", source}, args...)) // strings always encode
	return "--set-json=command=" + string(command)
}

// refusedWith checks that an attempt has failed for the expected reason, and not by accident.
func refusedWith(err error, reason, attempt string) error {
	if err == nil || !strings.Contains(err.Error(), reason) {
		return fmt.Errorf("%s: got the error %v, want one with %q", attempt, err, reason)
	}
	return nil
}
