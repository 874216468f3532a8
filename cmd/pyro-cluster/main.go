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

	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/outlet"
)

func main() {
	ctx, restore := signal.NotifyContext(context.Background(), stopSignals()...)
	// The first signal requests a graceful shutdown.  One second later the default signal handling
	// is restored, so that another signal ends a slow shutdown.  The delay is for senders such as
	// timeout(1), which signal both the process and its group.
	context.AfterFunc(ctx, func() { time.AfterFunc(time.Second, restore) })
	// Commands print text from other users and servers, which must not control the terminal.
	stdout, stderr := escape.Terminal(os.Stdout), outlet.Start(escape.Terminal(os.Stderr))
	code := printError(stderr, run(ctx, systemEnvironment(), os.Args[1:], os.Stdin, stdout, stderr))
	stderr.Close()
	os.Exit(code)
}

// run is the whole program.  The end of ctx requests a shutdown, which is no error for long-running
// commands.
func run(ctx context.Context, env environment, args []string, stdin io.Reader, stdout, stderr io.Writer) error {
	root := newRoot(env)
	root.SetArgs(args)
	root.SetIn(stdin)
	root.SetOut(stdout)
	root.SetErr(stderr)
	root.InitDefaultCompletionCmd() // must follow SetOut, because it captures the output writer
	if c, _, err := root.Find([]string{"completion"}); err == nil {
		c.Args, c.RunE = subcommandArgs, showHelp // cobra's version does not reject an unknown shell
	}
	cmd, err := root.ExecuteContextC(ctx)
	if err == nil {
		return nil
	}
	if cmd == root && !isFailure(err) {
		err = usageError(err, seeHelp(root)) // cobra's own complaints about commands that do not exist
	}
	err = withoutPackageNames(err, cmd.Flags().Args()...)
	if what := strings.TrimPrefix(cmd.CommandPath(), root.Name()); what != "" {
		return fmt.Errorf("%s: %w", strings.TrimSpace(what), err)
	}
	return err
}

func newRoot(env environment) *cobra.Command {
	return (&globals{env: env, output: "table"}).newRoot()
}

func (g *globals) newRoot() *cobra.Command {
	var printVersion bool
	root := &cobra.Command{
		Use:   "pyro-cluster",
		Short: "Highly available Pyro: a replicated name server, object groups, and calls that survive failures",
		Long: `pyro-cluster runs and manages a replicated name server that Pyro5 programs can use without changes.

To try it out, run "pyro-cluster dev".

Exit codes: 0 success; 1 the operation failed; 2 usage error; 3 nothing is reachable, or there is no quorum;
4 no such name, group or node; 5 refused; 6 damaged data; 7 another process is running this node.`,
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          subcommandArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if printVersion {
				return g.printVersion(cmd, args)
			}
			return showHelp(cmd, args)
		},
	}
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error { return usageError(err, seeHelp(cmd)) })
	flags := root.PersistentFlags()
	flags.StringSliceVar(&g.nodes, "ns", []string{"localhost:9090"}, "nodes to connect to, as `host:port,...`; any one is enough")
	flags.DurationVar(&g.timeout, "timeout", 10*time.Second, "timeout for the whole operation, retries included; in a load test, for each call")
	g.secure.add(flags)
	flags.StringVar(&g.contextName, "context", "", "`name` of the context to take the connection settings from (default: the current context)")
	flags.Var(urlFlag{&g.otlp}, "otlp", "export traces of calls to the OpenTelemetry collector at this `address` (such as localhost:4318) or URL")
	flags.VarP(&enum{&g.output, []string{"table", "json"}}, "output", "o", "output format")
	h := help{sections: g.addCommands(root), width: g.env.helpColumns()}
	root.SetHelpCommand(newHelp(root))
	root.SetHelpFunc(h.printHelp)
	root.SetUsageFunc(h.printUsage)
	root.Flags().BoolVar(&printVersion, "version", false, "print the version")
	settingsLoader{g}.install(root)
	completer{g}.addCompletion(root)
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
				return subcommandArgs(cmd, rest)
			}
			cmd.InitDefaultHelpFlag()
			return cmd.Help()
		},
	}
}
