package main

import (
	"github.com/spf13/cobra"
)

// commandGroup is a section of the program's help.
type commandGroup struct {
	title    string
	commands []*cobra.Command
}

// commands lists the top-level commands in the order of the help.  A new command is a file with its
// constructor, and a line here.  Variables, configuration, tracing and its man page follow from that.
func (g *globals) commands() []commandGroup {
	return []commandGroup{
		{"Start here", []*cobra.Command{
			newDev(g),
			newServer(g),
			newClusterStatus(g), // also below "cluster"
		}},
		{"Names, calls and events", []*cobra.Command{
			newNS(g),
			newCall(g),
			newDescribe(g),
			newContract(g),
			newReplicate(g),
			newSidecar(g),
			newEvents(g),
			newGateway(g),
			newAgent(g),
		}},
		{"Locks and leader election", []*cobra.Command{
			newLock(g),
			newElect(g),
		}},
		{"Operations", []*cobra.Command{
			newCluster(g),
			newTop(g),
			newSupport(g),
			newACL(g),
			newAudit(g),
			newBackup(g),
			newRestore(g), // also below "backup"
			newFsck(g),
			newRecover(g),
			newTLS(g),
			newKeeper(g),
			newContext(g),
			newConfig(g),
			newLoadtest(g),
		}},
		{"Development", []*cobra.Command{
			newGen(),
		}},
		{"", []*cobra.Command{ // listed last, with cobra's built-in commands
			newManual(),
			newVersion(g),
		}},
	}
}

// addCommands adds all commands to root, and returns the sections of its help.
func (g *globals) addCommands(root *cobra.Command) (sections []section) {
	for _, group := range g.commands() {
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
