package env

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pyro-cluster/pyro-cluster/internal/client/settings"
)

// VariablePrefix begins the name of each of our variables.  Stock Pyro5 refuses to start when it sees an
// unknown PYRO_ variable.
const VariablePrefix = settings.Prefix

// NewContractVariable sets --new-contract of every command that has it, as it does for pc.serve and
// naming.Serve.  A command's own variable comes first.
const NewContractVariable = VariablePrefix + "NEW_CONTRACT"

// Variable returns the environment variable for a flag of cmd.  Global flags and those of server use
// their own name.  The others are prefixed with their command, so that no variable has two meanings.
func Variable(cmd *cobra.Command, flag string) string {
	words := []string{flag}
	if path := strings.Fields(cmd.CommandPath())[1:]; cmd.Root().PersistentFlags().Lookup(flag) == nil && !IsServer(cmd) {
		words = append(path, flag)
	}
	return VariablePrefix + strings.ToUpper(strings.NewReplacer("-", "_").Replace(strings.Join(words, "_")))
}

// IsServer reports whether cmd is the command "server".
func IsServer(cmd *cobra.Command) bool { return cmd.CommandPath() == cmd.Root().Name()+" server" }

// Keys of the annotations on commands and flags.
const (
	foreignNote = "foreign" // lists the global flags that do not apply to a command
	typedNote   = "typed"   // lists the global flags that a command takes only from the command line
	originNote  = "origin"  // the source of a flag's value, unless it was typed or is the default
)

// ConnectionFlags say which cluster a command talks to, and how.  A context holds values for them.
var ConnectionFlags = settings.Keys

// Unsettable flags are for the command line alone.
var Unsettable = []string{"help", "version"}

// Settable reports whether variables and files may set a flag of cmd.
func Settable(cmd *cobra.Command, flag string) bool {
	return !slices.Contains(Unsettable, flag) && Applies(cmd, flag) && !noted(cmd, typedNote, flag)
}

// Applies reports whether a flag means something to cmd.  It is false for those given to [Without].
func Applies(cmd *cobra.Command, flag string) bool { return !noted(cmd, foreignNote, flag) }

// TypedOnly makes cmd take these global flags only from the command line.
func TypedOnly(cmd *cobra.Command, flags []string) { addNote(cmd, typedNote, flags) }

func noted(cmd *cobra.Command, note, flag string) bool {
	return slices.Contains(strings.Split(cmd.Annotations[note], ","), flag)
}

func addNote(cmd *cobra.Command, note string, flags []string) {
	if cmd.Annotations == nil {
		cmd.Annotations = map[string]string{}
	}
	cmd.Annotations[note] = strings.Join(flags, ",")
}

// Origin returns the source of a flag's value.
func Origin(f *pflag.Flag) string {
	switch note := f.Annotations[originNote]; {
	case len(note) > 0:
		return note[0]
	case f.Changed:
		return "command line"
	}
	return "default"
}

// SetOrigin records the source of a flag's value, for [Origin].
func SetOrigin(f *pflag.Flag, from string) {
	if f.Annotations == nil {
		f.Annotations = map[string][]string{}
	}
	f.Annotations[originNote] = []string{from}
}
