package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
)

// newMan returns the command that writes manual pages, from the same texts as --help.
func newMan(e *env.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "man DIR",
		Short: "Write the manual pages of all commands",
		Long:  `man writes a manual page for each command into DIR, and creates the directory if necessary.  The Linux packages already include these pages.`,
		Example: `  pyro-cluster man ~/.local/share/man/man1
  man pyro-cluster-server`,
		Args: env.Exactly("DIR"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := os.MkdirAll(args[0], 0o755); err != nil {
				return err
			}
			return writePages(e, cmd.Root(), args[0])
		},
	}
	return env.Without(cmd, append([]string{"ns", "output", "timeout"}, env.SecurityFlags...)...)
}

// writePages writes the page of a command and those of the commands below it.
func writePages(e *env.Env, cmd *cobra.Command, dir string) error {
	var b strings.Builder
	writePage(e, &b, cmd)
	if err := os.WriteFile(filepath.Join(dir, pageName(cmd)+".1"), []byte(b.String()), 0o644); err != nil {
		return err
	}
	for _, c := range commandsWithPages(cmd) {
		if err := writePages(e, c, dir); err != nil {
			return err
		}
	}
	return nil
}

// commandsWithPages returns the subcommands of cmd that have pages.
func commandsWithPages(cmd *cobra.Command) (all []*cobra.Command) {
	for _, c := range cmd.Commands() {
		if c.IsAvailableCommand() {
			all = append(all, c)
		}
	}
	return all
}

func pageName(cmd *cobra.Command) string { return strings.ReplaceAll(cmd.CommandPath(), " ", "-") }

func pageReference(cmd *cobra.Command) string { return `\fB` + escapeRoff(pageName(cmd)) + `\fR(1)` }

// writePage writes a page in the language of man(7).
func writePage(e *env.Env, w io.Writer, cmd *cobra.Command) {
	fmt.Fprintf(w, ".TH \"%s\" 1 \"\" \"pyro\\-cluster %s\" \"pyro\\-cluster\"\n", escapeRoff(strings.ToUpper(pageName(cmd))), escapeRoff(e.Version))
	fmt.Fprintf(w, ".SH NAME\n%s \\- %s\n", escapeRoff(pageName(cmd)), escapeRoff(cmd.Short))
	use := cmd.UseLine()
	if cmd.HasAvailableSubCommands() {
		use = cmd.CommandPath() + " COMMAND"
	}
	fmt.Fprintf(w, ".SH SYNOPSIS\n%s\n", escapeRoff(use))
	if cmd.Long != "" {
		fmt.Fprint(w, ".SH DESCRIPTION\n")
		writePageText(w, cmd.Long)
	}
	if cmd.HasAvailableSubCommands() {
		fmt.Fprint(w, ".SH COMMANDS\n")
		for _, c := range commandsWithPages(cmd) {
			fmt.Fprintf(w, ".TP\n%s\n%s\n", pageReference(c), escapeRoff(c.Short))
		}
	}
	fmt.Fprint(w, ".SH OPTIONS\n")
	for _, s := range flagsOf(cmd) {
		fmt.Fprintf(w, ".SS %s\n", escapeRoff(s.title))
		for _, f := range s.flags {
			writePageFlag(w, cmd, f)
		}
	}
	if cmd.HasExample() {
		fmt.Fprint(w, ".SH EXAMPLES\n")
		writePageText(w, cmd.Example)
	}
	if cmd.HasParent() {
		fmt.Fprintf(w, ".SH SEE ALSO\n%s\n", pageReference(cmd.Parent()))
	}
}

func writePageFlag(w io.Writer, cmd *cobra.Command, f *pflag.Flag) {
	value, usage := pflag.UnquoteUsage(f)
	name := `\fB` + escapeRoff("--"+f.Name) + `\fR`
	if f.Shorthand != "" {
		name = `\fB` + escapeRoff("-"+f.Shorthand) + `\fR, ` + name
	}
	if value != "" {
		name += ` \fI` + escapeRoff(value) + `\fR`
	}
	fmt.Fprintf(w, ".TP\n%s\n%s\n", name, escapeRoff(usage))
	var notes []string
	switch f.DefValue {
	case "", "false", "0", "0s", "[]": // zero defaults are omitted, as in --help
	default:
		notes = append(notes, "Default: "+strings.Trim(f.DefValue, "[]")+".")
	}
	if env.Settable(cmd, f.Name) {
		notes = append(notes, "Variable: "+env.Variable(cmd, f.Name)+".")
	}
	if len(notes) > 0 {
		fmt.Fprintf(w, ".br\n%s\n", escapeRoff(strings.Join(notes, "  ")))
	}
}

// writePageText writes text whose paragraphs are separated by blank lines.  Indented lines keep their form.
func writePageText(w io.Writer, text string) {
	example := false
	for line := range strings.Lines(text) {
		line = strings.TrimRight(line, "\n")
		indented := strings.HasPrefix(line, "  ") || strings.HasPrefix(line, "\t")
		switch {
		case indented && !example:
			fmt.Fprint(w, ".PP\n.nf\n.RS 2\n")
			example = true
		case !indented && line != "" && example:
			fmt.Fprint(w, ".RE\n.fi\n.PP\n")
			example = false
		}
		switch {
		case line != "":
			fmt.Fprintln(w, escapeRoff(strings.TrimPrefix(line, "  ")))
		case example:
			fmt.Fprintln(w)
		default:
			fmt.Fprintln(w, ".PP")
		}
	}
	if example {
		fmt.Fprint(w, ".RE\n.fi\n")
	}
}

// escapeRoff keeps text from being read as requests or escapes.  A plain - would become a hyphen, which
// nobody can copy into a shell.
func escapeRoff(text string) string {
	text = strings.NewReplacer(`\`, `\e`, `-`, `\-`).Replace(text)
	if strings.HasPrefix(text, ".") || strings.HasPrefix(text, "'") {
		text = `\&` + text
	}
	return text
}
