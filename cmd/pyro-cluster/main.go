package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/outlet"
)

func main() {
	ctx, restore := signal.NotifyContext(context.Background(), env.StopSignals()...)
	// The first signal requests a graceful shutdown.  One second later the default signal handling
	// is restored, so that another signal ends a slow shutdown.  The delay is for senders such as
	// timeout(1), which signal both the process and its group.
	context.AfterFunc(ctx, func() { time.AfterFunc(time.Second, restore) })
	// Commands print text from other users and servers, which must not control the terminal.
	stdout, stderr := escape.Terminal(os.Stdout), outlet.Start(escape.Terminal(os.Stderr))
	code := env.PrintError(stderr, run(ctx, env.ThisMachine(), os.Args[1:], os.Stdin, stdout, stderr))
	stderr.Close()
	os.Exit(code)
}

// run is the whole program.  The end of ctx requests a shutdown, which is no error for long-running
// commands.
func run(ctx context.Context, machine env.Machine, args []string, stdin io.Reader, stdout, stderr io.Writer) error {
	root := newRoot(newEnv(machine))
	root.SetArgs(args)
	root.SetIn(stdin)
	root.SetOut(stdout)
	root.SetErr(stderr)
	root.InitDefaultCompletionCmd() // must follow SetOut, because it captures the output writer
	if c, _, err := root.Find([]string{"completion"}); err == nil {
		c.Args, c.RunE = env.SubcommandArgs, env.ShowHelp // cobra's version does not reject an unknown shell
	}
	cmd, err := root.ExecuteContextC(ctx)
	if err == nil {
		return nil
	}
	if cmd == root && !env.IsFailure(err) {
		err = env.UsageError(err, env.SeeHelp(root)) // cobra's own complaints about commands that do not exist
	}
	err = env.WithoutPackageNames(err, cmd.Flags().Args()...)
	if what := strings.TrimPrefix(cmd.CommandPath(), root.Name()); what != "" {
		return fmt.Errorf("%s: %w", strings.TrimSpace(what), err)
	}
	return err
}

// newEnv returns the environment of one command line, before its flags are parsed.
func newEnv(machine env.Machine) *env.Env {
	return &env.Env{Machine: machine, Version: programVersion(), Output: "table"}
}

func newRoot(e *env.Env) *cobra.Command {
	var wantsVersion bool
	root := &cobra.Command{
		Use:   "pyro-cluster",
		Short: "Highly available Pyro: a replicated name server, object groups, and calls that survive failures",
		Long: `pyro-cluster runs and manages a replicated name server that Pyro5 programs can use without changes.

Exit codes: 0 success; 1 the operation failed; 2 usage error; 3 nothing is reachable, or there is no quorum;
4 no such name, group or node; 5 refused; 6 damaged data; 7 another process is running this node.`,
		Example: `  pyro-cluster dev       # try it out, with three nodes on this machine
  pyro-cluster status    # in another terminal`,
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          env.SubcommandArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if wantsVersion {
				return printVersion(e, cmd)
			}
			return env.ShowHelp(cmd, args)
		},
	}
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error { return env.UsageError(err, env.SeeHelp(cmd)) })
	e.AddFlags(root.PersistentFlags())
	h := help{sections: addCommands(e, root), width: helpColumns(e.Machine)}
	root.SetHelpCommand(newHelp(root))
	root.SetHelpFunc(h.printHelp)
	root.SetUsageFunc(h.printUsage)
	root.Flags().BoolVar(&wantsVersion, "version", false, "print the version")
	settingsLoader{e}.install(root)
	completer{e}.addCompletion(root)
	return root
}

// newHelp is cobra's help command, except that help for what does not exist is an error.
func newHelp(root *cobra.Command) *cobra.Command {
	return &cobra.Command{
		Use:     "help [COMMAND]",
		Short:   "Show the help for a command",
		Example: "  pyro-cluster help ns register",
		RunE: func(_ *cobra.Command, args []string) error {
			cmd, rest, err := root.Find(args)
			if err != nil {
				return err
			}
			if len(rest) > 0 {
				return env.SubcommandArgs(cmd, rest)
			}
			cmd.InitDefaultHelpFlag()
			return cmd.Help()
		},
	}
}
