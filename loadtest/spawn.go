package loadtest

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/parse"
	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
)

// Spawn is a target that the run starts itself: a group of stateless servers, or the members of a
// replicated counter.
type Spawn struct {
	Nodes    int
	Replicas int // object servers in Go
	Python   int // object servers in Python
	// Package makes the Python servers use pyro_cluster.serve rather than stock Pyro5.
	Package bool
	// Mode is how the counter is replicated: "active" or "primary".  Empty means stateless servers.
	Mode string
	// StateBytes is the size of a padding in the counter's state.
	StateBytes int
}

// Practical size limits for one machine.
const (
	maxNodes      = 9
	maxReplicas   = 64
	maxMembers    = 16 // replicas of one replicated object
	maxStateBytes = 256 << 20
)

const (
	modeActive  = string(conductor.ModeActive)
	modePrimary = string(conductor.ModePrimary)

	libraryStock   = "Pyro5"
	libraryPackage = "pyro_cluster"
)

// spawnKeys are the values of --spawn as they were given.  A count that was not given is -1.
type spawnKeys struct {
	nodes, replicas, python, replicated, replicatedPython int
	mode, library                                         string
	state                                                 int64
}

// These are the keys of --spawn.  Any other name is that of a program.  So is the name of an option, if --command has it.
var (
	spawnCounts  = []string{"nodes", "replicas", "python", "replicated", "replicated-python"}
	spawnOptions = []string{"mode", "library", "state"}
)

func newSpawnKeys() *spawnKeys {
	return &spawnKeys{nodes: 3, replicas: -1, python: -1, replicated: -1, replicatedPython: -1}
}

// ParseSpawn parses "nodes=3,replicas=3,python=1" for stateless servers, and "replicated=3" or
// "replicated-python=3,mode=active,state=1KiB" for a counter.  "library=pyro_cluster" sets
// [Spawn].Package.  The defaults are three nodes and three object servers in Go.
func ParseSpawn(text string) (Spawn, error) {
	k := newSpawnKeys()
	for part := range strings.SplitSeq(text, ",") {
		name, value, _ := strings.Cut(strings.TrimSpace(part), "=")
		if err := k.set(name, value); err != nil {
			return Spawn{}, fmt.Errorf("--spawn has %q: %w", part, err)
		}
	}
	s, err := k.spawn()
	if err != nil {
		return Spawn{}, fmt.Errorf("--spawn %w", err)
	}
	return s, nil
}

func (k *spawnKeys) set(name, value string) (err error) {
	switch name {
	case "mode":
		k.mode, err = parse.Choice(value, modePrimary, modeActive)
		return err
	case "library":
		k.library, err = parse.Choice(value, libraryStock, libraryPackage)
		return err
	case "state":
		size, err := parse.Size(value)
		k.state = int64(size)
		if err != nil || k.state < 1 || k.state > maxStateBytes {
			return fmt.Errorf("a size is 1B to %dMiB", maxStateBytes>>20)
		}
		return nil
	}
	count := map[string]*int{
		"nodes": &k.nodes, "replicas": &k.replicas, "python": &k.python, "replicated": &k.replicated, "replicated-python": &k.replicatedPython,
	}[name]
	n, err := strconv.Atoi(value)
	if count == nil || err != nil || n < 0 {
		return errors.New("write nodes=3,replicas=3,python=1, or nodes=3,replicated-python=3,mode=primary")
	}
	*count = n
	return nil
}

func (k *spawnKeys) nodesAlone() (Spawn, error) {
	if k.nodes < 1 || k.nodes > maxNodes {
		return Spawn{}, fmt.Errorf("nodes=%d: give 1 to %d", k.nodes, maxNodes)
	}
	return Spawn{Nodes: k.nodes}, nil
}

func (k *spawnKeys) spawn() (Spawn, error) {
	s, err := k.nodesAlone()
	if err != nil {
		return s, err
	}
	s.Package, s.StateBytes = k.library == libraryPackage, int(k.state)
	most := maxMembers
	switch stateless := k.replicas >= 0 || k.python >= 0; {
	case k.replicated >= 0 && k.replicatedPython >= 0, stateless && max(k.replicated, k.replicatedPython) >= 0:
		return s, errors.New("has two kinds of targets: give replicas and python, or replicated, or replicated-python")
	case k.replicated >= 0:
		s.Replicas, s.Mode = k.replicated, cmp.Or(k.mode, modeActive)
	case k.replicatedPython >= 0:
		s.Python, s.Mode = k.replicatedPython, cmp.Or(k.mode, modePrimary)
	case k.mode != "" || k.state > 0:
		return s, errors.New("has a mode or a state, and stateless servers: add replicated=3 or replicated-python=3")
	case k.replicas < 0 && k.python <= 0:
		s.Replicas = 3
	default:
		s.Replicas, s.Python, most = max(k.replicas, 0), max(k.python, 0), maxReplicas
	}
	switch servers := s.Replicas + s.Python; {
	case servers < 1 || servers > most:
		return s, fmt.Errorf("has %d object servers: give 1 to %d", servers, most)
	case k.library != "" && s.Python == 0:
		return s, errors.New("has a library, and no Python servers: add python=3 or replicated-python=3")
	case s.Package && s.Mode == modeActive:
		return s, errors.New("has mode=active, and pyro_cluster serves in primary mode: leave out mode or library")
	}
	return s, nil
}

// hasTestServers reports whether the run starts object servers of its own.
func (c *Config) hasTestServers() bool { return c.spawn != nil && c.spawn.Replicas+c.spawn.Python > 0 }

// describeSpawn lists what the run starts.
func (c *Config) describeSpawn() string {
	text := fmt.Sprintf("nodes: %d", c.spawn.Nodes)
	if c.hasTestServers() {
		text += fmt.Sprintf(", object servers: %d", c.spawn.Replicas+c.spawn.Python)
	}
	for _, p := range c.programs {
		text += fmt.Sprintf(", %s: %d", p.name, p.copies)
	}
	return text
}

// replicated reports whether the target is a replicated counter.
func (c *Config) replicated() bool { return c.Replicated || (c.spawn != nil && c.spawn.Mode != "") }
