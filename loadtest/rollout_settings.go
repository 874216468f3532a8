package loadtest

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/fault"
)

// checkRollouts refuses rollouts and rollbacks that have no valid target, and a --next that would
// never run.
func (c *Config) checkRollouts() error {
	var errs []error
	var rolledOut []string
	for _, f := range c.rollouts() {
		if one(f.Target) || f.Target == targetPrimary {
			return fmt.Errorf("--fault %s: a %s replaces one process after the other, whatever their roles: target a program by its name, replicas or nodes", f, f.Kind)
		}
		if c.spawn == nil {
			continue // an external deployment may have been rolled out before the run
		}
		names := c.processesOf(f.Target)
		if f.Kind == fault.Rollout {
			rolledOut = append(rolledOut, names...)
		} else if !overlap(names, rolledOut) {
			errs = append(errs, fmt.Errorf("--fault %s has nothing to roll back: add --fault rollout:%s@TIME with an earlier time", f, f.Target))
		}
	}
	for _, p := range c.programs {
		if c.spawn != nil && p.next != "" && !overlap(p.targets(), rolledOut) {
			errs = append(errs, fmt.Errorf("--next has a version of %s that no fault deploys: add --fault rollout:%[1]s@5s", p.name))
		}
	}
	return errors.Join(errs...)
}

// rollouts returns the rollouts and rollbacks in the order in which they first come.
func (c *Config) rollouts() []fault.Spec {
	rolling := slices.DeleteFunc(slices.Clone(c.faults), func(f fault.Spec) bool { return !f.Kind.IsRolling() })
	slices.SortStableFunc(rolling, func(a, b fault.Spec) int { return cmp.Compare(a.At, b.At) })
	return rolling
}

// processesOf returns the names of all spawned processes that a set, a program or a name stands for.
func (c *Config) processesOf(target string) []string {
	nodes := numberedNames(prefixNode, c.spawn.Nodes)
	servers := slices.Concat(numberedNames(prefixReplica, c.spawn.Replicas), numberedNames(prefixPython, c.spawn.Python))
	for _, p := range c.programs {
		copies := numberedNames(p.name, p.copies)
		if target == p.name {
			return copies
		}
		servers = append(servers, copies...)
	}
	switch target {
	case targetNodes:
		return nodes
	case targetReplicas:
		return servers
	case targetAll:
		return append(servers, nodes...)
	}
	return []string{target}
}

func numberedNames(prefix string, count int) []string {
	var names []string
	for i := range count {
		names = append(names, prefix+strconv.Itoa(i+1))
	}
	return names
}

func overlap(a, b []string) bool {
	return slices.ContainsFunc(a, func(name string) bool { return slices.Contains(b, name) })
}
