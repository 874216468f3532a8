package main

import (
	"flag"
	"fmt"
	"html"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
)

var update = flag.Bool("update", false, "write docs/reference/commands.md")

const referenceIntroduction = `# Commands and flags

<!-- Generated from the help texts: go test ./cmd/pyro-cluster -run TestReference -update -->

This page has the same texts as ` + "`pyro-cluster COMMAND --help`" + `. [Settings](cli.md) explains what the commands
have in common: addresses, contexts, environment variables and exit codes.
`

// TestReference keeps docs/reference/commands.md equal to the help texts.  With -update it writes that page.
func TestReference(t *testing.T) {
	t.Parallel()
	const path = "../../docs/reference/commands.md"
	want := referencePage()
	if *update {
		writeFile(t, path, want)
	}
	got, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want {
		t.Error("docs/reference/commands.md differs from the help texts: run go test ./cmd/pyro-cluster -run TestReference -update")
	}
}

func TestHelpAsMarkdown(t *testing.T) {
	t.Parallel()
	for help, want := range map[string]string{
		"see --data-dir, or -o json.":       "see `--data-dir`, or `-o` json.",
		`run "pyro-cluster ns list --all".`: "run `pyro-cluster ns list --all`.",
		"one-way, well--known":              "one-way, well--known",
		"p99<5ms, a.*.b or x[0]":            `p99&lt;5ms, a.\*.b or x\[0\]`,
		"as PCLUSTER_NS says":               "as `PCLUSTER_NS` says",
		"See docs/guide/jobs.md.":           "See [guide/jobs.md](../guide/jobs.md).",
	} {
		if got := inlineMarkdown(help); got != want {
			t.Errorf("inlineMarkdown(%q) = %q, want %q", help, got, want)
		}
	}
}

// referencePage returns the Markdown of all commands.  The empty environment keeps the machine's settings
// out of it.
func referencePage() string {
	root := newRoot(newEnv(env.Machine{}))
	root.InitDefaultCompletionCmd()
	groups := topLevelGroups(root)

	var page strings.Builder
	page.WriteString(referenceIntroduction)
	writeContents(&page, groups)
	writeGlobalFlags(&page, root)
	for _, group := range groups {
		for _, cmd := range group.commands {
			writeCommand(&page, cmd)
		}
	}
	return page.String()
}

// topLevelGroups returns the commands of root as its help groups them.
func topLevelGroups(root *cobra.Command) (groups []commandGroup) {
	var names []string
	for _, cmd := range availableBelow(root) {
		names = append(names, cmd.Name())
	}
	sections := addCommands(new(env.Env), &cobra.Command{})
	for _, s := range inSections(names, sections, "Others") {
		group := commandGroup{title: s.title}
		for _, name := range s.names {
			cmd, _, _ := root.Find([]string{name}) // the name is one of root's own
			group.commands = append(group.commands, cmd)
		}
		groups = append(groups, group)
	}
	return groups
}

func availableBelow(cmd *cobra.Command) []*cobra.Command {
	if cmd.Name() == "completion" {
		return nil // Cobra's texts for each shell would change with its version
	}
	return slices.DeleteFunc(slices.Clone(cmd.Commands()), func(c *cobra.Command) bool { return !c.IsAvailableCommand() })
}

// commandWords returns the words that select a command, such as "ns list".
func commandWords(cmd *cobra.Command) string {
	return strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
}

func commandLink(label string, cmd *cobra.Command) string {
	return fmt.Sprintf("[%s](#%s)", label, strings.ReplaceAll(commandWords(cmd), " ", "-"))
}

func writeContents(page *strings.Builder, groups []commandGroup) {
	for _, group := range groups {
		fmt.Fprintf(page, "\n**%s**\n\n", group.title)
		for _, cmd := range group.commands {
			fmt.Fprintf(page, "- %s: %s.", commandLink(cmd.Name(), cmd), inlineMarkdown(cmd.Short))
			var below []string
			for _, sub := range availableBelow(cmd) {
				below = append(below, commandLink(sub.Name(), sub))
			}
			if len(below) > 0 {
				page.WriteString("<br>" + strings.Join(below, ", "))
			}
			page.WriteString("\n")
		}
	}
}

func writeGlobalFlags(page *strings.Builder, root *cobra.Command) {
	page.WriteString("\n## Global flags\n\nThe commands take these flags, unless their section says otherwise.\n")
	writeFlagTable(page, root, visibleFlags(root.PersistentFlags()))
}

func visibleFlags(set *pflag.FlagSet) (flags []*pflag.Flag) {
	set.VisitAll(func(f *pflag.Flag) {
		if !f.Hidden && f.Name != "help" {
			flags = append(flags, f)
		}
	})
	return flags
}

// writeCommand writes the section of a command, and those of its subcommands.
func writeCommand(page *strings.Builder, cmd *cobra.Command) {
	level := "##"
	if cmd.Parent().HasParent() {
		level = "###"
	}
	fmt.Fprintf(page, "\n%s %s\n", level, commandWords(cmd))

	takesArguments := strings.Contains(cmd.Use, " ")
	if takesArguments || !cmd.HasAvailableSubCommands() {
		fmt.Fprintf(page, "\n```text\n%s\n```\n", wrap("", "    ", cmd.UseLine(), defaultColumns))
	}
	summary, details := description(cmd)
	writeProse(page, summary)
	if len(cmd.Aliases) > 0 {
		fmt.Fprintf(page, "\nYou can also write `%s` for `%s`.\n", strings.Join(cmd.Aliases, "` or `"), cmd.Name())
	}
	if cmd.HasExample() {
		fmt.Fprintf(page, "\n```sh\n%s\n```\n", exampleIndent.ReplaceAllString(cmd.Example, ""))
	}
	writeProse(page, details)
	writeFlagsOf(page, cmd)

	below := availableBelow(cmd)
	if len(below) > 0 {
		page.WriteString("\n| subcommand | purpose |\n|---|---|\n")
	}
	for _, sub := range below {
		fmt.Fprintf(page, "| %s | %s |\n", commandLink(commandWords(sub), sub), tableCell(sub.Short))
	}
	if shared := visibleFlags(cmd.PersistentFlags()); len(shared) > 0 {
		page.WriteString("\nThese flags apply to all of the subcommands:\n")
		writeFlagTable(page, cmd, shared)
	}
	for _, sub := range below {
		writeCommand(page, sub)
	}
}

// writeFlagsOf writes a command's own flags, and says which of the global ones it takes.  A command whose
// help sorts its flags by subject keeps that order, with the global flags among them.
func writeFlagsOf(page *strings.Builder, cmd *cobra.Command) {
	if flagSections[commandWords(cmd)] != nil {
		for _, s := range flagsOf(cmd) {
			fmt.Fprintf(page, "\n**%s**\n", inlineMarkdown(s.title))
			writeFlagTable(page, cmd, s.flags)
		}
		return
	}

	writeFlagTable(page, cmd, visibleFlags(cmd.LocalNonPersistentFlags()))
	if cmd.HasAvailableSubCommands() {
		return
	}

	var taken, lacking []string
	for _, f := range visibleFlags(cmd.Root().PersistentFlags()) {
		if !env.Applies(cmd, f.Name) {
			lacking = append(lacking, "`--"+f.Name+"`")
		} else {
			taken = append(taken, "`--"+f.Name+"`")
		}
	}
	switch {
	case len(lacking) == 0:
	case len(taken) == 0:
		page.WriteString("\nIt takes no [global flags](#global-flags).\n")
	case len(taken) <= len(lacking):
		fmt.Fprintf(page, "\nOf the [global flags](#global-flags), it takes only %s.\n", strings.Join(taken, ", "))
	default:
		fmt.Fprintf(page, "\nOf the [global flags](#global-flags), it does not take %s.\n", strings.Join(lacking, ", "))
	}
}

// writeFlagTable names the variables only of the global flags and of a node's.  Deployments set those, and
// docs/reference/cli.md has the rule for all others.
func writeFlagTable(page *strings.Builder, cmd *cobra.Command, flags []*pflag.Flag) {
	if len(flags) == 0 {
		return
	}
	withVariables := !cmd.HasParent() || env.IsServer(cmd)
	page.WriteString("\n| flag | default | meaning |\n|---|---|---|\n")
	for _, f := range flags {
		value, usage := pflag.UnquoteUsage(f)
		name := strings.TrimSpace("--" + f.Name + " " + value)
		if f.Shorthand != "" {
			name = "-" + f.Shorthand + ", " + name
		}
		name = codeInTable(name)
		if withVariables && env.Settable(cmd, f.Name) {
			name += "<br>`" + env.Variable(cmd, f.Name) + "`"
		}
		fmt.Fprintf(page, "| %s | %s | %s |\n", name, defaultOf(f), tableCell(usage))
	}
}

// defaultOf leaves out the zero values, as the help does.
func defaultOf(f *pflag.Flag) string {
	if slices.Contains([]string{"", "false", "0", "0s", "[]"}, f.DefValue) {
		return ""
	}
	return codeInTable(strings.Trim(f.DefValue, "[]"))
}

// codeInTable returns a span of code.  GitHub and MkDocs disagree on how to escape a bar between backticks,
// so such a span is HTML.  A line may break after each bar.
func codeInTable(text string) string {
	if !strings.Contains(text, "|") {
		return "`" + text + "`"
	}
	return "<code>" + strings.ReplaceAll(html.EscapeString(text), "|", "&#124;<wbr>") + "</code>"
}

func tableCell(text string) string {
	return strings.ReplaceAll(inlineMarkdown(text), "|", "&#124;")
}

// writeProse writes the paragraphs and lists of a help text, which have the form that reflow reads.
func writeProse(page *strings.Builder, text string) {
	previous := ""
	for line := range strings.SplitSeq(text, "\n") {
		kind, markdown := proseLine(line)
		if kind != "" && kind != previous {
			page.WriteString("\n")
		}
		if kind != "" {
			page.WriteString(markdown + "\n")
		}
		previous = kind
	}
}

// proseLine converts one line of a help text.  Neighbouring lines of one kind form a block, and an empty
// line has no kind.
func proseLine(line string) (kind, markdown string) {
	item := listItem.FindStringSubmatch(line)
	switch {
	case line == "":
		return "", ""
	case line[0] != ' ':
		return "paragraph", inlineMarkdown(line)
	case item != nil:
		return "list", fmt.Sprintf("- `%s`: %s", strings.TrimSpace(item[1]), inlineMarkdown(item[2]))
	default:
		return "code", "    " + strings.TrimSpace(line)
	}
}

var (
	exampleIndent = regexp.MustCompile(`(?m)^  `)
	// markedUp matches a quoted command, a flag, a variable or a page of the manual.
	markedUp      = regexp.MustCompile(`"pyro-cluster [^"|]*"|"[a-z ]+ --[^"|]*"|\B--[a-z][a-z0-9-]*|\B-[a-z]\b|\b[A-Z]+(?:_[A-Z]+)+\b|docs/[a-z0-9/-]+\.md(?:#[a-z0-9-]+)?`)
	escapeMarkups = strings.NewReplacer("<", "&lt;", "*", `\*`, "[", `\[`, "]", `\]`, `\`, `\\`, "`", "\\`", "__", `\_\_`)
)

// inlineMarkdown returns Markdown that shows a line of plain text, with its flags as code and its pages as
// links.
func inlineMarkdown(text string) string {
	text = strings.Join(strings.Fields(text), " ")
	var out strings.Builder
	done := 0
	for _, span := range markedUp.FindAllStringIndex(text, -1) {
		out.WriteString(escapeMarkups.Replace(text[done:span[0]]))
		match := text[span[0]:span[1]]
		if page, isPage := strings.CutPrefix(match, "docs/"); isPage {
			fmt.Fprintf(&out, "[%s](../%s)", page, page)
		} else {
			fmt.Fprintf(&out, "`%s`", strings.Trim(match, `"`))
		}
		done = span[1]
	}
	out.WriteString(escapeMarkups.Replace(text[done:]))
	return out.String()
}
