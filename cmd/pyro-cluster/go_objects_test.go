package main

import (
	"context"
	"encoding/json"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/replica"
	"github.com/pyro-cluster/pyro-cluster/server/servertest"
)

// dice has one method that is deterministic, and one that is not.
type dice struct{ Throws int }

func (d *dice) Count() int { d.Throws++; return d.Throws }
func (d *dice) Throw() int { return rand.Int() }

// goSite is a node with the replicas of the Go object "Dice".
type goSite struct {
	t    *testing.T
	node *servertest.Node
}

func newGoSite(t *testing.T) *goSite { return &goSite{t, servertest.Start(t, 1).Leader()} }

func (s *goSite) cli(args ...string) result {
	s.t.Helper()
	return cli(s.t, append(args, "--ns", s.node.Addr())...)
}

// await repeats a command until its output has all the texts.  Runs of spaces count as one.
func (s *goSite) await(command string, texts ...string) {
	s.t.Helper()
	for end := time.Now().Add(deadline); ; time.Sleep(50 * time.Millisecond) {
		r := s.cli(strings.Fields(command)...)
		output := strings.Join(strings.Fields(r.stdout), " ")
		if !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(output, text) }) {
			return
		}
		if time.Now().After(end) {
			s.t.Fatalf("%s: got %+v, want %q", command, r, texts)
		}
	}
}

func (s *goSite) serve(run func(context.Context, naming.ServeOptions) error) (uri string, stop func()) {
	s.t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	ready, ended := make(chan python.URI, 1), make(chan error, 1)
	go func() {
		ended <- run(ctx, naming.ServeOptions{
			Nodes: []string{s.node.Addr()}, Group: &naming.JoinOptions{},
			Client: naming.ClientOptions{Logger: slog.New(slog.DiscardHandler)},
			Ready:  func(uris map[string]python.URI) { ready <- uris["Dice"] },
		})
	}()
	select {
	case err := <-ended:
		cancel()
		s.t.Fatal(err)
	case u := <-ready:
		uri = u.String()
	}
	stop = sync.OnceFunc(func() { cancel(); <-ended })
	s.t.Cleanup(stop)
	return uri, stop
}

func (s *goSite) start(build string, isPrimary bool) (uri string, stop func()) {
	s.t.Helper()
	return s.serve(func(ctx context.Context, opts naming.ServeOptions) error {
		return replica.Serve(ctx, "Dice", new(dice), replica.Options{ServeOptions: opts, Version: build, Primary: isPrimary, Logger: opts.Client.Logger})
	})
}

// startWaiting starts a member that keeps a standing.
func (s *goSite) startWaiting(standing builds.Standing) (uri string, stop func()) {
	s.t.Helper()
	return s.serve(func(ctx context.Context, opts naming.ServeOptions) error {
		return naming.Serve(builds.WithStanding(ctx, func() builds.Standing { return standing }), map[string]any{"Dice": new(dice)}, opts)
	})
}

func (s *goSite) inspectBackup() string {
	s.t.Helper()
	file := filepath.Join(s.t.TempDir(), "backup")
	s.await("backup save " + file + " --no-events")
	return must(s.t, "backup", "inspect", file)
}

func TestCommandsFollowAGoDeployment(t *testing.T) {
	t.Parallel()
	s := newGoSite(t)
	old, stopOld := s.start("v1", false)
	next, stopNext := s.start("v2", false)

	s.await("replicate status Dice", old+" serving v1", next+" standby v2", "Go object in active mode")
	s.await("replicate list", "Dice Go, active mode; serving: v1; standby: v2")
	s.await("replicate list -o json", `"Dice"`)
	s.await("ns members Dice", "standby build v2 waits to take over")
	s.await("status", "All is well")
	s.await("call PYRONAME:Dice count", "1")
	if got := s.inspectBackup(); !strings.Contains(got, "that build v1 ran up to offset") || !strings.Contains(got, builds.AcceptReplay+"=Dice:") {
		t.Errorf("a backup with a tail: got %s", got)
	}
	for _, command := range []string{"end", "end --force", "state", "save", "skip", "rewrite", "--mode active"} {
		r := s.cli(slices.Concat([]string{"replicate"}, strings.Fields(command), []string{"Dice"})...)
		if r.code == env.ExitOK || !strings.Contains(r.stderr, "Dice is a replicated Go object") {
			t.Errorf("replicate %s: got %+v", command, r)
		}
	}

	if r := s.cli("ns", "drain", "Dice", old); r.code != env.ExitOK {
		t.Fatalf("draining the last replica of the old build: %+v", r)
	}
	s.await("replicate status Dice", next+" serving v2")
	s.await("call PYRONAME:Dice count", "2")
	stopOld()
	stopNext()
	s.await("replicate status Dice", "no replica is running")
	if got := s.inspectBackup(); strings.Contains(got, "No snapshot") || strings.Contains(got, "lacks") {
		t.Errorf("a backup after a graceful stop: got %s", got)
	}
	s.start("v3", false)
	s.await("call PYRONAME:Dice count", "3")
}

func TestStatusOfBlockedGoReplicas(t *testing.T) {
	t.Parallel()
	s := newGoSite(t)
	_, stop := s.start("v1", false)
	stop()
	blocked, _ := s.startWaiting(builds.Standing{Build: "v2", Obstacle: builds.Tail{Build: "v1", Last: 9}.Obstacle()})
	s.await("ns members Dice", "blocked build v2: no snapshot has")
	s.await("replicate status Dice", blocked+" blocked v2")
	s.await("status", "No replica serves Dice", builds.AcceptReplay+"=Dice:9")
	var status diagnosis.Status
	if err := json.Unmarshal([]byte(s.cli("status", "-o", "json").stdout), &status); err != nil || len(status.Problems) != 1 {
		t.Errorf("got %+v, %v, want one problem", status.Problems, err)
	}

	standby, _ := s.startWaiting(builds.Standing{Build: "v3"})
	for range 20 {
		if r := s.cli("ns", "lookup", "Dice"); !strings.Contains(r.stdout, standby) {
			t.Fatalf("got %+v, want the standby %s", r, standby)
		}
	}
	for want := 1; want <= 10; want++ {
		if r := s.cli("call", "PYRONAME:Dice", "count"); strings.TrimSpace(r.stdout) != strconv.Itoa(want) {
			t.Fatalf("got %+v, want call %d of the standby", r, want)
		}
	}
}

func TestStatusReportsGoReplicasThatDisagree(t *testing.T) {
	t.Parallel()
	s := newGoSite(t)
	s.start("v1", false)
	s.start("v1", false)
	s.await("call PYRONAME:Dice throw")
	s.await("status -o json", `"condition": "replicas_disagree"`)
	s.await("replicate status Dice", "not deterministic")
}

func TestReplicateStatusShowsAGoPrimary(t *testing.T) {
	t.Parallel()
	s := newGoSite(t)
	primary, _ := s.start("v1", true)
	standby, _ := s.start("v2", true)
	s.await("replicate status Dice", primary+" primary v1", standby+" standby v2", "in primary mode")
	s.await("replicate status Dice -o json", `"language": "go"`, `"mode": "primary"`, `"build": "v2"`)
}
