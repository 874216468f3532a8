package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
)

// section is a titled group of flags or commands in the help.
type section struct {
	title string
	names []string
}

// connectionSection has the flags that select a cluster.
var connectionSection = section{"Connection", append([]string{"ns", "context"}, env.SecurityFlags...)}

// flagSections order the flags of commands that have many.
var flagSections = map[string][]section{
	"server": {
		{"Basics (a single node needs --data-dir and --expect 1; each node of a larger cluster also needs --host and --join)", []string{"data-dir", "expect", "join", "host", "name", "config"}},
		{"Ports and addresses", []string{"port", "udp-port", "raft-port", "http-port", "advertise", "raft-advertise"}},
		{"Raft", []string{"profile", "log-store", "hold-format", "trial", "quorum-wait", "peer-service", "replace-dead", "replace-dead-dry-run"}},
		{"Name server and router", []string{"consistency", "route", "no-router", "max-crashes", "primary-timeout", "remove-dead", "autoclean", "poll-time"}},
		{"HTTP gateway", []string{"gateway-expose", "gateway-key-file", "gateway-cors", "gateway-timeout", "no-gateway"}},
		{"Backups", []string{"backup-dir", "backup-every", "backup-keep", "backup-no-events"}},
		{"Client limits", []string{"max-connections", "max-connections-per-client", "max-calls-per-client", "max-memory-per-client", "max-message-size", "max-rate"}},
		{"Security between nodes", []string{"node-cert", "node-key", "node-ca", "node-uri", "node-tls"}},
		{"Security for clients", []string{"tls-cert", "tls-key", "tls-client-ca", "acl-file", "tls", "tls-ca", "tls-common-name", "secret-file", "insecure", "accept-pickle"}},
		{"Logging and tracing", []string{"log-level", "log-format", "audit-log", "otlp", "pprof"}},
	},
	"loadtest run":      loadtestSections(section{"Rarely needed", []string{"csv", "baseline", "control"}}),
	"loadtest capacity": loadtestSections(section{"Search", []string{"max-rate", "precision", "overload"}}),
}

// loadtestSections returns the sections that run and capacity share, and one with a command's own flags.
func loadtestSections(own section) []section {
	return []section{
		{"Basics", []string{"rate", "duration", "callers", "slo", "scenario"}},
		{"Processes to start", []string{"spawn", "command", "next", "ready", "ready-timeout", "setup", "secure", "acl-file", "identity", "logs"}},
		{"Faults", []string{"fault", "spike", "settle", "fault-exec", "fault-timeout", "dry-run"}},
		{"Reports", []string{"html", "json", "junit", "name", "interval"}},
		{"Load generator", []string{"warmup", "drain", "seed", "python", "processes", "no-pin"}},
		{"Workloads without a script", []string{"call", "string", "work", "replicated"}},
		{"Clients without a script", []string{"client", "contract", "serializer", "connections", "pick", "no-hedging", "silence-timeout", "via-router"}},
		own,
		connectionSection,
		{"Output, timeout and tracing", []string{"output", "timeout", "otlp"}},
	}
}

// help prints the help of commands.
type help struct {
	sections []section // the groups of top-level commands
	width    int       // line width in columns
}

// printHelp prints what a command does and its examples, and only then the details.
func (h help) printHelp(cmd *cobra.Command, _ []string) {
	w := cmd.OutOrStdout()
	summary, details := description(cmd)
	fmt.Fprintf(w, "%s\n\n", reflow(summary, h.width))
	h.writeUsage(w, cmd, details)
}

// description returns the first paragraph of a command's description, and the rest.
func description(cmd *cobra.Command) (summary, details string) {
	summary, details, _ = strings.Cut(cmp.Or(cmd.Long, cmd.Short+"."), "\n\n")
	return summary, details
}

func (h help) printUsage(cmd *cobra.Command) error {
	h.writeUsage(cmd.OutOrStderr(), cmd, "")
	return nil
}

func (h help) writeUsage(w io.Writer, cmd *cobra.Command, details string) {
	fmt.Fprint(w, "Usage:\n")
	if cmd.HasAvailableSubCommands() {
		fmt.Fprintf(w, "  %s COMMAND\n", cmd.CommandPath())
	} else {
		fmt.Fprintln(w, wrap("  ", "      ", cmd.UseLine(), h.width))
	}
	if len(cmd.Aliases) > 0 {
		fmt.Fprintf(w, "\nAliases:\n  %s\n", cmd.NameAndAliases())
	}
	if cmd.HasExample() {
		fmt.Fprintf(w, "\nExamples:\n%s\n", cmd.Example) // not wrapped, so that they can be copied
	}
	if details != "" {
		h.paragraph(w, details)
	}
	if cmd.HasAvailableSubCommands() {
		h.writeCommands(w, cmd)
	}
	h.writeFlags(w, cmd)
	if cmd.HasAvailableSubCommands() {
		h.paragraph(w, fmt.Sprintf(`Run "%s COMMAND --help" for more about a command.`, cmd.CommandPath()))
	}
}

func (h help) paragraph(w io.Writer, text string) { fmt.Fprintf(w, "\n%s\n", reflow(text, h.width)) }

func (h help) writeCommands(w io.Writer, cmd *cobra.Command) {
	var all []string
	for _, c := range cmd.Commands() {
		if c.IsAvailableCommand() || c.Name() == "help" {
			all = append(all, c.Name())
		}
	}
	sections, others := h.sections, "Others"
	if cmd.HasParent() {
		sections, others = nil, "Commands"
	}
	for _, s := range inSections(all, sections, others) {
		h.paragraph(w, s.title+":")
		for _, name := range s.names {
			c, _, _ := cmd.Find([]string{name}) // cannot fail: name is a subcommand of cmd
			text, label := c.Short, fmt.Sprintf("  %-*s ", c.NamePadding(), name)
			if len(c.Aliases) > 0 {
				text += " (also: " + strings.Join(c.Aliases, ", ") + ")"
			}
			fmt.Fprintln(w, wrap(label, strings.Repeat(" ", len(label)), text, h.width))
		}
	}
}

func (h help) writeFlags(w io.Writer, cmd *cobra.Command) {
	for _, s := range flagsOf(cmd) {
		part := pflag.NewFlagSet("", pflag.ContinueOnError)
		part.SortFlags = false
		for _, f := range s.flags {
			part.AddFlag(f)
		}
		h.paragraph(w, s.title+":")
		fmt.Fprintln(w, reflow(strings.TrimSuffix(part.FlagUsages(), "\n"), h.width))
	}
	for _, name := range []string{"ns", "data-dir"} {
		if cmd.Flag(name) != nil && env.Settable(cmd, name) && !cmd.HasSubCommands() {
			h.paragraph(w, fmt.Sprintf(`You can also set flags with environment variables: %s sets --%s.  Put "config show --origin" in front of the command to see each setting and its source.`, env.Variable(cmd, name), name))
		}
	}
}

// flagGroup is a group of flags under a title.
type flagGroup struct {
	title string
	flags []*pflag.Flag
}

// flagsOf returns the flags that apply to a command, grouped as in its help.
func flagsOf(cmd *cobra.Command) (all []flagGroup) {
	var names []string
	flags := cmd.Flags()
	flags.AddFlagSet(cmd.InheritedFlags())
	flags.VisitAll(func(f *pflag.Flag) {
		if !f.Hidden && env.Applies(cmd, f.Name) {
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
		part := flagGroup{title: s.title}
		for _, name := range s.names {
			part.flags = append(part.flags, flags.Lookup(name))
		}
		all = append(all, part)
	}
	return all
}

// inSections groups names by section.  Empty sections are omitted, and the remaining names form a last
// one.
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
