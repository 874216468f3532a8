package main

import (
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"time"
)

//go:embed bank/callers.py
var callersSource string

const callersPod = "story-callers"

// callersOverrides requests CPU for the callers.  On a busy machine, a pod without a request gets so
// little that its calls time out.
const callersOverrides = `{"spec": {"terminationGracePeriodSeconds": 1,
	"containers": [{"name": "` + callersPod + `", "resources": {"requests": {"cpu": "200m"}}}]}}`

// bankNames are the Deployments of examples/kubernetes, and their replicated objects.
var bankNames = []string{"bank", "stock-bank"}

// playBanks installs banks, and runs steps while Python callers make deposits.
func (s *testRun) playBanks(ctx context.Context, install step, steps []step, res *result) error {
	if len(steps) == 0 {
		return nil
	}
	for _, st := range append([]step{install}, steps...) {
		s.say("%s", st.name)
		began := time.Now()
		note, err := st.run(ctx)
		if err == nil {
			err = s.ready(ctx)
		}
		r := bankRow{Step: st.name, Planned: st.planned, Note: note, Seconds: time.Since(began).Seconds()}
		if err == nil {
			r.tally, err = s.audit(ctx)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", st.name, err)
		}
		s.say("  %.1f s, %d deposits, %d failed, %d lost, %d doubled, longest call %s", r.Seconds, r.Acknowledged, r.Failed, r.Lost, r.Doubled, millis(r.LongestMS))
		res.BankSteps = append(res.BankSteps, r)
	}
	return nil
}

func (s *testRun) installBanks(ctx context.Context) (string, error) {
	if err := s.loadImages(ctx, s.opts.bankArchives...); err != nil {
		return "", err
	}
	if err := s.applyKustomization(ctx, "e2e/bank"); err != nil {
		return "", err
	}
	s.banks = make([]workload, len(bankNames))
	for i, name := range bankNames {
		if err := s.kube.get(ctx, &s.banks[i], "get", "deployment", name); err != nil {
			return "", err
		}
	}
	if err := s.ready(ctx); err != nil {
		return "", err
	}
	// The pod lacks testLabel, so drains spare it.
	run := []string{"run", callersPod, "--image=" + s.banks[0].Spec.Template.Spec.Containers[0].Image, "--restart=Never",
		"--override-type=strategic", "--overrides=" + callersOverrides, "--env=PCLUSTER_NS=" + s.servers.flag("ns"), "--command", "--", "python", "-c", callersSource}
	if _, err := s.kube.run(ctx, append(run, bankNames...)...); err != nil {
		return "", err
	}
	return "", s.awaitCallers(ctx, callersPod)
}

// awaitCallers waits for the callers in a pod or Deployment, which the test uses from then on.
func (s *testRun) awaitCallers(ctx context.Context, where string) error {
	s.callers = where
	return waitFor(ctx, s.opts.limit, "the Python callers", func(ctx context.Context) (string, error) {
		_, err := s.tellCallers(ctx, "pause") // the audit of this step resumes them
		return "", err
	})
}

// applyKustomization applies a directory below deploy/k8s, with the images of this run.
func (s *testRun) applyKustomization(ctx context.Context, dir string) error {
	text, err := s.kube.run(ctx, "kustomize", filepath.Join("deploy/k8s", dir))
	if err != nil {
		return err
	}
	text = strings.NewReplacer(
		"image: localhost/pyro-cluster:devel", "image: "+s.nodes.Spec.Template.Spec.Containers[0].Image,
		"image: localhost/", "image: "+s.opts.bankRegistry+"/",
	).Replace(text)
	_, err = s.kube.feed(ctx, strings.NewReader(text), "apply", "--filename=-")
	return err
}

// tellCallers calls a method of the class Control in bank/callers.py, and returns its result as JSON.
func (s *testRun) tellCallers(ctx context.Context, method string) (string, error) {
	return s.kube.run(ctx, "exec", s.callers, "--", "pyro-cluster", "call", "PYRO:callers@"+controlAddress, method,
		"--tls-ca=", "--tls-cert=", "--tls-key=", "--output=json", "--timeout="+s.opts.limit.String())
}

// audit has every caller check its balance, and returns what they saw since the last audit.
func (s *testRun) audit(ctx context.Context) (sum tally, err error) {
	out, err := s.tellCallers(ctx, "audit")
	if err != nil {
		return sum, err
	}
	var each []tally
	if err := json.Unmarshal([]byte(out), &each); err != nil {
		return sum, fmt.Errorf("the callers' audit: %w", err)
	}
	for _, t := range each {
		sum.add(t)
	}
	return sum, nil
}

// onNode runs the command line in the first node's pod, and decodes its output.
func (s *testRun) onNode(ctx context.Context, into any, args ...string) error {
	return s.kube.get(ctx, into, append([]string{"exec", s.nodes.Meta.Name + "-0", "--", program}, args...)...)
}
