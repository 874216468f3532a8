package fault

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/parse"
)

// Spec is a scheduled fault.  Its syntax is
// "kind:target@when[+duration][,every=interval][,delay=time]", for example "kill:replica@10s",
// "pause:leader@20s+3s", "kill:replica@5s+2s,every=5s", "slow:replicas@10s+5s,delay=50ms".
type Spec struct {
	Kind     Kind
	Target   string        // a keyword (see [IsWord]) or a name
	At       time.Duration // time since the start of recording
	Duration time.Duration // 0 if the fault is permanent or instantaneous
	Every    time.Duration // repetition interval, from At to the end of the run; 0 means once
	Delay    time.Duration // latency that Slow adds, 100 ms by default; 0 for other kinds
}

// defaultDelay is the Delay of a Slow fault without delay=.
const defaultDelay = 100 * time.Millisecond

// form is the syntax of a Spec.
const form = "kind:target@when[+duration][,every=interval][,delay=time]"

// Parse parses the text of a Spec.  It returns a one-line error for a fault that cannot work: no
// target, a missing or superfluous duration, an Every that is not longer than Duration, or a
// repeated kill or stop without a restart.
func Parse(s string) (Spec, error) {
	spec, err := parseSpec(s)
	if err == nil {
		err = spec.check()
	}
	if err != nil {
		return Spec{}, fmt.Errorf("fault %q: %w", s, err)
	}
	return spec, nil
}

func parseSpec(s string) (Spec, error) {
	aim, times, ok := strings.CutLast(s, "@") // a member id may contain "@" too
	if !ok {
		return Spec{}, errors.New("no time: write " + form)
	}
	kind, target, _ := strings.Cut(aim, ":")
	spec := Spec{Kind: Kind(kind), Target: target}
	if spec.Kind == Slow {
		spec.Delay = defaultDelay
	}
	times, options, more := strings.Cut(times, ",")
	at, duration, lasts := strings.Cut(times, "+")
	if err := parseTime(&spec.At, "time", at, 0); err != nil {
		return Spec{}, err
	}
	if lasts {
		if err := parseTime(&spec.Duration, "duration", duration, 1); err != nil {
			return Spec{}, err
		}
	}
	if !more {
		return spec, nil
	}
	return spec, spec.parseOptions(strings.Split(options, ","))
}

func (s *Spec) parseOptions(options []string) error {
	known := map[string]*time.Duration{"every": &s.Every, "delay": &s.Delay}
	for _, option := range options {
		name, value, _ := strings.Cut(option, "=")
		field := known[name]
		if field == nil {
			return fmt.Errorf("option %q: there are every=interval and delay=time, each once", option)
		}
		delete(known, name)
		if err := parseTime(field, name, value, 1); err != nil {
			return err
		}
	}
	return nil
}

// parseTime parses a duration into d, and refuses values below least.
func parseTime(d *time.Duration, what, s string, least time.Duration) error {
	t, err := parse.Duration(s)
	if err != nil || strings.HasPrefix(s, "+") || t < 0 {
		return fmt.Errorf("%s %q is not a duration: write it as 10s, 1m30s or 50ms", what, s)
	}
	if t < least {
		return fmt.Errorf("%s %q: has to be longer", what, s)
	}
	*d = t
	return nil
}

// check validates the fault by itself, without regard to the length of the run.
func (s Spec) check() error {
	t, ok := s.Kind.traits()
	switch {
	case !ok:
		return fmt.Errorf("there is no kind %q: use one of %s", s.Kind, kindNames())
	case s.Target == "":
		return fmt.Errorf("it has no target: use one of %s", Words())
	case !isName(s.Target):
		return fmt.Errorf("there is no target %q: use one of %s", s.Target, Words())
	case s.At < 0 || s.Duration < 0 || s.Every < 0 || s.Delay < 0:
		return errors.New("a time is negative")
	case s.Kind.IsRolling() && s.Duration > 0:
		return fmt.Errorf("a %s lasts until its last process is ready: leave out +%v", s.Kind, s.Duration)
	case t.length == never && s.Duration > 0:
		return fmt.Errorf("%s is instantaneous: leave out +%v", s.Kind, s.Duration)
	case t.length == always && s.Duration == 0:
		return fmt.Errorf("%s needs a duration: write %s:%s@%v+3s", s.Kind, s.Kind, s.Target, s.At)
	case t.length == maybe && s.Duration == 0 && s.Every > 0:
		return fmt.Errorf("%s with every= needs a duration, after which the target is restarted", s.Kind)
	case s.Every > 0 && s.Every <= s.Duration:
		return fmt.Errorf("every=%v has to be longer than the duration, %v, so that the fault is over before it comes again", s.Every, s.Duration)
	case (s.Delay > 0) != (s.Kind == Slow):
		return errors.New("delay is for slow, which needs one")
	}
	return nil
}

func kindNames() string {
	names := make([]string, len(kinds))
	for i, t := range kinds {
		names[i] = string(t.kind)
	}
	return strings.Join(names, ", ")
}

// String returns the text that Parse reads.
func (s Spec) String() string {
	text := fmt.Sprintf("%s:%s@%v", s.Kind, s.Target, s.At)
	if s.Duration > 0 {
		text += "+" + s.Duration.String()
	}
	if s.Every > 0 {
		text += ",every=" + s.Every.String()
	}
	if s.Delay > 0 {
		text += ",delay=" + s.Delay.String()
	}
	return text
}
