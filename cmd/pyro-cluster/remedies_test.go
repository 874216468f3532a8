package main

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
	"github.com/pyro-cluster/pyro-cluster/server"
)

// remedy is one way in which an operator follows the advice of the status.
type remedy struct {
	name string
	// kind is the condition that the status reports.  It is empty for a problem of a node itself.
	kind string
	// command is how the command begins that the advice must name, and that play runs.  It is empty if
	// the remedy is no command.  A note, which has no kind in the output, is recognized by it.
	command string
	// mentions recognizes a note that names no command.
	mentions  string
	nodes     int // 0 means 1
	configure func(*server.Config)
	// play brings the problem about, calls awaitAdvice, and does what the advice says.
	play func(*site)
}

// TestRemediesCoverAllKinds keeps a new kind of problem from going untested.
func TestRemediesCoverAllKinds(t *testing.T) {
	t.Parallel()
	for _, kind := range diagnosis.Kinds {
		isPlayed := slices.ContainsFunc(remedies(), func(r remedy) bool { return r.kind == kind.Name })
		if isExcused := withoutRemedy[kind.Name] != ""; isPlayed == isExcused {
			t.Errorf("%s: want either a scenario in remedies, or a reason in withoutRemedy", kind.Name)
		}
	}
}

// TestRemedies follows each remedy on a cluster of its own.  The problem must end, and all that the
// cluster has acknowledged must still be there.
func TestRemedies(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	// The scenarios mostly wait, some for a minute.  t.Parallel would run only one for each core.
	var playing sync.WaitGroup
	defer playing.Wait()
	starting := make(chan struct{}, 2)
	for _, r := range remedies() {
		playing.Go(func() {
			t.Run(r.name, func(t *testing.T) {
				s := func() *site {
					starting <- struct{}{}
					defer func() { <-starting }()
					return newSite(t, r)
				}()
				r.play(s)
				s.awaitHealth()
				s.checkData()
			})
		})
	}
}

const statusPeriod = 500 * time.Millisecond

// awaitStatus polls the status until it is as wanted.
func (s *site) awaitStatus(what string, isWanted func(*diagnosis.Status) bool) {
	s.t.Helper()
	for end := time.Now().Add(deadline); ; time.Sleep(statusPeriod) {
		r := s.cli("status", "-o", "json")
		var status diagnosis.Status
		if json.Unmarshal([]byte(r.stdout), &status) == nil && isWanted(&status) {
			return
		}
		if time.Now().After(end) {
			s.t.Fatalf("the status does not show %s: %+v", what, r)
		}
	}
}

// adviceIn returns the text of the problem or note that the remedy is for, or "".
func (r *remedy) adviceIn(status *diagnosis.Status) string {
	mark := r.mentions
	if r.command != "" {
		mark = `"pyro-cluster ` + r.command
	}
	for _, p := range status.Problems {
		isOfKind := r.kind != "" && p.Condition == r.kind
		isOfNode := r.kind == "" && strings.Contains(p.Do, mark)
		if isOfKind || isOfNode {
			return p.What + ".  " + p.Do
		}
	}
	for _, note := range status.Notes {
		if mark != "" && strings.Contains(note, mark) {
			return note
		}
	}
	return ""
}

// quotedCommand finds the commands in an advice.
var quotedCommand = regexp.MustCompile(`"pyro-cluster ([^"]+)"`)

// inspections are the commands that an advice may name without a scenario, because they change nothing.
var inspections = []string{"ns members", "events info", "events topics", "replicate status", "cluster members", "top"}

// awaitAdvice waits until the status reports the problem.  Each command in its advice must be an
// inspection that works, or have a scenario.
func (s *site) awaitAdvice() {
	s.t.Helper()
	s.awaitStatus("the problem", func(status *diagnosis.Status) bool {
		s.advice = s.remedy.adviceIn(status)
		return s.advice != ""
	})
	s.checkAdvice()
}

// checkAdvice runs the advised commands that change nothing, and makes sure that the others have a scenario.
func (s *site) checkAdvice() {
	s.t.Helper()
	s.t.Log(s.advice)
	for _, match := range quotedCommand.FindAllStringSubmatch(s.advice, -1) {
		command := match[1]
		begins := func(words string) bool { return words != "" && strings.HasPrefix(command, words) }
		hasScenario := slices.ContainsFunc(remedies(), func(r remedy) bool { return r.kind == s.remedy.kind && begins(r.command) })
		switch {
		case slices.ContainsFunc(inspections, begins):
			s.inspect(command)
		case !hasScenario:
			s.t.Errorf("no scenario follows the advice %q", command)
		}
	}
}

// inspect runs a command that only shows something.
func (s *site) inspect(command string) {
	s.t.Helper()
	args := strings.Fields(command)
	for i, word := range args {
		if isPlaceholder(word) {
			args[i] = s.subject
		}
	}
	if args[0] == "top" {
		args = append(args, "--once")
	}
	// Some of these commands exit with 1 to say that what they show is unhealthy.
	if r := s.cli(args...); r.code > env.ExitFailed || r.stdout == "" {
		s.t.Errorf("the advised %v: %+v", args, r)
	}
}

var isPlaceholder = regexp.MustCompile(`^[A-Z]+$`).MatchString

// tryAdvice runs the remedy's command as the advice prints it.  The values that it does not have
// already replace its placeholders, or else follow it.
func (s *site) tryAdvice(values ...string) result {
	s.t.Helper()
	for _, match := range quotedCommand.FindAllStringSubmatch(s.advice, -1) {
		if !strings.HasPrefix(match[1], s.remedy.command) {
			continue
		}
		args := strings.Fields(match[1])
		values = slices.DeleteFunc(slices.Clone(values), func(v string) bool { return slices.Contains(args, v) })
		for i, word := range args {
			if isPlaceholder(word) && len(values) > 0 {
				args[i], values = values[0], values[1:]
			}
		}
		args = append(args, values...)
		r := s.cli(append(args, "--timeout", deadline.String())...) // the other clusters may starve this one
		s.t.Logf("%v: %+v", args, r)
		return r
	}
	s.t.Fatalf("the advice does not name %q: %s", s.remedy.command, s.advice)
	return result{}
}

// followAdvice is tryAdvice for a command that must succeed.
func (s *site) followAdvice(values ...string) {
	s.t.Helper()
	if r := s.tryAdvice(values...); r.code != env.ExitOK {
		s.t.Fatalf("the advised command has failed: %+v", r)
	}
}

// awaitHealth waits until the problem has ended, and no other has taken its place.
func (s *site) awaitHealth() {
	s.t.Helper()
	if s.advice == "" {
		s.t.Fatal("the scenario has not waited for its problem")
	}
	s.awaitStatus(fmt.Sprintf("the end of %q", s.advice), func(status *diagnosis.Status) bool {
		return status.OK && s.remedy.adviceIn(status) == ""
	})
}
