// Command e2e, built as bin/story, is the end-to-end test on Kubernetes.  It installs pyro-cluster in the cluster of
// KUBECONFIG, and puts it through updates, kills, a node crash, drains and scaling, while a load
// test makes calls and names are registered.  It then does much the same to the Python banks of
// examples/kubernetes, and restores a backup.  Last it installs both charts with mTLS and an ACL,
// and with a bank in each language.  It prints what callers noticed.  It exits with 1 if a call failed in a planned
// step, or if a registration or a deposit was lost or doubled in any step.  Duplicates among the load test's calls
// are not checked, because a pod takes its ledger with it.
//
// "make test-kube" runs it.  It needs cert-manager in the namespace cert-manager, the history of git, kubectl, podman
// (or ENGINE=docker), three schedulable machines, a default StorageClass, and permission to create namespaces and a
// ClusterIssuer, and to cordon.  On a shared cluster, note that it cordons two machines briefly, and that NODE_CRASH
// takes down everything on one.  It undoes both, also after Ctrl-C.  With a kind cluster of three workers:
//
//	export IMAGE_LOAD='kind load image-archive %s' NODE_CRASH='docker kill %s' NODE_START='docker start %s' \
//	    POD_KILL='docker exec %s crictl stop --timeout 0 %s'
//	make test-kube STORY='-out story'
//
// The %s stand for the image archive, the machine, and the machine and container id.  Without NODE_CRASH that step is
// skipped, and without POD_KILL the pod is deleted gracefully.  For a registry, pass -image, -released-image and
// -bank-registry.  "bin/story -h" lists all flags.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// cleanupTimeout limits each step of the cleanup.
const cleanupTimeout = 2 * time.Minute

// options holds the flags and environment variables.
type options struct {
	kubectl   string // program
	manifests string // folder of a kustomization
	image     string // empty keeps the image of the manifests
	archive   string
	namespace string
	out       string // folder for results; empty: none
	work      string
	only      []string
	rate      float64       // calls a second
	names     float64       // registrations a second, at most
	limit     time.Duration // timeout of each wait
	keep      bool

	bankArchives  []string
	bankRegistry  string
	releasedImage string

	imageLoad, nodeCrash, nodeStart, podKill command
}

func main() {
	ctx, restore := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, restore) // a second signal ends it at once
	err := run(ctx, os.Args[1:], os.Getenv, os.Stdout, os.Stderr)
	if err == nil || errors.Is(err, flag.ErrHelp) {
		return
	}
	fmt.Fprintln(os.Stderr, "story:", strings.Join(strings.Fields(err.Error()), " "))
	if errors.Is(err, errUsage) {
		os.Exit(2)
	}
	os.Exit(1)
}

var errUsage = errors.New("wrong usage")

func parseOptions(args []string, getenv func(string) string, stderr io.Writer) (options, error) {
	var o options
	var only string
	f := flag.NewFlagSet("story", flag.ContinueOnError)
	f.SetOutput(stderr)
	f.StringVar(&o.kubectl, "kubectl", "kubectl", "`program` to use; it finds the cluster as always, by KUBECONFIG for instance")
	f.StringVar(&o.manifests, "manifests", "deploy/k8s/e2e", "folder of the kustomization to install")
	f.StringVar(&o.image, "image", "", "image of all containers, if not that of the manifests")
	f.StringVar(&o.archive, "archive", "", "archive of the image, for IMAGE_LOAD")
	f.Func("bank-archive", "`archive` of a bank's image, for IMAGE_LOAD; repeat it for each", func(path string) error {
		o.bankArchives = append(o.bankArchives, path)
		return checkFile("-bank-archive", path)
	})
	f.StringVar(&o.bankRegistry, "bank-registry", "localhost", "`registry` with the images bank:1, readme-bank:1, stock-bank:1 and go-bank:1")
	f.StringVar(&o.releasedImage, "released-image", "localhost/pyro-cluster:released", "image of the last release, as in "+released+"image.tar")
	f.StringVar(&o.namespace, "namespace", "pyro-story", "namespace to make, and to remove in the end; those of the charts begin with it")
	f.StringVar(&o.out, "out", "", "folder for the table (story.md, story.json), the load test's report, and diagnostics after a failure")
	f.StringVar(&o.work, "work", "add=3,echo:1KiB=1", "what is called, as \"pyro-cluster loadtest run --work\" takes it")
	f.StringVar(&only, "only", "", "run these `steps` alone, by commas")
	f.Float64Var(&o.rate, "rate", 200, "calls a second")
	f.Float64Var(&o.names, "names", 25, "registrations a second, at most")
	f.DurationVar(&o.limit, "limit", 5*time.Minute, "how long to wait for anything")
	f.BoolVar(&o.keep, "keep", false, "do not remove the namespace in the end")
	if err := f.Parse(args); err != nil {
		if errors.Is(err, flag.ErrHelp) {
			return o, err
		}
		return o, fmt.Errorf("%w: %w", errUsage, err)
	}
	if only != "" {
		o.only = strings.Split(only, ",")
	}
	if err := o.check(f.Args()); err != nil {
		return o, fmt.Errorf("%w: %w", errUsage, err)
	}
	if err := o.commands(getenv); err != nil {
		return o, fmt.Errorf("%w: %w", errUsage, err)
	}
	return o, nil
}

// Bounds that keep a typo from taking a cluster down.
const (
	maxRate  = 100_000
	maxNames = 1000
)

func (o *options) check(args []string) error {
	switch {
	case len(args) > 0:
		return fmt.Errorf("got the argument %q, want flags alone", args[0])
	case !(o.rate > 0 && o.rate <= maxRate):
		return fmt.Errorf("-rate is %g: give 1 to %d", o.rate, maxRate)
	case !(o.names > 0 && o.names <= maxNames):
		return fmt.Errorf("-names is %g: give 1 to %d", o.names, maxNames)
	case o.limit < 10*time.Second:
		return fmt.Errorf("-limit is %v: give 10s or more", o.limit)
	case o.namespace == "" || o.namespace == "default" || strings.HasPrefix(o.namespace, "kube-"):
		return fmt.Errorf("-namespace is %q: it is removed in the end, so give one of the story's own", o.namespace)
	}
	_, err := chosen((&testRun{}).steps(), o.only)
	return err
}

func (o *options) commands(getenv func(string) string) error {
	for _, c := range []struct {
		to       *command
		variable string
		of       []string
	}{
		{&o.imageLoad, "IMAGE_LOAD", []string{"the archive"}},
		{&o.nodeCrash, "NODE_CRASH", []string{"the node"}},
		{&o.nodeStart, "NODE_START", []string{"the node"}},
		{&o.podKill, "POD_KILL", []string{"the node", "the container's id"}},
	} {
		var err error
		if *c.to, err = parseCommand(c.variable, getenv(c.variable), c.of...); err != nil {
			return err
		}
	}
	if o.imageLoad.text == "" {
		return nil
	}
	if o.archive == "" {
		return errors.New("IMAGE_LOAD without -archive: name the image's archive")
	}
	return checkFile("-archive", o.archive)
}

// run is the whole program.  It undoes its changes to the cluster before it returns, even after an
// error.
func run(ctx context.Context, args []string, getenv func(string) string, stdout, stderr io.Writer) error {
	opts, err := parseOptions(args, getenv, stderr)
	if err != nil {
		return err
	}
	if opts.out != "" {
		if err := os.MkdirAll(opts.out, 0o755); err != nil {
			return err
		}
	}
	kube, version, err := findKubectl(ctx, opts.kubectl, opts.namespace)
	if err != nil {
		return err
	}
	s := &testRun{opts: opts, kube: kube, out: stderr, began: time.Now()}
	s.registry = newRegistrar(time.Duration(float64(time.Second)/opts.names), 2*registerTimeout, func(ctx context.Context) (*stream, error) {
		return s.observer.registerStream(ctx)
	})
	res := &result{Started: s.began.UTC(), Kubernetes: version, Rate: opts.rate, Names: opts.names, Doubts: []string{}}
	report, err := s.play(ctx, res)
	res.evaluate(err)
	if !res.OK && len(s.namespaces) > 0 {
		s.sayDiagnosed(ctx)
	}
	return errors.Join(err, res.err(), s.save(res, report, stdout), s.cleanUp(ctx))
}

// play installs the cluster and runs the steps.  It returns the load test's report, or nil if the
// load test did not finish.
func (s *testRun) play(ctx context.Context, res *result) (report json.RawMessage, err error) {
	steps, err := chosen(s.steps(), s.opts.only)
	if err != nil {
		return nil, err
	}
	if err := s.chooseWatch(ctx, res); err != nil {
		return nil, fmt.Errorf("install: %w", err)
	}
	chartSteps := withCharts.of(steps)
	if len(chartSteps) > 0 {
		if err := s.checkChartNeeds(ctx); err != nil {
			return nil, err
		}
	}
	res.Image = s.nodeImage()
	if needsManifests := len(chartSteps) < len(steps); needsManifests {
		if report, err = s.playManifests(ctx, steps, res); err != nil {
			return report, err
		}
	}
	return report, s.playBanks(ctx, step{name: "install the charts", planned: true, run: s.installCharts}, chartSteps, res)
}

// playManifests runs the parts that use kustomize.
func (s *testRun) playManifests(ctx context.Context, steps []step, res *result) (json.RawMessage, error) {
	if err := s.install(ctx, res); err != nil {
		return nil, fmt.Errorf("install: %w", err)
	}
	res.Image = s.servers.Spec.Template.Spec.Containers[0].Image
	if err := s.tell(ctx, s.observer, withLoadTest.of(steps), res); err != nil {
		return nil, err
	}
	report, err := s.observer.end(ctx, s.opts.limit)
	if err != nil {
		return nil, err
	}
	if res.Doubts, err = doubtsIn(report); err != nil {
		return report, err
	}
	return report, s.playBanks(ctx, step{name: "install the banks", planned: true, run: s.installBanks}, withBanks.of(steps), res)
}

// cleanUp undoes the test's changes, even after Ctrl-C.
func (s *testRun) cleanUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Duration(1+len(s.namespaces))*cleanupTimeout)
	defer cancel()
	return s.putRight(ctx)
}

// sayDiagnosed saves diagnostics and prints their location.  It must run before cleanUp removes the
// namespace.
func (s *testRun) sayDiagnosed(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	dir := filepath.Join(s.opts.out, "diagnostics")
	if s.opts.out == "" {
		var err error
		if dir, err = os.MkdirTemp("", "story-diagnostics-"); err != nil {
			s.say("no diagnostics: %v", err)
			return
		}
	}
	for _, k := range s.namespaces {
		if err := k.diagnose(ctx, filepath.Join(dir, k.namespace)); err != nil {
			s.say("diagnostics are not complete: %v", err)
		}
	}
	s.say("events, objects and logs are in %s", dir)
}

// save prints the table, and writes the results to files.
func (s *testRun) save(res *result, report json.RawMessage, stdout io.Writer) error {
	if err := res.writeTable(stdout); err != nil || s.opts.out == "" {
		return err
	}
	errs := []error{
		writeFile(filepath.Join(s.opts.out, "story.json"), res.writeJSON),
		writeFile(filepath.Join(s.opts.out, "story.md"), res.writeMarkdown),
	}
	if report != nil {
		errs = append(errs, os.WriteFile(filepath.Join(s.opts.out, "loadtest.json"), report, 0o644))
	}
	return errors.Join(errs...)
}

func writeFile(path string, write func(io.Writer) error) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	return errors.Join(write(f), f.Close())
}
