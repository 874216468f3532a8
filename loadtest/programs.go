package loadtest

import (
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/fault"
)

// program is a program of the user that --spawn starts.
type program struct {
	name     string
	copies   int
	command  string // a shell command
	next     string // the command that a rollout deploys; empty if that is the same
	identity string // the name in its certificate; empty without --secure
	ready    string // URL of the readiness probe; empty to ask the nodes
}

// copyPlaceholder stands for the number of a copy in a command and in a URL.
const copyPlaceholder = "{copy}"

// forCopy fills the number of a copy into a command or URL.  The shell's ${copy} stays.
func forCopy(text string, number int) string {
	return strings.NewReplacer("$"+copyPlaceholder, "$"+copyPlaceholder, copyPlaceholder, strconv.Itoa(number)).Replace(text)
}

func (p *program) copyName(number int) string { return p.name + strconv.Itoa(number) }

// targets returns the names by which a fault can aim at the program.
func (p *program) targets() []string {
	names := []string{p.name}
	for i := range p.copies {
		names = append(names, p.copyName(i+1))
	}
	return names
}

// hasPrograms reports whether --spawn names programs of the user.  It then starts no test servers.
func (c *Config) hasPrograms() bool { return len(c.programs) > 0 }

// isProgramTarget reports whether a fault's target is a program or one of its copies.
func (c *Config) isProgramTarget(target string) bool {
	return slices.ContainsFunc(c.programs, func(p *program) bool { return slices.Contains(p.targets(), target) })
}

// parseSpawn parses --spawn, --command, --next and --ready.  If the load needs no test servers, or --spawn names
// programs, c.spawn has nodes alone.
func (c *Config) parseSpawn(needsTestServers bool) error {
	if c.Spawn == "" {
		if len(c.Next) > 0 {
			return errors.New("--next is for a program that --spawn starts: in your own deployment, give --fault-exec 'rollout=COMMAND'")
		}
		if len(c.Commands) > 0 || len(c.Ready) > 0 {
			return errors.New("--command and --ready describe the programs that --spawn starts: add --spawn nodes=3,NAME=COPIES")
		}
		return nil
	}
	keys := newSpawnKeys()
	var ofTestServers []string
	var orProgram string // the remedy if a number that reads as a size is meant as the copies of a program
	for part := range strings.SplitSeq(c.Spawn, ",") {
		name, value, _ := strings.Cut(strings.TrimSpace(part), "=")
		var err error
		if c.isSpawnKey(name) {
			err = keys.set(name, value)
			if err != nil && slices.Contains(spawnOptions, name) {
				err = fmt.Errorf("%w; if %s is your program, add --command '%[2]s=COMMAND'", err, name)
			}
			if name == "state" && strings.Trim(value, "0123456789") == "" {
				orProgram = "; if state is your program, add --command 'state=COMMAND'"
			}
			if name != "nodes" {
				ofTestServers = append(ofTestServers, name)
			}
		} else {
			err = c.addProgram(name, value)
		}
		if err != nil {
			return fmt.Errorf("--spawn has %q: %w", part, err)
		}
	}
	if err := c.describePrograms(); err != nil {
		return err
	}
	build := keys.spawn
	if c.hasPrograms() || !needsTestServers {
		if len(ofTestServers) > 0 {
			return fmt.Errorf("--spawn has %s, which is for test servers, and this run tests your own: leave it out%s", ofTestServers[0], orProgram)
		}
		build = keys.nodesAlone
	}
	s, err := build()
	if err != nil {
		return fmt.Errorf("--spawn %w%s", err, orProgram)
	}
	c.spawn = &s
	return nil
}

// isSpawnKey reports whether a name in --spawn is one of that flag's own keys, and not a program.
func (c *Config) isSpawnKey(name string) bool {
	if slices.Contains(spawnCounts, name) {
		return true
	}
	hasCommand := slices.ContainsFunc(c.Commands, func(text string) bool {
		program, _, _ := strings.Cut(text, "=")
		return strings.TrimSpace(program) == name
	})
	return slices.Contains(spawnOptions, name) && !hasCommand
}

// programName matches the names that are safe as a fault's target and in the name of a log file.
var programName = regexp.MustCompile(`^[\pL\d_][\pL\d_.-]{0,99}$`)

func (c *Config) addProgram(name, count string) error {
	copies, err := strconv.Atoi(count)
	p := &program{name: name, copies: copies}
	switch {
	case !programName.MatchString(name):
		return errors.New("write nodes=3,NAME=COPIES, with a name of letters, digits, dots, dashes and underscores")
	case err != nil || copies < 1 || copies > maxReplicas:
		return fmt.Errorf("write nodes=3,NAME=COPIES, with 1 to %d copies of a program", maxReplicas)
	}
	for _, target := range p.targets() {
		if isReserved(target) {
			return fmt.Errorf("%s already has a meaning in --spawn or --fault: give the program another name", target)
		}
		if c.isProgramTarget(target) {
			return fmt.Errorf("%s would name two things, since the copies of a program are NAME1, NAME2 and so on: give each program a name of its own", target)
		}
	}
	c.programs = append(c.programs, p)
	return nil
}

func isReserved(name string) bool {
	_, isNode := numbered(name, prefixNode)
	return isNode || fault.IsWord(name) || name == targetPrimary || name == fault.Any || slices.Contains(spawnCounts, name)
}

// describePrograms gives the programs their commands and URLs.
func (c *Config) describePrograms() error {
	err := errors.Join(
		c.assign("--command", "COMMAND", c.Commands, func(p *program) *string { return &p.command }),
		c.assign("--next", "COMMAND", c.Next, func(p *program) *string { return &p.next }),
		c.assign("--ready", "URL", c.Ready, func(p *program) *string { return &p.ready }),
	)
	if err != nil {
		return err
	}
	var errs []error
	for _, p := range c.programs {
		if p.command == "" {
			errs = append(errs, fmt.Errorf(`--spawn has "%s=%d", which is neither one of its keys (%s) nor a program: add --command '%s=COMMAND'`,
				p.name, p.copies, strings.Join(slices.Concat(spawnCounts, spawnOptions), ", "), p.name))
		}
		errs = append(errs, p.checkReady())
	}
	return errors.Join(errs...)
}

// assign stores the values of a flag of the form NAME=VALUE in a field of the programs.
func (c *Config) assign(flag, what string, given []string, field func(*program) *string) error {
	var errs []error
	for _, text := range given {
		name, value, _ := strings.Cut(text, "=")
		name, value = strings.TrimSpace(name), strings.TrimSpace(value)
		i := slices.IndexFunc(c.programs, func(p *program) bool { return p.name == name })
		switch {
		case value == "" || !programName.MatchString(name):
			errs = append(errs, fmt.Errorf("%s %q: write NAME=%s, with the name that the program has in --spawn", flag, text, what))
		case isReserved(name):
			errs = append(errs, fmt.Errorf("%s %q: %s already has a meaning in --spawn or --fault: give the program another name", flag, text, name))
		case i < 0:
			errs = append(errs, fmt.Errorf("%s %q: --spawn has no program %s: add %s=COPIES to it", flag, text, name, name))
		case *field(c.programs[i]) != "":
			errs = append(errs, fmt.Errorf("%s is given twice for %s: give it once", flag, name))
		default:
			*field(c.programs[i]) = value
		}
	}
	return errors.Join(errs...)
}

func (p *program) checkReady() error {
	if p.ready == "" {
		return nil
	}
	first := forCopy(p.ready, 1)
	if !isReadyURL(first) {
		return fmt.Errorf("--ready %s=%s: give a URL such as http://127.0.0.1:8000/health, or tcp://127.0.0.1:8000 without a path", p.name, p.ready)
	}
	if p.copies > 1 && first == p.ready {
		return fmt.Errorf("--ready %s=%s: each of the %d copies needs a URL of its own: write %s for its number, here and in --command, as in http://127.0.0.1:800%[4]s/",
			p.name, p.ready, p.copies, copyPlaceholder)
	}
	return nil
}

// isReadyURL reports whether askURL can probe a URL.
func isReadyURL(text string) bool {
	u, err := url.Parse(text)
	if err != nil || u.Host == "" {
		return false
	}
	if u.Scheme == "tcp" {
		return u.Port() != "" && strings.TrimSuffix(text, "/") == tcpPrefix+u.Host
	}
	return u.Scheme == "http" || u.Scheme == "https"
}

// canApplyWithoutTestServers refuses a fault that needs test servers.  It does not check faults
// that target only nodes.
func (c *Config) canApplyWithoutTestServers(f fault.Spec) error {
	isSet := slices.Contains([]string{targetReplica, targetReplicas, targetPrimary, fault.Any}, f.Target)
	hitsProgram := isSet || c.isProgramTarget(f.Target) || (f.Target == targetAll && c.hasPrograms())
	switch {
	case !hitsProgram:
		return nil
	case !c.hasPrograms():
		return fmt.Errorf("--fault %s: --spawn %s has no program: target leader, follower or nodes", f, c.Spawn)
	case f.Kind.OnLink():
		return fmt.Errorf("--fault %s: network faults cannot reach your programs, which choose their own addresses: use pause, or target leader, follower or nodes", f)
	}
	return nil
}

// targetWords lists the targets that a fault may have, for error texts.
func (c *Config) targetWords() string {
	var words []string
	for _, p := range c.programs {
		words = append(words, p.name, p.copyName(1))
		if p.copies > 1 {
			words[len(words)-1] += " to " + p.copyName(p.copies)
		}
	}
	return strings.Join(append(words, fault.Words()), ", ")
}
