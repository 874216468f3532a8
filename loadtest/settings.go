package loadtest

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/parse"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/fault"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/arguments"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/traffic"
)

// Settings are the user's input for a run: the flags of "loadtest run", and under the same names
// the keys of a scenario file.
type Settings struct {
	Name         string        `yaml:"name"`
	Target       string        `yaml:"target"`
	Script       string        `yaml:"script"`
	Processes    int           `yaml:"processes"` // number of script processes; 0 means 1
	NoPin        bool          `yaml:"no-pin"`    // lets the tasks of a script process use all cores
	Call         string        `yaml:"call"`
	Spawn        string        `yaml:"spawn"`
	Commands     []string      `yaml:"command"`
	Next         []string      `yaml:"next"`
	Ready        []string      `yaml:"ready"`
	ReadyTimeout time.Duration `yaml:"ready-timeout"` // time that a program gets at each start; 0 means a minute
	Setup        string        `yaml:"setup"`
	Secure       bool          `yaml:"secure"`
	ACLFile      string        `yaml:"acl-file"` // implies Secure
	Identities   []string      `yaml:"identity"`
	Replicated   bool          `yaml:"replicated"`
	NS           []string      `yaml:"ns"`
	Work         string        `yaml:"work"`
	Client       []string      `yaml:"client"`
	Callers      int           `yaml:"callers"` // 0 means what the rate and the timeout need
	Connections  int           `yaml:"connections"`
	Rate         string        `yaml:"rate"`
	Spike        []string      `yaml:"spike"`
	Duration     time.Duration `yaml:"duration"`
	Warmup       time.Duration `yaml:"warmup"`
	Drain        time.Duration `yaml:"drain"`
	Timeout      time.Duration `yaml:"timeout"`
	Silence      time.Duration `yaml:"silence-timeout"`
	Interval     time.Duration `yaml:"interval"`
	Seed         uint64        `yaml:"seed"`
	Contract     string        `yaml:"contract"`
	Serializer   string        `yaml:"serializer"`
	ViaRouter    bool          `yaml:"via-router"`
	Pick         string        `yaml:"pick"`
	NoHedging    bool          `yaml:"no-hedging"`
	Fault        []string      `yaml:"fault"`
	FaultExec    []string      `yaml:"fault-exec"`
	FaultTimeout time.Duration `yaml:"fault-timeout"`
	Settle       time.Duration `yaml:"settle"`
	SLO          string        `yaml:"slo"`
	Baseline     []string      `yaml:"baseline"`
	Python       string        `yaml:"python"`
	Control      string        `yaml:"control"`
	Logs         string        `yaml:"logs"`

	// Nodes and Objects are the connection options, such as TLS and the handshake, for external
	// nodes and objects.
	Nodes   core.ProxyOptions `yaml:"-"`
	Objects core.ProxyOptions `yaml:"-"`
	// PythonEnv are variables for Python clients, as NAME=VALUE.  These clients ignore Nodes and
	// Objects, except for a secret in Nodes.Handshake.  They read PCLUSTER_TLS_* and
	// PCLUSTER_SECRET_FILE instead.
	PythonEnv []string `yaml:"-"`
}

// Defaults returns the default settings.
func Defaults() Settings {
	return Settings{
		NS:           []string{"localhost:9090"},
		Work:         "add",
		Duration:     10 * time.Second,
		Warmup:       2 * time.Second,
		Drain:        10 * time.Second,
		Timeout:      10 * time.Second,
		Contract:     contractPlain,
		FaultTimeout: 30 * time.Second,
		Settle:       2 * time.Second,
		Python:       "python3",
	}
}

// NewSeed returns a seed for a run that was not given one.  It is small, so that people can type
// it.
func NewSeed() uint64 { return 1 + rand.Uint64N(999_999_999) }

// The values of --contract.
const (
	contractPlain      = "plain"
	contractIdempotent = "idempotent"
	contractReadOnly   = "read-only"
	contractOnce       = "once"
)

var contracts = map[string]expose.Contract{
	contractPlain: expose.Plain, contractIdempotent: expose.Idempotent, contractReadOnly: expose.ReadOnly, contractOnce: expose.Once,
}

// Contracts returns the valid values of [Settings.Contract].
func Contracts() []string {
	return []string{contractPlain, contractIdempotent, contractReadOnly, contractOnce}
}

// ParseRate parses "5000" or steps, "1000:10s,5000:10s".  A rate alone lasts for the duration.
func ParseRate(text string, duration time.Duration) ([]traffic.Step, error) {
	var steps []traffic.Step
	for part := range strings.SplitSeq(text, ",") {
		rate, length, hasLength := strings.Cut(strings.TrimSpace(part), ":")
		r, err := strconv.ParseFloat(rate, 64)
		if err != nil || r <= 0 || math.IsInf(r, 0) || math.IsNaN(r) {
			return nil, fmt.Errorf("--rate has %q: give calls per second above 0, such as 5000 or 1000:10s,5000:10s", part)
		}
		d := duration
		if hasLength {
			if d, err = parse.Duration(length); err != nil || d <= 0 {
				return nil, fmt.Errorf("--rate has %q: give a time above 0 after the colon, such as 1000:10s", part)
			}
		}
		steps = append(steps, traffic.Step{Rate: r, For: d})
		if !hasLength && strings.Contains(text, ",") {
			return nil, fmt.Errorf("--rate has %q: give each step a duration, such as 1000:10s,5000:10s", part)
		}
	}
	return steps, nil
}

// Config validates the settings and returns their configuration.  value converts an argument of
// Call into the value that is sent.  The error joins ([errors.Join]) all problems, one line each.
func (s Settings) Config(value func(string) any) (*Config, error) {
	c := &Config{Settings: s, hasDefaultCallers: s.Callers == 0}
	err := errors.Join(s.checkNumbers(), c.parseTarget(value), c.checkSetup(), c.parseSecurity(), c.parseLoad(), c.parseFaults(), c.parseChecks(),
		c.checkReplicated(), c.checkClients(), c.checkPublish(), c.checkScript())
	if err != nil {
		return nil, err
	}
	return c, nil
}

// shortestInterval is the minimum of --interval.
const shortestInterval = 10 * time.Millisecond

func (s Settings) checkNumbers() error {
	var errs []error
	for _, n := range []struct {
		flag       string
		value, low time.Duration
	}{
		{"duration", s.Duration, 1}, {"warmup", s.Warmup, 0}, {"drain", s.Drain, 0}, {"timeout", s.Timeout, 1}, {"silence-timeout", s.Silence, 0},
		{"settle", s.Settle, 0}, {"interval", s.Interval, 0}, {"fault-timeout", s.FaultTimeout, 1}, {"ready-timeout", s.ReadyTimeout, 0},
	} {
		if n.value < n.low {
			errs = append(errs, fmt.Errorf("--%s is %v: give a time such as 10s", n.flag, n.value))
		}
	}
	if s.Callers < 0 || s.Callers > maxCallers {
		errs = append(errs, fmt.Errorf("--callers is %d: give 1 to %d", s.Callers, maxCallers))
	}
	if s.Interval > 0 && s.Interval < shortestInterval {
		errs = append(errs, fmt.Errorf("--interval is %v: give %v or more", s.Interval, shortestInterval))
	}
	if s.Connections < 0 {
		errs = append(errs, fmt.Errorf("--connections is %d: give the maximum for each server, or 0 for no limit", s.Connections))
	}
	if s.Logs != "" && s.Spawn == "" && s.Script == "" {
		errs = append(errs, errors.New("--logs keeps the output of a script, and of the processes that --spawn starts: give one of them, or leave it out"))
	}
	if s.Control != "" {
		errs = append(errs, checkControl(s.Control))
	}
	return errors.Join(errs...)
}

func (c *Config) parseTarget(value func(string) any) error {
	if err := c.parseSpawn(!c.hasScript()); err != nil {
		return err
	}
	if c.ReadyTimeout > 0 && !c.hasPrograms() {
		return errors.New("--ready-timeout is for your own programs that --spawn starts: add --spawn nodes=3,NAME=COPIES, or leave it out")
	}
	if c.hasScript() {
		return c.parseScriptTarget()
	}
	given := 0
	for _, t := range []string{c.Target, c.Call, c.Spawn} {
		if t != "" {
			given++
		}
	}
	switch {
	case c.hasPrograms() && (c.Call == "" || c.Target != ""):
		return errors.New("--spawn starts your programs: name a script, or say what to call with --call 'PYRONAME:NAME METHOD [ARG...]', and give no TARGET")
	case c.hasPrograms():
	case given == 0 && !strings.Contains(c.Work, workPublish): // publish needs no target, even with an invalid size
		return errors.New("there is no target: name a script (bank_load.py), an object or a group (PYRONAME:bank), or start one with --spawn nodes=3,replicas=3")
	case given > 1:
		return errors.New("TARGET, --call and the test servers of --spawn exclude each other: give one of them, or start your own program with --spawn NAME=3 --command 'NAME=COMMAND'")
	case c.Spawn != "":
		return nil
	}
	var err error
	address := cmp.Or(c.Target, eventService)
	if c.Call != "" {
		words := arguments.Split(c.Call)
		if len(words) < 2 {
			return fmt.Errorf("--call %q: write OBJECT METHOD [ARG...], such as 'PYRONAME:bank deposit 1 2'", c.Call)
		}
		address, c.method = words[0], words[1]
		if c.args, err = arguments.Parse(words[2:], c.Seed, value); err != nil {
			return fmt.Errorf("--call has %w", err)
		}
	}
	if c.ref, err = python.ParseReference(address); err != nil {
		return fmt.Errorf("target %q is not a URI: give one such as PYRONAME:bank or PYRO:bank@host:port", address)
	}
	if len(c.ref.Locations) > 0 && c.ref.Protocol != "PYRO" {
		if c.Spawn != "" {
			return fmt.Errorf("--call has %s, and --spawn starts other nodes: leave out their addresses", address)
		}
		c.NS = c.AskedNodes()
	}
	return nil
}

// AskedNodes returns the nodes that get the credentials in Nodes.  Those that the target's URI names take
// precedence over NS.
func (s Settings) AskedNodes() []string {
	target := s.Target
	if words := arguments.Split(s.Call); len(words) > 0 {
		target = words[0]
	}
	ref, err := python.ParseReference(target)
	if err != nil || ref.Protocol == "PYRO" || len(ref.Locations) == 0 {
		return s.NS
	}
	return ref.Locations
}

func (c *Config) parseLoad() error {
	var errs []error
	var err error
	if c.Rate != "" {
		if c.steps, err = ParseRate(c.Rate, c.Duration); err != nil {
			errs = append(errs, err)
		}
	}
	if err := c.parseSpikes(); err != nil {
		errs = append(errs, err)
	}
	c.fitCallers()
	if c.works, err = c.parseWorks(); err != nil {
		errs = append(errs, err)
	}
	if _, ok := contracts[c.Contract]; !ok {
		errs = append(errs, fmt.Errorf("--contract is %q: give %s", c.Contract, strings.Join(Contracts(), ", ")))
	}
	if c.Serializer != "" {
		if _, ok := python.SerializerByName(c.Serializer); !ok {
			errs = append(errs, fmt.Errorf("--serializer is %q: give serpent, marshal, json or msgpack", c.Serializer))
		}
	}
	// Validate would repeat the errors of checkNumbers, without naming the flags.
	if len(errs) == 0 && c.checkNumbers() == nil {
		errs = append(errs, c.load().Validate())
	}
	return errors.Join(errs...)
}

func (c *Config) parseFaults() error {
	var errs []error
	hasLength := c.Length() > 0 && (c.Rate == "" || len(c.steps) > 0) // an invalid length is reported elsewhere
	for _, text := range c.Fault {
		f, err := fault.Parse(text)
		switch {
		case err != nil:
			errs = append(errs, err)
			continue
		case slices.Contains(c.faults, f):
			err = fmt.Errorf("--fault %s is given twice: target a set (replicas, nodes) or a named process, or change the time", f)
		case hasLength:
			_, err = fault.Plan([]fault.Spec{f}, c.Length())
		}
		c.faults = append(c.faults, f)
		errs = append(errs, err)
	}
	if c.Spawn == "" {
		errs = append(errs, c.canApplyElsewhere())
	} else {
		errs = append(errs, c.canApplySpawned())
	}
	if err := errors.Join(errs...); err != nil || !hasLength {
		return err
	}
	_, err := fault.Plan(c.faults, c.Length())
	return errors.Join(err, c.checkRollouts())
}

// canApplySpawned refuses faults that cannot be injected into a spawned target.
func (c *Config) canApplySpawned() error {
	var errs []error
	if len(c.FaultExec) > 0 {
		errs = append(errs, errors.New("--fault-exec is for external processes, and --spawn starts its own: leave out one of them"))
	}
	for _, f := range c.faults {
		isAny := f.Kind == fault.Random && f.Target == fault.Any
		if !fault.IsWord(f.Target) && f.Target != targetPrimary && !isAny && !c.isProgramTarget(f.Target) {
			errs = append(errs, fmt.Errorf("--fault %s: there is no target %q: use one of %s", f, f.Target, c.targetWords()))
			continue
		}
		errs = append(errs, c.checkPlatform(f))
		if c.spawn != nil && !c.hasTestServers() {
			errs = append(errs, c.canApplyWithoutTestServers(f))
		}
		if c.isProgramTarget(f.Target) {
			continue
		}
		n, isNode := numbered(f.Target, prefixNode)
		r, isReplica := numbered(f.Target, prefixReplica)
		p, isPython := numbered(f.Target, prefixPython)
		switch {
		case c.spawn == nil: // parseSpawn has reported the error
		case isNode && n > c.spawn.Nodes, isReplica && r > c.spawn.Replicas, isPython && p > c.spawn.Python,
			f.Target == targetFollower && c.spawn.Nodes == 1, f.Target == targetPrimary && c.hasTestServers() && c.spawn.Mode != modePrimary:
			errs = append(errs, fmt.Errorf("--fault %s: --spawn %s has no %s", f, c.Spawn, f.Target))
		case isAny && c.spawn.Nodes == 1:
			errs = append(errs, fmt.Errorf("--fault %s: --spawn %s has no follower: target replica or leader", f, c.Spawn))
		}
	}
	return errors.Join(errs...)
}

func (c *Config) parseChecks() error {
	var errs []error
	if c.SLO != "" {
		var err error
		if c.slo, err = report.ParseSLO(c.SLO); err != nil {
			errs = append(errs, err)
		} else if name, needs := c.slo.NeedsLedger(); needs {
			if why := c.unledgered(); why != "" {
				errs = append(errs, fmt.Errorf("--slo has %s, which needs a ledger: %s", name, why))
			}
		}
	}
	for _, condition := range c.slo {
		switch name := condition.Figure(); {
		case name == "recovery" && len(c.Fault) == 0 && len(c.Spike) == 0:
			errs = append(errs, fmt.Errorf("--slo has %s, which needs a --fault or a --spike", condition))
		case strings.HasPrefix(name, "delivery-") && !c.publishes():
			errs = append(errs, fmt.Errorf("--slo has %s, which needs --work publish", condition))
		}
	}
	for i, b := range c.Baseline {
		if !slices.Contains(baselineNames, b) || slices.Contains(c.Baseline[:i], b) {
			errs = append(errs, fmt.Errorf("--baseline has %q: give %s, each once", b, strings.Join(baselineNames, ", ")))
			continue
		}
		for _, w := range c.works {
			if w.Kind == workRead || w.Kind == workPublish || (b == baselinePyro5 && !w.kind().ledger) || w.kind().names {
				errs = append(errs, fmt.Errorf("--baseline %s does not support the workload %s: leave one of them out", b, w.Kind))
			}
		}
	}
	return errors.Join(errs...)
}

// unledgered returns why the workloads have no ledger, or "" if the settings allow one.
func (c *Config) unledgered() string {
	if c.hasScript() {
		return "a script has none, and checks its service with @load.around"
	}
	for _, w := range c.works {
		if !w.kind().ledger && w.Kind != workRead && w.Kind != workPublish {
			return fmt.Sprintf("the workload %s has none; these do: %s, publish", w.Kind, strings.Join(ledgerWorks(), ", "))
		}
	}
	return ""
}
