package main

import (
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
)

func newContract(e *env.Env) *cobra.Command {
	f := &callFlags{}
	cmd := env.NewGroup("contract", "Show and compare the contracts of methods",
		`contract shows the contracts of methods: whether a call may be retried when its outcome is unknown, how long it may
take, and whether a slow call may be hedged to a second server.`,
		newContractShow(e, f), newContractDiff(e, f))
	f.addHandshake(cmd.PersistentFlags())
	return cmd
}

// contractRow is a method with its contract.
type contractRow struct {
	Method   string `json:"method"`
	Contract string `json:"contract"`
}

func newContractShow(e *env.Env, f *callFlags) *cobra.Command {
	return &cobra.Command{
		Use:     "show OBJECT",
		Short:   "Show the contracts of an object or a group",
		Example: "  pyro-cluster contract show PYRONAME:bank",
		Args:    env.Exactly("OBJECT"),
		RunE: func(cmd *cobra.Command, args []string) error {
			d, err := describeArg(e, cmd, args[0], f)
			if err != nil {
				return err
			}
			rows := make([]contractRow, len(d.meta.Methods))
			for i, name := range d.meta.Methods {
				rows[i] = contractRow{name, d.meta.Contracts[name].String()}
			}
			return e.Print(cmd.OutOrStdout(), rows, func(w io.Writer) {
				fmt.Fprint(w, "METHOD\tCONTRACT\n")
				for _, r := range rows {
					escape.Fprintf(w, "%s\t%s\n", r.Method, r.Contract)
				}
			})
		},
	}
}

// contractDifference is a method whose contract differs between a and b.
type contractDifference struct {
	Method string `json:"method"`
	A      string `json:"a"` // empty: there is no such method
	B      string `json:"b"`
}

func newContractDiff(e *env.Env, f *callFlags) *cobra.Command {
	return &cobra.Command{
		Use:   "diff OBJECT OBJECT",
		Short: "Compare the contracts of two objects",
		Long: `diff lists the methods whose contracts differ between two objects, and the methods that only one of the objects has. It
exits with 1 if it finds any. Use it to compare a new version of a server with the group that it is going to join.`,
		Example: "  pyro-cluster contract diff PYRONAME:bank PYRO:bank@db4.example.org:7000",
		Args:    env.Exactly("OBJECT", "OBJECT"),
		RunE: func(cmd *cobra.Command, args []string) error {
			a, err := describeArg(e, cmd, args[0], f)
			if err != nil {
				return err
			}
			b, err := describeArg(e, cmd, args[1], f)
			if err != nil {
				return err
			}
			rows := compareContracts(a.meta, b.meta)
			err = e.Print(cmd.OutOrStdout(), rows, func(w io.Writer) {
				for _, r := range rows {
					escape.Fprintf(w, "%s\t%s\t%s\n", r.Method, contractOrNone(r.A), contractOrNone(r.B))
				}
			})
			if err == nil && len(rows) > 0 {
				return env.ExitStatus(env.ExitFailed)
			}
			return err
		},
	}
}

// compareContracts returns the differences in the order of names.
func compareContracts(a, b core.Metadata) []contractDifference {
	texts := func(m core.Metadata) map[string]string {
		texts := make(map[string]string, len(m.Methods))
		for _, name := range m.Methods {
			texts[name] = m.Contracts[name].String()
		}
		return texts
	}
	inA, inB := texts(a), texts(b)
	all := maps.Clone(inA)
	maps.Copy(all, inB)
	rows := []contractDifference{}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if inA[name] != inB[name] {
			rows = append(rows, contractDifference{name, inA[name], inB[name]})
		}
	}
	return rows
}

func contractOrNone(contract string) string {
	if contract == "" {
		return "(no such method)"
	}
	return contract
}
