// Package manual writes manual pages for all commands of the program, from the same texts as
// --help.
//
// This package is a part of the command pyro-cluster, and not a library.
package manual

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Section is a group of flags under a title.
type Section struct {
	Title string
	Flags []*pflag.Flag
}

// Program holds the dependencies that the main program supplies.
type Program struct {
	Version string
	// Flags returns the flags of a command in the order in which its help has them.
	Flags func(cmd *cobra.Command) []Section
	// Variable returns the name of the variable that sets a flag, or nothing.
	Variable func(cmd *cobra.Command, flag string) string
	// Exactly checks the number of arguments.
	Exactly func(names ...string) cobra.PositionalArgs
}

// New returns the command "man".
func New(p Program) *cobra.Command {
	return &cobra.Command{
		Use:   "man DIR",
		Short: "Write the manual pages of all commands",
		Long:  `man writes a manual page for each command into DIR, and creates the directory if necessary.  The Linux packages already include these pages.`,
		Example: `  pyro-cluster man ~/.local/share/man/man1
  man pyro-cluster-server`,
		Args: p.Exactly("DIR"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := os.MkdirAll(args[0], 0o755); err != nil {
				return err
			}
			return p.write(cmd.Root(), args[0])
		},
	}
}

// write writes the page of a command and those of the commands below it.
func (p Program) write(cmd *cobra.Command, dir string) error {
	var b strings.Builder
	p.page(&b, cmd)
	if err := os.WriteFile(filepath.Join(dir, pageName(cmd)+".1"), []byte(b.String()), 0o644); err != nil {
		return err
	}
	for _, c := range subcommands(cmd) {
		if err := p.write(c, dir); err != nil {
			return err
		}
	}
	return nil
}

// subcommands returns the commands that have pages.
func subcommands(cmd *cobra.Command) (all []*cobra.Command) {
	for _, c := range cmd.Commands() {
		if c.IsAvailableCommand() {
			all = append(all, c)
		}
	}
	return all
}

func pageName(cmd *cobra.Command) string { return strings.ReplaceAll(cmd.CommandPath(), " ", "-") }

func reference(cmd *cobra.Command) string { return `\fB` + escape(pageName(cmd)) + `\fR(1)` }

// page writes a page in the language of man(7).
func (p Program) page(w io.Writer, cmd *cobra.Command) {
	fmt.Fprintf(w, ".TH \"%s\" 1 \"\" \"pyro\\-cluster %s\" \"pyro\\-cluster\"\n", escape(strings.ToUpper(pageName(cmd))), escape(p.Version))
	fmt.Fprintf(w, ".SH NAME\n%s \\- %s\n", escape(pageName(cmd)), escape(cmd.Short))
	use := cmd.UseLine()
	if cmd.HasAvailableSubCommands() {
		use = cmd.CommandPath() + " COMMAND"
	}
	fmt.Fprintf(w, ".SH SYNOPSIS\n%s\n", escape(use))
	if cmd.Long != "" {
		fmt.Fprint(w, ".SH DESCRIPTION\n")
		prose(w, cmd.Long)
	}
	if cmd.HasAvailableSubCommands() {
		fmt.Fprint(w, ".SH COMMANDS\n")
		for _, c := range subcommands(cmd) {
			fmt.Fprintf(w, ".TP\n%s\n%s\n", reference(c), escape(c.Short))
		}
	}
	fmt.Fprint(w, ".SH OPTIONS\n")
	for _, s := range p.Flags(cmd) {
		fmt.Fprintf(w, ".SS %s\n", escape(s.Title))
		for _, f := range s.Flags {
			p.flag(w, cmd, f)
		}
	}
	if cmd.HasExample() {
		fmt.Fprint(w, ".SH EXAMPLES\n")
		prose(w, cmd.Example)
	}
	if cmd.HasParent() {
		fmt.Fprintf(w, ".SH SEE ALSO\n%s\n", reference(cmd.Parent()))
	}
}

func (p Program) flag(w io.Writer, cmd *cobra.Command, f *pflag.Flag) {
	value, usage := pflag.UnquoteUsage(f)
	name := `\fB` + escape("--"+f.Name) + `\fR`
	if f.Shorthand != "" {
		name = `\fB` + escape("-"+f.Shorthand) + `\fR, ` + name
	}
	if value != "" {
		name += ` \fI` + escape(value) + `\fR`
	}
	fmt.Fprintf(w, ".TP\n%s\n%s\n", name, escape(usage))
	var notes []string
	switch f.DefValue {
	case "", "false", "0", "0s", "[]": // zero defaults are omitted, as in --help
	default:
		notes = append(notes, "Default: "+strings.Trim(f.DefValue, "[]")+".")
	}
	if v := p.Variable(cmd, f.Name); v != "" {
		notes = append(notes, "Variable: "+v+".")
	}
	if len(notes) > 0 {
		fmt.Fprintf(w, ".br\n%s\n", escape(strings.Join(notes, "  ")))
	}
}

// prose writes text whose paragraphs are separated by blank lines.  Indented lines keep their form.
func prose(w io.Writer, text string) {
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
			fmt.Fprintln(w, escape(strings.TrimPrefix(line, "  ")))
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

// escape keeps text from being read as requests or escapes.  A plain - would become a hyphen, which
// nobody can copy into a shell.
func escape(text string) string {
	text = strings.NewReplacer(`\`, `\e`, `-`, `\-`).Replace(text)
	if strings.HasPrefix(text, ".") || strings.HasPrefix(text, "'") {
		text = `\&` + text
	}
	return text
}
