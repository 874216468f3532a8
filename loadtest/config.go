package loadtest

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/fault"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/arguments"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/traffic"
)

// Config is a validated configuration of a run.  [Settings.Config] creates one.
type Config struct {
	Settings
	// Program is the pyro-cluster executable that runs nodes, object servers and baselines.
	Program string
	// Command and Version are this program's command line and version, for the report.
	Command []string
	Version string

	spawn    *Spawn     // nil: the target is ref
	programs []*program // the user's programs, in the order of --spawn
	ref      python.Reference
	method   string // the method that --call names
	args     *arguments.List
	works    []Work
	steps    []traffic.Step // the steps of --rate, without the spikes
	spikes   []spike        // in the order of their starts
	faults   []fault.Spec
	exec     commands // the commands of --fault-exec
	slo      report.SLO

	hasDefaultCallers bool   // Callers follows from the rate
	loadIdentity      string // empty without --secure
	setupIdentity     string // empty without --secure or --setup
	rules             rules  // empty without --acl-file

	proxied bool // use the fault-injecting proxy even without network faults
	trial   int  // the number of earlier trials of a capacity search
}

// object returns options for the connections to objects.
func (c *Config) object() core.ProxyOptions {
	opts := c.Objects
	opts.Serializer = c.Serializer
	return opts
}

// load returns the settings for the traffic generator.
func (c *Config) load() traffic.Load {
	return traffic.Load{
		Callers: c.Callers, Steps: c.offeredSteps(), For: c.Duration, Warmup: c.Warmup, Drain: c.Drain, Seed: c.Seed,
		MayQueue: c.isInSpanOfSpike,
	}
}

// hasSpans reports whether faults or spikes divide the run into the phases before, during and after them.
func (c *Config) hasSpans() bool { return len(c.faults) > 0 || len(c.spikes) > 0 }

// Length is the duration of the recorded load.
func (c *Config) Length() time.Duration { return c.load().Duration() }

// Bounds of the default reporting interval.
const (
	minInterval   = 100 * time.Millisecond
	maxInterval   = 10 * time.Second
	wantIntervals = 240 // enough for a smooth plot
)

func (c *Config) interval() time.Duration {
	if c.Interval > 0 {
		return c.Interval
	}
	return min(max((c.Length()/wantIntervals).Round(10*time.Millisecond), minInterval), maxInterval)
}

// linkFaults reports whether calls have to go through proxies that can break them.
func (c *Config) linkFaults() bool {
	return c.proxied || slices.ContainsFunc(c.faults, c.isProxied)
}

// isProxied reports whether a fault is injected by a proxy.  All network faults are, except a partition for which
// --fault-exec has a command.
func (c *Config) isProxied(f fault.Spec) bool {
	_, hasCommand := c.exec[action(f.Kind)]
	return f.Kind.OnLink() && !hasCommand
}

// The keywords for fault targets, and the prefixes of process names.
const (
	targetReplica  = "replica"
	targetPrimary  = "primary"
	targetLeader   = "leader"
	targetFollower = "follower"
	targetReplicas = "replicas"
	targetNodes    = "nodes"
	targetAll      = "all"
	prefixNode     = "node"
	prefixReplica  = "replica"
	prefixPython   = "python"
)

// numbered returns the number in a name such as node3.
func numbered(name, prefix string) (int, bool) {
	rest, ok := strings.CutPrefix(name, prefix)
	n, err := strconv.Atoi(rest)
	return n, ok && err == nil && n > 0
}
