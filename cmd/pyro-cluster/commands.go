package main

import (
	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/agents"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/audit"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/backup"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/gateway"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/replicate"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/rights"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/support"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/tls"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/top"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/topics"
)

// commandGroup is a section of the program's help.
type commandGroup struct {
	title    string
	commands []*cobra.Command
}

// commands lists the top-level commands in the order of the help.  Package env explains how to write one.
func commands(e *env.Env) []commandGroup {
	return []commandGroup{
		{"Start here", []*cobra.Command{
			newDev(e),
			newServer(e),
			newClusterStatus(e), // also below "cluster"
		}},
		{"Names, calls and events", []*cobra.Command{
			newNS(e),
			newCall(e),
			newDescribe(e),
			newContract(e),
			replicate.Command(e),
			newSidecar(e),
			topics.Command(e),
			gateway.Command(e),
			agents.Command(e),
		}},
		{"Locks and leader election", []*cobra.Command{
			newLock(e),
			newElect(e),
		}},
		{"Operations", []*cobra.Command{
			newCluster(e),
			top.Command(e),
			support.Command(e),
			rights.Command(e),
			audit.Command(e),
			backup.Command(e),
			backup.RestoreCommand(e), // also below "backup"
			newFsck(e),
			newRecover(e),
			tls.Command(e),
			newKeeper(e),
			newContext(e),
			newConfig(e),
			newLoadtest(e),
		}},
		{"Development", []*cobra.Command{
			newGen(e),
		}},
		{"", []*cobra.Command{ // listed last, with cobra's built-in commands
			newMan(e),
			newVersion(e),
		}},
	}
}

// addCommands adds all commands to root, and returns the sections of its help.
func addCommands(e *env.Env, root *cobra.Command) (sections []section) {
	for _, group := range commands(e) {
		root.AddCommand(group.commands...)
		s := section{title: group.title}
		for _, c := range group.commands {
			s.names = append(s.names, c.Name())
		}
		if s.title != "" {
			sections = append(sections, s)
		}
	}
	return sections
}
