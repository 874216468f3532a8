package main

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pyro-cluster/pyro-cluster/cmd/pyro-cluster/manual"
)

// section is a part of a list of flags or commands, for people who see it for the first time.
type section struct {
	title string
	names []string
}

// connectionSection is that of the flags which say whom a command talks to.
var connectionSection = section{"Which cluster, and how to reach it", append([]string{"ns", "context"}, securityFlags...)}

// flagSections order the flags of commands that have many.
var flagSections = map[string][]section{
	"server": {
		{"A first node needs --data-dir and --expect 1; one of several --host and --join, too", []string{"data-dir", "expect", "join", "host", "name", "config"}},
		{"Ports and addresses", []string{"port", "udp-port", "raft-port", "http-port", "advertise", "raft-advertise"}},
		{"Calls by HTTP", []string{"gateway-expose", "gateway-key-file", "gateway-cors", "gateway-timeout", "no-gateway"}},
		{"Backups", []string{"backup-dir", "backup-every", "backup-keep", "backup-no-events"}},
		{"Limits for clients", []string{"max-connections", "max-connections-per-client", "max-calls-per-client", "max-memory-per-client", "max-rate"}},
		{"Security between nodes", []string{"node-cert", "node-key", "node-ca", "node-uri", "node-tls", "insecure"}},
		{"Security towards clients", []string{"tls-cert", "tls-key", "tls-client-ca", "tls", "tls-ca", "tls-common-name", "secret-file", "accept-pickle"}},
	},
}

// printUsage prints what follows the description of a command in its help.
func printUsage(cmd *cobra.Command, commandSections []section) error {
	w := cmd.OutOrStderr()
	fmt.Fprint(w, "Usage:\n")
	if cmd.HasAvailableSubCommands() {
		fmt.Fprintf(w, "  %s COMMAND\n", cmd.CommandPath())
	} else {
		fmt.Fprintf(w, "  %s\n", cmd.UseLine())
	}
	if len(cmd.Aliases) > 0 {
		fmt.Fprintf(w, "\nAliases:\n  %s\n", cmd.NameAndAliases())
	}
	if cmd.HasExample() {
		fmt.Fprintf(w, "\nExamples:\n%s\n", cmd.Example)
	}
	if cmd.HasAvailableSubCommands() {
		printCommands(w, cmd, commandSections)
	}
	printFlags(w, cmd)
	if cmd.HasAvailableSubCommands() {
		fmt.Fprintf(w, "\n\"%s COMMAND --help\" tells more about a command.\n", cmd.CommandPath())
	}
	return nil
}

func printCommands(w io.Writer, cmd *cobra.Command, commandSections []section) {
	var all []string
	for _, c := range cmd.Commands() {
		if c.IsAvailableCommand() || c.Name() == "help" {
			all = append(all, c.Name())
		}
	}
	sections, others := commandSections, "Others"
	if cmd.HasParent() {
		sections, others = nil, "Commands"
	}
	for _, s := range inSections(all, sections, others) {
		fmt.Fprintf(w, "\n%s:\n", s.title)
		for _, name := range s.names {
			c, _, _ := cmd.Find([]string{name}) // one of its own
			fmt.Fprintf(w, "  %-*s %s\n", c.NamePadding(), name, c.Short)
		}
	}
}

func printFlags(w io.Writer, cmd *cobra.Command) {
	for _, s := range flagsOf(cmd) {
		part := pflag.NewFlagSet("", pflag.ContinueOnError)
		part.SortFlags = false
		for _, f := range s.Flags {
			part.AddFlag(f)
		}
		fmt.Fprintf(w, "\n%s:\n%s", s.Title, part.FlagUsages())
	}
	for _, name := range []string{"ns", "data-dir"} {
		if cmd.Flag(name) != nil && settable(cmd, name) && !cmd.HasSubCommands() {
			fmt.Fprintf(w, "\nVariables set flags, too: %s is --%s.  \"config show --origin\" in front of the command prints what is set, and where.\n", variable(cmd, name), name)
		}
	}
}

// flagsOf returns the flags that mean something to a command, in the order in which people read
// about them.
func flagsOf(cmd *cobra.Command) (all []manual.Section) {
	var names []string
	flags := cmd.Flags()
	flags.AddFlagSet(cmd.InheritedFlags())
	flags.VisitAll(func(f *pflag.Flag) {
		if !f.Hidden && !noted(cmd, foreignNote, f.Name) {
			names = append(names, f.Name)
		}
	})
	path := strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
	sections := slices.Clone(flagSections[path])
	if sections == nil {
		var own []string
		cmd.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
			if f.Name != "help" {
				own = append(own, f.Name)
			}
		})
		sections = []section{{"Flags", own}, connectionSection}
	}
	for _, s := range inSections(names, sections, "General") {
		part := manual.Section{Title: s.title}
		for _, name := range s.names {
			part.Flags = append(part.Flags, flags.Lookup(name))
		}
		all = append(all, part)
	}
	return all
}

// inSections divides names as the sections say.  Empty ones are left out; names in none are put
// into a last one.
func inSections(names []string, sections []section, others string) []section {
	var result []section
	rest := slices.Clone(names)
	for _, s := range sections {
		var here []string
		for _, name := range s.names {
			if i := slices.Index(rest, name); i >= 0 {
				here, rest = append(here, name), slices.Delete(rest, i, i+1)
			}
		}
		if len(here) > 0 {
			result = append(result, section{s.title, here})
		}
	}
	if len(rest) > 0 {
		result = append(result, section{others, rest})
	}
	return result
}
