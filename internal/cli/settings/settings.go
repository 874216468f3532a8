// Package settings has the commands "config show" and "config check".  They look at the settings of
// another command without running it.
//
// This package is a part of the command pyro-cluster, and not a library.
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
		Short: "Show and check the settings of a node or a command",
		Long: `config shows the settings of a node or of another command, and checks a configuration file before you start a node with it.

Settings come from the command line, from environment variables, and from files: see "pyro-cluster config show --help".`,
	}
	cmd.AddCommand(p.show(), p.check())
	return cmd
}

func (p Program) show() *cobra.Command {
	return &cobra.Command{
		Use:   "show [--origin] [COMMAND] [FLAGS]",
		Short: "Print each setting of a command, and where it comes from",
		Long: `show prints the settings that a command would use, without running the command.  Without a COMMAND, it prints the settings of this machine's node.  These are the
settings of "server" without flags, which reads /etc/pyro-cluster/config.yaml.

Each setting comes from the first of these sources that has it: the command line, an environment variable such as PCLUSTER_PORT, the --config file (for server) or the
context (for commands that connect to nodes), and finally the default.  --origin prints the source of each setting.

Put "config show --origin" in front of any command line to see which settings it would use.`,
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
		Long: `check reads a configuration file as "server --config FILE" does, including the certificate files that it refers to.  It reports what would keep the node from starting:
unknown keys, invalid values and conflicting settings.  It does not bind any ports or read the node's data.

Without a FILE, it checks the settings of this machine's node.  Run it as the service's user, because that user must be able to read the files.`,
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
