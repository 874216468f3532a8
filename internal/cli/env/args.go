package env

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/parse"
)

// NewGroup returns a command that only has subcommands.  Its help shows an example of each of the first two.
func NewGroup(use, short, long string, subcommands ...*cobra.Command) *cobra.Command {
	var examples []string
	for _, sub := range subcommands[:min(2, len(subcommands))] {
		examples = append(examples, firstExample(sub)...)
	}
	cmd := &cobra.Command{Use: use, Short: short, Long: long, Example: strings.Join(examples, "\n"), Args: SubcommandArgs, RunE: ShowHelp}
	cmd.AddCommand(subcommands...)
	return cmd
}

// firstExample returns the lines of a command's first example, with its comment and its continuation lines.
func firstExample(cmd *cobra.Command) []string {
	lines := strings.Split(cmd.Example, "\n")
	last := slices.IndexFunc(lines, func(line string) bool {
		return !strings.HasPrefix(line, "  #") && !strings.HasSuffix(line, `\`)
	})
	return lines[:last+1]
}

// SubcommandArgs rejects an unknown subcommand, which cobra does only at the root.
func SubcommandArgs(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	hint := SeeHelp(cmd)
	cmd.SuggestionsMinimumDistance = 2 // cobra's default edit distance, which it sets only at the root
	if near := cmd.SuggestionsFor(args[0]); len(near) > 0 {
		hint = fmt.Sprintf("did you mean %q?", near[0])
	}
	return UsageError(fmt.Errorf("unknown command %q", args[0]), hint)
}

// ShowHelp is the RunE of a command that only has subcommands.
func ShowHelp(cmd *cobra.Command, _ []string) error { return cmd.Help() }

// Exactly returns a check that there is one argument for each name.
func Exactly(names ...string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) == len(names) {
			return nil
		}
		want := "none"
		if len(names) > 0 {
			want = strings.Join(names, " ")
		}
		return UsageError(fmt.Errorf("got %s, want %s", display.Count(len(args), "argument"), want), SeeHelp(cmd))
	}
}

// Exclusive returns a check that at most one of the flags is given.
func Exclusive(flags ...string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, _ []string) error {
		if given := given(cmd, flags); len(given) > 1 {
			return UsageError(fmt.Errorf("%s exclude each other", strings.Join(given, " and ")), "give one of them")
		}
		return nil
	}
}

// Without hides global flags that do not apply to cmd from its help, and rejects them.
func Without(cmd *cobra.Command, flags ...string) *cobra.Command {
	if slices.Contains(flags, "ns") {
		flags = append(flags, "context")
	}
	addNote(cmd, foreignNote, flags)
	cmd.Args = cobra.MatchAll(cmd.Args, func(cmd *cobra.Command, _ []string) error {
		if given := given(cmd, flags); len(given) > 0 {
			return UsageError(fmt.Errorf("%s means nothing here", given[0]), SeeHelp(cmd))
		}
		return nil
	})
	return cmd
}

// OneOf returns a check that one of the flags is given.
func OneOf(flags ...string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(given(cmd, flags)) == 0 {
			return UsageError(fmt.Errorf("neither --%s", strings.Join(flags, " nor --")), "give one of them")
		}
		return Exclusive(flags...)(cmd, args)
	}
}

func given(cmd *cobra.Command, flags []string) []string {
	var names []string
	for _, name := range flags {
		f := cmd.Flags().Lookup(name)
		switch {
		case f == nil || !f.Changed:
		case len(f.Annotations[originNote]) > 0:
			names = append(names, Origin(f))
		default:
			names = append(names, "--"+name)
		}
	}
	return names
}

// SeeHelp returns the hint that points to the help of cmd.
func SeeHelp(cmd *cobra.Command) string {
	return fmt.Sprintf(`see "%s --help"`, cmd.CommandPath())
}

// enum is a flag that takes one of a few words.
type enum struct {
	value   *string
	allowed []string
}

func (e *enum) String() string {
	if e.value == nil { // the zero value, which pflag makes to find the default
		return ""
	}
	return *e.value
}

func (e *enum) Set(s string) error {
	word, err := parse.Choice(s, e.allowed...)
	if err == nil {
		*e.value = word
	}
	return err
}

func (e *enum) Type() string { return strings.Join(e.allowed, "|") }

// Choice returns a flag that takes one of a few words.
func Choice(value *string, allowed ...string) pflag.Value { return &enum{value, allowed} }

// ChoicesOf returns the words that a flag takes, or nil if [Choice] has not made it.
func ChoicesOf(f *pflag.Flag) []string {
	if e, ok := f.Value.(*enum); ok {
		return e.allowed
	}
	return nil
}

// Offline marks a command that talks to no cluster.
func Offline(cmd *cobra.Command) *cobra.Command {
	return Without(cmd, append([]string{"ns", "timeout"}, SecurityFlags...)...)
}
