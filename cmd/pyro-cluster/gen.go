package main

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/gen"
)

func newGen(*env.Env) *cobra.Command {
	var o gen.Options
	cmd := &cobra.Command{
		Use:   "gen --type INTERFACE [DIRECTORY]",
		Short: "Generate a typed proxy and a skeleton from a Go interface",
		Long: `gen reads an interface from the Go package in DIRECTORY (by default the current directory), and generates a Go file.

For an interface named Calculator, the file contains:

  NewCalculatorProxy     returns a Calculator whose methods call a remote object or object group through a proxy
  CalculatorServant      wraps any Calculator in an object that a daemon can serve
  CalculatorContracts    the contracts of the methods, if any method has one

The generated code encodes and decodes numbers, strings and bytes without reflection. Every method must have an error as its last result, and
should take a context as its first parameter. With --pyi, gen also writes Python type hints. You can put these directives above a method:

  //pyro:readonly      the method does not change anything, so a call may be retried, or sent to several servers
  //pyro:idempotent    running the method again, even later, has no further effect, so a call may be retried
  //pyro:once          the server caches its replies: a retry gets the cached reply, so the call runs once
  //pyro:hedged        a slow call of this idempotent method may also be sent to a second server; read-only methods always allow that
  //pyro:within 200ms  the time limit for a call
  //pyro:oneway        the caller does not wait for a reply
  //pyro:name NAME     callers use this name instead of the Go name in snake_case
  //pyro:keywords      the proxy sends the arguments as keyword arguments

Methods and parameters get snake_case names. A last parameter of type python.Kwargs takes any keywords, and several results form a tuple. A
method whose only result is an iter.Seq2[T, error] is a stream. The output is deterministic, and gen overwrites only files that it has written.

See docs/go/calls.md#generate-typed-proxies.`,
		Example: `  pyro-cluster gen --type Calculator
  pyro-cluster gen --type Calculator --out proxy.go --pyi stubs/calculator.pyi ./calculator
  //go:generate pyro-cluster gen --type Calculator`,
		Args: func(cmd *cobra.Command, args []string) error {
			switch {
			case len(args) > 1:
				return env.Exactly("DIRECTORY")(cmd, args)
			case o.Type == "":
				return env.UsageError(errors.New("no --type"), "name an interface of the package")
			case len(args) == 1:
				o.Dir = args[0]
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error { return gen.Generate(cmd.Context(), o) },
	}
	cmd.Flags().StringVar(&o.Type, "type", "", "name of the Go `interface`")
	cmd.Flags().StringVar(&o.Out, "out", "", "Go `file` to write, which must be in the package's directory (default INTERFACE_pyro.go, in snake_case)")
	cmd.Flags().StringVar(&o.Stub, "pyi", "", "write Python type hints to this `file`, such as calculator.pyi")
	return env.Without(cmd, append(env.SecurityFlags, "ns", "timeout", "output")...)
}
