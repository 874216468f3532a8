package loadtest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/certs"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/servant"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testcert"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

// held reports whether every condition of the SLO holds, and no fault ended the run.  Whether the
// rate was kept is for machines that have time.
func held(rep *report.Report) bool {
	cut := slices.ContainsFunc(rep.Problems, func(p string) bool { return strings.HasPrefix(p, "cut short") })
	return !cut && !slices.ContainsFunc(rep.SLO, func(c report.Check) bool { return !c.OK })
}

// TestElsewhereTLS: connections with TLS are broken in every way, and calls go on afterwards.
func TestElsewhereTLS(t *testing.T) {
	t.Parallel()
	ca := testcert.New(t, "ours")
	cert, key := ca.Issue(t, "server", "localhost", "127.0.0.1", "::1")
	files, err := certs.Open(certs.Options{Cert: cert, Key: key, CA: ca.File})
	if err != nil {
		t.Fatal(err)
	}
	uri := serveWith(t, servant.Options{Ledger: filepath.Join(t.TempDir(), "ledger"), TLS: files.Server()})
	rep, _ := runOf(t, config(t, func(s *Settings) {
		s.Target, s.Callers, s.Rate, s.Duration, s.Settle = uri.String(), 16, "50", 4*time.Second, 100*time.Millisecond
		s.Nodes.TLSSource, s.Objects.TLSSource = files.Config, files.Config
		s.Fault = []string{"reset:replica@200ms", "cut:replica@400ms", "partition:replica@600ms+200ms", "half-open:replica@1s+200ms", "slow:replica@1400ms+200ms"}
		s.SLO = "twice=0,lost=0,phantom=0"
	}))
	if !held(rep) || len(rep.Faults) != 5 || rep.Total.Failed() == 0 || rep.Phases[len(rep.Phases)-1].Good == 0 {
		t.Errorf("SLO %+v, problems %q, %d faults, %d failed calls; want five that were felt, and successful calls after them", rep.SLO, rep.Problems, len(rep.Faults), rep.Total.Failed())
	}
}

// faultScript is the one by which an operator steers a server: start returns when it serves.
const faultScript = `#!/bin/sh
cd "$(dirname "$0")"
echo "$1 $2" >>actions
case $1 in
start)
	: >out
	setsid %s loadtest serve --alone --host 127.0.0.1 --port $2 --ledger ledger >out 2>&1 </dev/null &
	echo $! >pid
	until grep -q serving out; do sleep 0.02; done;;
*)
	kill -s $1 $(cat pid);;
esac
`

// TestFaultExec: a process that is not a child of the run is paused, killed and started again by
// commands.
func TestFaultExec(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	dir := t.TempDir()
	port, claim, err := spawn.ClaimPort()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { claim.Close() })
	steer := filepath.Join(dir, "steer")
	if err := os.WriteFile(steer, fmt.Appendf(nil, faultScript, e2e.Program(t)), 0o700); err != nil {
		t.Fatal(err)
	}
	do := func(action string) {
		if err := execute(context.Background(), fmt.Sprintf("%s %s %d", steer, action, port), time.Minute); err != nil {
			t.Error(err)
		}
	}
	do("start")
	t.Cleanup(func() { do("KILL") })
	rep, _ := runOf(t, config(t, func(s *Settings) {
		s.Target, s.Callers, s.Rate, s.Duration = "PYRO:loadtest@"+net.JoinHostPort("127.0.0.1", strconv.Itoa(port)), 16, "50", 15*time.Second
		s.Settle, s.SLO = 2*time.Second, "twice=0,lost=0"
		// Far apart, since on a busy machine a command may take seconds.
		s.Fault = []string{"pause:replica@200ms+300ms", "kill:replica@5s+300ms"}
		s.FaultExec = []string{steer + " {signal} {port}", "start=" + steer + " start {port}"}
	}))
	if !held(rep) || len(rep.Faults) != 2 || rep.Phases[len(rep.Phases)-1].Good == 0 {
		t.Errorf("SLO %+v, problems %q, faults %+v; want successful calls after both", rep.SLO, rep.Problems, rep.Faults)
	}
	for _, p := range rep.Phases {
		if p.Name == "during pause:replica" && p.GapMS < 200 {
			t.Errorf("%s: the longest gap was %v ms, want about 300", p.Name, p.GapMS)
		}
	}
	b, err := os.ReadFile(filepath.Join(dir, "actions"))
	if got, want := strings.ReplaceAll(string(b), fmt.Sprintf(" %d\n", port), " "), "start STOP CONT KILL start "; err != nil || got != want {
		t.Errorf("actions: %q, %v, want %q", got, err, want)
	}
}

// TestFaultExecFails: the report has the command and what it said, and what may have been broken
// all the same is mended.
func TestFaultExecFails(t *testing.T) {
	t.Parallel()
	resumed := filepath.Join(t.TempDir(), "resumed")
	rep, _ := runOf(t, config(t, func(s *Settings) {
		s.Target, s.Callers, s.Rate, s.Duration = serveAlone(t, "").String(), 2, "50", 20*time.Second
		s.Fault = []string{"pause:replica@200ms+10s"}
		s.FaultExec = []string{"echo permission; echo denied >&2; exit 7", "resume=touch " + resumed}
	}))
	if text := strings.Join(rep.Problems, ";"); rep.OK || !strings.Contains(text, "exit 7: exit status 7: permission; denied") {
		t.Errorf("ok %v, problems %q, want the output of the command", rep.OK, text)
	}
	if _, err := os.Stat(resumed); err != nil {
		t.Errorf("the target was not resumed: %v", err)
	}
}

func TestExecute(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name, command string
		want          string // in the error; empty for none
	}{
		{"well", "echo all right", ""},
		{"leaves something running", "sleep 3 &", ""},
		{"silent", "exit 3", "exit 3: exit status 3, without output"},
		{"talkative", "yes | head -c 100000; echo the end; exit 1", "; the end"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			err := execute(t.Context(), tt.command, time.Minute)
			if (err == nil) != (tt.want == "") || err != nil && (!strings.Contains(err.Error(), tt.want) || len(err.Error()) > 2*maxOutput) {
				t.Errorf("got %v, want %q", err, tt.want)
			}
		})
	}
}

// TestExecuteTimeout: the error names the timeout, and has the output so far.
func TestExecuteTimeout(t *testing.T) {
	t.Parallel()
	for timeout := 300 * time.Millisecond; ; timeout *= 3 { // a busy machine may not have started the shell yet
		err := execute(t.Context(), "echo begun; sleep 1000 | cat", timeout)
		want := fmt.Sprintf("timed out after %v (--fault-timeout): begun", timeout)
		if err != nil && strings.Contains(err.Error(), want) {
			return
		}
		if timeout > 20*time.Second {
			t.Fatalf("got %v, want %q", err, want)
		}
	}
}

// TestExecuteEndsAll: what a command started ends with it when its time is over.
func TestExecuteEndsAll(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := execute(t.Context(), "sh -c 'sleep 60; :' "+dir+" & wait", 300*time.Millisecond); err == nil {
		t.Error("no error")
	}
	await(t, func() string { return processesOf(t, dir) })
}

// TestFill: what the name server says of others becomes part of a shell command only if it means
// nothing to a shell.
func TestFill(t *testing.T) {
	t.Parallel()
	c, err := parseCommands([]string{`ssh {host} "run {action} -{signal} {name}:{port} {kind}" ${host} { print }`, "start=go {name}"})
	if err != nil {
		t.Fatal(err)
	}
	good := process{"s-1", processServer, "n1.example.org", 7000}
	got, err := c.fill(actionPause, good)
	if want := `ssh n1.example.org "run pause -STOP s-1:7000 server" ${host} { print }`; got != want || err != nil {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
	if got, err := c.fill(actionStart, good); got != "go s-1" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
	if got, err := c.fill(actionStart, process{"::1", processNode, "::1", 1}); got != "go ::1" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
	for _, text := range []string{"", "a b", "a;b", "$(b)", "`b`", "-oProxyCommand=b", "a'", `a"`, "a\nb", "a|b", "a&b", "*", "~", "a\\"} {
		for _, p := range []process{{text, processServer, "h", 1}, {"n", processServer, text, 1}} {
			if got, err := c.fill(actionKill, p); err == nil {
				t.Errorf("%+v became %q", p, got)
			}
		}
	}
}

// TestDryRun: what the faults would do is shown, and not done; a target that there is none of is an
// error.
func TestDryRun(t *testing.T) {
	t.Parallel()
	one, two := serveAlone(t, ""), serveAlone(t, "")
	done := filepath.Join(t.TempDir(), "done")
	dryRun := func(faults ...string) ([]Step, error) {
		return DryRun(t.Context(), config(t, func(s *Settings) {
			s.Target, s.Fault, s.FaultExec = one.String()+","+two.Host+":"+portOf(two), faults, []string{"touch " + done + "{port}{action}"}
		}))
	}
	steps, err := dryRun("pause:replica@1s+2s", "reset:replicas@4s")
	if err != nil {
		t.Fatal(err)
	}
	names := []string{one.String(), two.String()}
	slices.Sort(names)
	var want []Step
	for _, name := range names {
		port := name[strings.LastIndex(name, ":")+1:]
		want = append(want, Step{"pause:replica@1s+2s", "1s", name, 2, "touch " + done + port + "pause"}, Step{"pause:replica@1s+2s", "3s", name, 2, "touch " + done + port + "resume"})
	}
	for _, name := range names {
		want = append(want, Step{"reset:replicas@4s", "4s", name, 1, ""})
	}
	if !slices.Equal(steps, want) {
		t.Errorf("got %+v, want %+v", steps, want)
	}
	if found, err := filepath.Glob(done + "*"); err != nil || len(found) > 0 {
		t.Errorf("the dry run did it: %v, %v", found, err)
	}
	_, err = dryRun("pause:n1@1s+2s", "reset:n2@4s")
	if err == nil || !strings.Contains(err.Error(), "there is no n1") || !strings.Contains(err.Error(), "there is no object server n2") {
		t.Errorf("got %v, want that there is neither n1 nor n2", err)
	}
}

// TestIntact: what this run has stopped or paused is not chosen again before it is back.
func TestIntact(t *testing.T) {
	t.Parallel()
	c := config(t, func(s *Settings) {
		s.Target, s.Fault, s.FaultExec = serveAlone(t, "").String(), []string{"pause:replica@1s+2s"}, []string{"true"}
	})
	target, err := c.open(c.ref, c.NS)
	if err != nil {
		t.Fatal(err)
	}
	defer target.close()
	e := newElsewhere(target)
	names, err := e.candidates(t.Context(), c.faults[0])
	if err != nil {
		t.Fatal(err)
	}
	ended, cancel := context.WithCancelCause(t.Context())
	cancel(errors.New("the run is over"))
	undo, err := e.Inject(ended, c.faults[0], names[0])
	if err != nil {
		t.Fatalf("a command is broken off by the end of the run: %v", err)
	}
	if again, err := e.candidates(t.Context(), c.faults[0]); err == nil {
		t.Errorf("%v can be paused again", again)
	}
	if err := undo(ended); err != nil {
		t.Errorf("undo after the end of the run: %v", err)
	}
	if again, err := e.candidates(t.Context(), c.faults[0]); err != nil || !slices.Equal(again, names) {
		t.Errorf("got %v, %v, want %v again", again, err, names)
	}
}

// TestRestartedBySupervisor: a process that was killed for good can be hit again once it is back.
func TestRestartedBySupervisor(t *testing.T) {
	t.Parallel()
	port, claim, err := spawn.ClaimPort()
	if err != nil {
		t.Fatal(err)
	}
	defer claim.Close()
	address := net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
	c := config(t, func(s *Settings) {
		s.Target, s.Fault, s.FaultExec = "PYRO:shop@"+address, []string{"kill:replica@1s"}, []string{"true"}
	})
	target, err := c.open(c.ref, c.NS)
	if err != nil {
		t.Fatal(err)
	}
	defer target.close()
	e, kill := newElsewhere(target), c.faults[0]
	names, err := e.candidates(t.Context(), kill)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := e.Inject(t.Context(), kill, names[0]); err != nil {
		t.Fatal(err)
	}
	if again, err := e.candidates(t.Context(), kill); err == nil {
		t.Errorf("%v can be killed while it is down", again)
	}
	if got := e.outage(t.Context()); got != "no server" {
		t.Errorf("the only server is down, and the outage is %q", got)
	}
	restarted, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer restarted.Close()
	if got := e.outage(t.Context()); got != "" {
		t.Errorf("the server is back, and the outage is %q", got)
	}
	if again, err := e.candidates(t.Context(), kill); err != nil || !slices.Equal(again, names) {
		t.Errorf("got %v, %v, want %v again", again, err, names)
	}
}

func TestPartitionByCommands(t *testing.T) {
	t.Parallel()
	uri := serveAlone(t, "")
	settings := func(commands ...string) func(*Settings) {
		return func(s *Settings) {
			s.Target, s.Fault, s.FaultExec = uri.String(), []string{"partition:replica@1s+2s"}, commands
		}
	}
	for want, commands := range map[string][]string{
		"cut " + portOf(uri) + ";join heal;": {"any {action}", "partition=cut {port}", "heal=join {action}"},
		";":                                  {"any {action}"}, // the proxy injects it
	} {
		cfg := config(t, settings(commands...))
		steps, err := DryRun(t.Context(), cfg)
		got := ""
		for _, step := range steps {
			got += step.Command + ";"
		}
		if err != nil || got != want || cfg.linkFaults() != (want == ";") {
			t.Errorf("%q: got %q, %v; want %q", commands, got, err, want)
		}
	}
	for _, one := range []string{"partition=cut", "heal=join"} {
		s := Defaults()
		settings("any {action}", one)(&s)
		if _, err := s.Config(asText); err == nil || !strings.Contains(err.Error(), "give both") {
			t.Errorf("%s alone: got %v", one, err)
		}
	}
}
