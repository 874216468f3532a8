package loadtest

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
)

func bankSettings() Settings {
	s := Defaults()
	s.Call, s.Spawn, s.Commands = "PYRONAME:bank total", "nodes=3,bank=3", []string{"bank=A=1 python bank.py"}
	return s
}

func TestProgramsAreRefused(t *testing.T) {
	t.Parallel()
	spawning := func(text string) func(*Settings) { return func(s *Settings) { s.Spawn = text } }
	faulting := func(text string) func(*Settings) { return func(s *Settings) { s.Fault = []string{text} } }
	for want, change := range map[string]func(*Settings){
		"add --command 'worker=COMMAND'":   spawning("bank=3,worker=2"),
		"add --command 'library=COMMAND'":  spawning("bank=3,library=2"),
		"--spawn has no program bank":      spawning("nodes=3"),
		"add --spawn":                      spawning(""),
		"1 to 64 copies":                   spawning("bank=0"),
		"a name of letters":                spawning("bank=1,../x=1"),
		"bank2 would name two things":      spawning("bank=3,bank2=1"),
		"bank would name two things":       spawning("bank=3,bank=1"),
		"leader already has a meaning":     spawning("bank=3,leader=1"),
		"primary already has a meaning":    spawning("bank=3,primary=1"),
		"node1 already has a meaning":      spawning("bank=3,node=1"),
		"replicas, which is for test":      spawning("bank=3,replicas=1"),
		"python already has a meaning":     func(s *Settings) { s.Commands = append(s.Commands, "python=x") },
		"write NAME=COMMAND":               func(s *Settings) { s.Commands = []string{"python bank.py --port=1"} },
		"--command is given twice":         func(s *Settings) { s.Commands = append(s.Commands, "bank=x") },
		"give a URL":                       func(s *Settings) { s.Ready = []string{"bank=localhost:80"} },
		"needs a URL of its own":           func(s *Settings) { s.Ready = []string{"bank=http://127.0.0.1:8000/"} },
		"say what to call":                 func(s *Settings) { s.Call = "" },
		"--spawn starts other nodes":       func(s *Settings) { s.Call = "PYRONAME:bank@127.0.0.1:9090 total" },
		"use one of bank, bank1 to bank3,": faulting("kill:bank4@1s"),
		"has no replica1":                  faulting("kill:replica1@1s"),
		"slow:bank2@1s+1s,delay=100ms: ne": faulting("slow:bank2@1s+1s"),
		"reset:all@1s: network faults":     faulting("reset:all@1s"),
	} {
		s := bankSettings()
		change(&s)
		if _, err := s.Config(asText); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestProgramsAreAccepted(t *testing.T) {
	t.Parallel()
	s := bankSettings()
	s.Spawn += ",shop.s3=2"
	s.Commands = append(s.Commands, "shop.s3=serve 800{copy} ${copy}")
	s.Fault = []string{"kill:bank@1s", "stop:bank3@1s", "restart:shop.s3@1s", "kill:shop.s32@1s", "kill:replicas@1s", "partition:leader@1s+1s"}
	c, err := s.Config(asText)
	if err != nil {
		t.Fatal(err)
	}
	got := []string{c.describeSpawn(), c.programs[0].command, forCopy(c.programs[1].command, 2)}
	if want := []string{"nodes: 3, bank: 3, shop.s3: 2", "A=1 python bank.py", "serve 8002 ${copy}"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestProgramNamedLikeAnOptionOfTestServers(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"library", "mode", "state"} {
		s := Defaults()
		s.Call, s.Spawn, s.Commands = "PYRONAME:"+name+" total", "nodes=3,"+name+"=2", []string{name + "=serve"}
		s.Fault = []string{"kill:" + name + "@1s"}
		if c, err := s.Config(asText); err != nil {
			t.Errorf("%s: %v", name, err)
		} else if got, want := c.describeSpawn(), "nodes: 3, "+name+": 2"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestProgramNamedLikeAnOptionLacksItsCommand(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"library", "mode", "state"} {
		for _, load := range []string{"", "call: PYRONAME:bank total", "script: " + fileWith(t, "load.py", "")} {
			s, err := scenarioOf(t, "spawn: nodes=1,"+name+"=2\n"+load)
			if err == nil {
				_, err = s.Config(asText)
			}
			if want := "add --command '" + name + "=COMMAND'"; err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s with %q: got %v, want %q in it", name, load, err, want)
			}
		}
	}
}

func TestPausedCopyIsNotReady(t *testing.T) {
	t.Parallel()
	w := &testbed{paused: map[string]bool{"bank1": true}, readyTimeout: readyTimeout}
	ctx, cancel := context.WithTimeout(t.Context(), 3*readyPoll)
	defer cancel()
	err := w.awaitCopy(ctx, &programCopy{name: "bank1", program: &program{name: "bank"}}, nil)
	if !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v, want it to wait", err)
	}
}
