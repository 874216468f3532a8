// Package settings has the commands "config show" and "config check".  They look at the settings of
// another command without running it.
package settings

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"
)

// Mode selects whether a command line is run, shown or checked.
type Mode int

const (
	Run         Mode = iota
	Show             // print the settings
	ShowOrigins      // print the settings, and where each comes from
	Check            // check them as the command does when it starts
)

// Program holds the dependencies that the main program supplies.
type Program struct {
	// Do handles a command line in a certain mode.  It writes where cmd does.
	Do func(cmd *cobra.Command, mode Mode, line []string) error
	// HasCommand reports whether a command line names a command.  A name that no command has is an
	// error.
	HasCommand func(line []string) (bool, error)
	// Usage returns a usage error with a hint.
	Usage func(err error, hint string) error
}

// New returns the command "config".
func New(p Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "config",
		Short: "Show and check settings, such as those of this machine's node",
		Long: `config shows the settings of a node, or of another command, and checks a configuration file before a node starts with it.

Settings come from the command line, from variables, and from files: see "pyro-cluster config show --help".`,
	}
	cmd.AddCommand(p.show(), p.check())
	return cmd
}

func (p Program) show() *cobra.Command {
	return &cobra.Command{
		Use:   "show [--origin] [COMMAND] [FLAGS]",
		Short: "Print each setting of a command, and where it comes from",
		Long: `show prints the settings with which a command would run, and does nothing else.  Without a COMMAND it prints those of this machine's node: "server" without
flags reads /etc/pyro-cluster/config.yaml.

Each setting is looked for in these places, and the first one counts: the command line, a variable such as PCLUSTER_PORT, the file of --config (server) or a
context (commands that ask nodes), the default.  --origin prints which it was.

Put "config show --origin" in front of any command line to see what it would do.`,
		Example: `  pyro-cluster config show --origin
  pyro-cluster config show --origin server --config new.yaml --port 7000
  pyro-cluster config show --origin ns list`,
		// The flags are those of the other command.
		DisableFlagParsing:    true,
		DisableFlagsInUseLine: true,
		Args:                  cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			line, mode := slices.Clone(args), Show
			if i := slices.Index(line, "--origin"); i >= 0 {
				line, mode = slices.Delete(line, i, i+1), ShowOrigins
			}
			named, err := p.HasCommand(line)
			switch {
			case err != nil:
				return err
			case named:
			case slices.Contains(line, "--help") || slices.Contains(line, "-h"):
				return cmd.Help()
			default:
				line = slices.Insert(line, 0, "server")
			}
			return p.Do(cmd, mode, line)
		},
	}
}

func (p Program) check() *cobra.Command {
	return &cobra.Command{
		Use:   "check [FILE]",
		Short: "Check the configuration file of a node",
		Long: `check reads a configuration file as "server --config FILE" does, and the files with certificates that it names.  It finds what would keep the node from starting:
unknown keys, bad values, and settings that exclude each other.  It binds no ports and does not read the node's data.

Without a FILE it checks the settings of this machine's node.  Run it as the user of the service, who has to be able to read the files.`,
		Example: `  sudo -u pyro-cluster pyro-cluster config check
  pyro-cluster config check new.yaml`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 1 {
				return p.Usage(fmt.Errorf("got %d arguments, want one FILE or none", len(args)), "check one file at a time")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			line := []string{"server"}
			if len(args) > 0 {
				line = append(line, "--config", args[0])
			}
			return p.Do(cmd, Check, line)
		},
	}
}
