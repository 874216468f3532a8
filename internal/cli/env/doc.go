// Package env has what all commands of pyro-cluster share: the global flags, the clients that follow from
// them, printing, checks of arguments, and exit codes.
//
// # Writing a command
//
// A command is a function that takes the [Env] and returns a [cobra.Command]:
//
//	func Command(e *env.Env) *cobra.Command {
//		return &cobra.Command{
//			Use:     "where NAME",
//			Short:   "Print the URI of a name",
//			Example: "  pyro-cluster where bank",
//			Args:    env.Exactly("NAME"),
//			RunE: func(cmd *cobra.Command, args []string) error {
//				return e.WithClient(cmd, func(ctx context.Context, c *naming.Client) error {
//					entry, err := c.Lookup(ctx, args[0])
//					if err != nil {
//						return err
//					}
//					uri := entry.URI.String()
//					return e.Print(cmd.OutOrStdout(), map[string]string{"uri": uri}, func(w io.Writer) { env.Row(w, uri) })
//				})
//			},
//		}
//	}
//
// The function is called Command if the command has its own package below internal/cli.  In package main, and
// for a subcommand, it is named like newWhere.  Nothing else differs.  A top-level command gets a line in
// cmd/pyro-cluster/commands.go, and [NewGroup] makes a command out of subcommands.  Variables, contexts,
// tracing and the manual page follow from that.
//
//   - Read the Env only in Args and RunE.  The flags are not parsed yet when the function runs.
//   - Connect with [Env.WithClient], [Env.WithEvents] or [Env.ObjectProxy].  A command that needs no cluster says
//     so with [Offline], and [Without] refuses single global flags.
//   - Print with [Env.Print], which obeys --output and escapes control characters.  It keeps line breaks, so write
//     each line with [Row], escape.Fprintf or escape.Fprintln, which escape those in their arguments.
//   - Return errors, and never exit.  [Classify] knows the exit codes of the libraries' errors.  [Fail] and
//     [UsageError] give another error its code, and a hint that says what to do.
package env
