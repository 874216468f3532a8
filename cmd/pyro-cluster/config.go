package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
)

func newConfig(e *env.Env) *cobra.Command {
	return env.Offline(env.NewGroup("config", "Show and check the settings of a node or a command",
		`config shows the settings of a node or of another command, and checks a configuration file before you start a node with it.

Settings come from the command line, from environment variables, and from files: see "pyro-cluster config show --help".`,
		env.Offline(newConfigShow(e)), env.Offline(newConfigCheck(e))))
}

func newConfigShow(e *env.Env) *cobra.Command {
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
			line, mode := slices.Clone(args), env.ModeShow
			if i := slices.Index(line, "--origin"); i >= 0 {
				line, mode = slices.Delete(line, i, i+1), env.ModeShowOrigins
			}
			named, err := namesCommand(e, line)
			switch {
			case err != nil:
				return err
			case named:
			case slices.Contains(line, "--help") || slices.Contains(line, "-h"):
				return cmd.Help()
			default:
				line = slices.Insert(line, 0, "server")
			}
			return runInMode(e, cmd, mode, line)
		},
	}
}

func newConfigCheck(e *env.Env) *cobra.Command {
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
				return env.UsageError(fmt.Errorf("got %d arguments, want one FILE or none", len(args)), "check one file at a time")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			line := []string{"server"}
			if len(args) > 0 {
				line = append(line, "--config", args[0])
			}
			return runInMode(e, cmd, env.ModeCheck, line)
		},
	}
}

// runInMode shows or checks the settings of a command line.  It builds a second command tree, so that
// the flags of cmd do not leak into them.
func runInMode(e *env.Env, cmd *cobra.Command, mode env.Mode, line []string) error {
	if _, err := os.Stat(e.Machine.NodeFile); err != nil && mode == env.ModeCheck && len(line) == 1 && e.Machine.Variables["PCLUSTER_CONFIG"]+e.Machine.Variables["PCLUSTER_DATA_DIR"] == "" {
		return env.UsageError(err, "name the file to check")
	}
	root := newRoot(&env.Env{Machine: e.Machine, Version: e.Version, Output: e.Output, Mode: mode})
	root.SetArgs(line)
	root.SetOut(cmd.OutOrStdout())
	root.SetErr(cmd.ErrOrStderr())
	return root.ExecuteContext(cmd.Context())
}

// namesCommand reports whether a command line names a command.  A name that no command has is an error.
func namesCommand(e *env.Env, line []string) (bool, error) {
	root := newRoot(newEnv(e.Machine))
	found, rest, err := root.Find(line)
	if err != nil || found != root {
		return found != root, err
	}
	root.FParseErrWhitelist.UnknownFlags = true // the flags belong to "server"
	if err := root.ParseFlags(rest); err != nil {
		return false, env.UsageError(err, `see "pyro-cluster config show --help"`)
	}
	names := root.Flags().Args()
	if len(names) > 0 && slices.Contains([]string{".yaml", ".yml"}, filepath.Ext(names[0])) {
		return false, env.UsageError(fmt.Errorf("unknown command %q", names[0]), `for the settings in a file, give "server --config FILE"`)
	}
	return false, env.SubcommandArgs(root, names)
}
