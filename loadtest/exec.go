package loadtest

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/fault"
)

// action is what a command of --fault-exec does to a process.
type action string

const (
	actionKill    action = "kill"
	actionStop    action = "stop"
	actionStart   action = "start"
	actionRestart action = "restart"
	actionPause   action = "pause"
	actionResume  action = "resume"

	// These two act on the network of a machine.
	actionPartition        = action(fault.Partition)
	actionHeal      action = "heal"

	// These two act on a whole deployment.
	actionRollout  = action(fault.Rollout)
	actionRollback = action(fault.Rollback)
)

// signals maps an action to the name of its signal, as kill(1) and systemctl(1) take it.  No signal
// can start a process.
var signals = map[action]string{actionKill: "KILL", actionStop: "TERM", actionPause: "STOP", actionResume: "CONT"}

var actions = []action{
	actionKill, actionStop, actionStart, actionRestart, actionPause, actionResume, actionPartition, actionHeal, actionRollout, actionRollback,
}

func (a action) isRolling() bool { return fault.Kind(a).IsRolling() }

// needsOwnCommand reports whether the default command must not stand in for the action.
func (a action) needsOwnCommand() bool {
	return a.isRolling() || a == actionPartition || a == actionHeal
}

// actionsOf returns the action that applies a fault, and the one that undoes it; the latter is
// empty if nothing does.
func actionsOf(f fault.Spec) (do, undo action) {
	switch {
	case f.Kind == fault.Restart:
		return actionRestart, ""
	case f.Kind == fault.Pause:
		return actionPause, actionResume
	case f.Kind == fault.Partition:
		return actionPartition, actionHeal
	case f.Duration > 0:
		return action(f.Kind), actionStart
	}
	return action(f.Kind), ""
}

// commands are the shell commands of --fault-exec, with placeholders.  The key "" holds the default
// command, which covers every action that needs none of its own.
type commands map[action]string

// process is the target of a command.
type process struct {
	name string // id of the member, or of the node
	kind string // processServer or processNode
	host string
	port int
}

const (
	processServer = "server"
	processNode   = "node"
)

// placeholders lists the placeholders that a command may contain.
var placeholders = []struct {
	name  string
	value func(p process, a action) string
}{
	{"host", func(p process, _ action) string { return p.host }},
	{"port", func(p process, _ action) string { return strconv.Itoa(p.port) }},
	{"name", func(p process, _ action) string { return p.name }},
	{"kind", func(p process, _ action) string { return p.kind }},
	{"action", func(_ process, a action) string { return string(a) }},
	{"signal", func(_ process, a action) string { return signals[a] }},
}

func placeholderNames() string {
	var names []string
	for _, p := range placeholders {
		names = append(names, "{"+p.name+"}")
	}
	return strings.Join(names, ", ")
}

// exampleCommands returns sample --fault-exec flags for the needed actions, for an error message.
func exampleCommands(needed []action) string {
	var flags []string
	if slices.ContainsFunc(needed, func(a action) bool { return a != "" && !a.isRolling() }) {
		flags = append(flags, "--fault-exec '"+exampleCommand+"'")
	}
	for _, a := range actions {
		if a.isRolling() && slices.Contains(needed, a) {
			flags = append(flags, fmt.Sprintf("--fault-exec '%s=./%[1]s.sh {name}'", a))
		}
	}
	for _, a := range []action{actionStart, actionRestart} {
		if slices.Contains(needed, a) {
			flags = append(flags, fmt.Sprintf("--fault-exec '%s=ssh {host} systemctl %s pyro'", a, a))
		}
	}
	return strings.Join(flags, " ")
}

const exampleCommand = "ssh {host} systemctl kill -s {signal} pyro"

// placeholder matches {word}.  It also matches the shell's ${word}, so that callers can skip it.
var placeholder = regexp.MustCompile(`\$?\{[a-z]+\}`)

// parseCommands parses entries of the form [ACTION=]COMMAND.
func parseCommands(entries []string) (commands, error) {
	c := commands{}
	var errs []error
	for _, text := range entries {
		var a action
		command := text
		if word, rest, ok := strings.Cut(text, "="); ok && slices.Contains(actions, action(word)) {
			a, command = action(word), rest
		}
		_, twice := c[a]
		switch {
		case strings.TrimSpace(command) == "":
			errs = append(errs, fmt.Errorf("--fault-exec %q has no command: write [ACTION=]COMMAND, such as '%s'", text, exampleCommand))
		case twice && a == "":
			errs = append(errs, fmt.Errorf("--fault-exec %q is the second command for every action: say what it is for, such as start=COMMAND", text))
		case twice:
			errs = append(errs, fmt.Errorf("--fault-exec has two commands for %s: leave out one of them", a))
		}
		for _, word := range placeholder.FindAllString(command, -1) {
			switch {
			case strings.HasPrefix(word, "$"):
			case a.isRolling() && word != "{name}" && word != "{action}":
				errs = append(errs, fmt.Errorf("--fault-exec %q runs once for the whole %s, so it has no %s: use {name}, which is the fault's target, or {action}", text, a, word))
			case !strings.Contains(placeholderNames(), word):
				errs = append(errs, fmt.Errorf("--fault-exec %q: there is no %s: use %s", text, word, placeholderNames()))
			}
		}
		c[a] = command
	}
	_, hasPartition := c[actionPartition]
	_, hasHeal := c[actionHeal]
	if hasPartition != hasHeal {
		errs = append(errs, errors.New("--fault-exec has only one of partition=COMMAND and heal=COMMAND: give both"))
	}
	return c, errors.Join(errs...)
}

// check returns an error for each needed action that has no usable command, joined.
func (c commands) check(needed []action) error {
	var errs []error
	for _, a := range actions {
		if !slices.Contains(needed, a) {
			continue
		}
		command, ok := c.of(a)
		if !ok {
			errs = append(errs, fmt.Errorf("--fault-exec: there is no command for %s: add --fault-exec '%s=COMMAND'", a, a))
		} else if signals[a] == "" && strings.Contains(command, "{signal}") {
			errs = append(errs, fmt.Errorf("--fault-exec: no signal does %s: add --fault-exec '%s=COMMAND'", a, a))
		}
	}
	return errors.Join(errs...)
}

// of returns the command for an action, with its placeholders.
func (c commands) of(a action) (command string, ok bool) {
	command, ok = c[a]
	if !ok && !a.needsOwnCommand() {
		command, ok = c[""]
	}
	return command, ok
}

// safe matches values that need no shell quoting and cannot be taken for an option.  Names and
// addresses are untrusted, since others register them in the name server.
var safe = regexp.MustCompile(`^[A-Za-z0-9_:][A-Za-z0-9_.:@/-]*$`)

// fill returns the command for action a, with its placeholders filled in from p.
func (c commands) fill(a action, p process) (string, error) {
	command, _ := c.of(a)
	var err error
	filled := placeholder.ReplaceAllStringFunc(command, func(word string) string {
		for _, h := range placeholders {
			if word != "{"+h.name+"}" {
				continue
			}
			value := h.value(p, a)
			if !safe.MatchString(value) {
				err = fmt.Errorf("%s of %s is %q, which has shell metacharacters: leave %s out of --fault-exec", h.name, p.name, value, word)
			}
			return value
		}
		return word
	})
	return filled, err
}
