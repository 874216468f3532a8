// Package contracts has the commands "contract show" and "contract diff".
//
// This package is a part of the command pyro-cluster, and not a library.
package contracts

import (
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/core"
)

// Program holds the dependencies that the main program supplies.
type Program struct {
	// Ask returns the metadata of an object, or of a member of a group.
	Ask func(cmd *cobra.Command, object string) (core.Metadata, error)
	// Print writes value as JSON, or calls table for the human-readable form, with tabs between cells.
	Print func(w io.Writer, value any, table func(w io.Writer)) error
	// Exactly checks the number of arguments.
	Exactly func(names ...string) cobra.PositionalArgs
	// Differ is returned after differences were printed.
	Differ error
}

// New returns the command "contract".
func New(p Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "contract",
		Short: "Show and compare the contracts of methods",
		Long: `contract shows the contracts of methods: whether a call may be retried when its outcome is unknown, how long it may
take, and whether a slow call may be hedged to a second server.`,
	}
	cmd.AddCommand(p.show(), p.diff())
	return cmd
}

// method is a method with its contract.
type method struct {
	Method   string `json:"method"`
	Contract string `json:"contract"`
}

func (p Program) show() *cobra.Command {
	return &cobra.Command{
		Use:     "show OBJECT",
		Short:   "Show the contracts of an object or a group",
		Example: "  pyro-cluster contract show PYRONAME:bank",
		Args:    p.Exactly("OBJECT"),
		RunE: func(cmd *cobra.Command, args []string) error {
			m, err := p.Ask(cmd, args[0])
			if err != nil {
				return err
			}
			rows := make([]method, len(m.Methods))
			for i, name := range m.Methods {
				rows[i] = method{name, m.Contracts[name].String()}
			}
			return p.Print(cmd.OutOrStdout(), rows, func(w io.Writer) {
				fmt.Fprint(w, "METHOD\tCONTRACT\n")
				for _, r := range rows {
					fmt.Fprintf(w, "%s\t%s\n", r.Method, r.Contract)
				}
			})
		},
	}
}

// difference is a method whose contract differs between a and b.
type difference struct {
	Method string `json:"method"`
	A      string `json:"a"` // empty: there is no such method
	B      string `json:"b"`
}

func (p Program) diff() *cobra.Command {
	return &cobra.Command{
		Use:   "diff OBJECT OBJECT",
		Short: "Compare the contracts of two objects",
		Long: `diff lists the methods whose contracts differ between two objects, and the methods that only one of the objects has. It
exits with 1 if it finds any. Use it to compare a new version of a server with the group that it is going to join.`,
		Example: "  pyro-cluster contract diff PYRONAME:bank PYRO:bank@db4.example.org:7000",
		Args:    p.Exactly("OBJECT", "OBJECT"),
		RunE: func(cmd *cobra.Command, args []string) error {
			a, err := p.Ask(cmd, args[0])
			if err != nil {
				return err
			}
			b, err := p.Ask(cmd, args[1])
			if err != nil {
				return err
			}
			rows := compare(a, b)
			err = p.Print(cmd.OutOrStdout(), rows, func(w io.Writer) {
				for _, r := range rows {
					fmt.Fprintf(w, "%s\t%s\t%s\n", r.Method, orNone(r.A), orNone(r.B))
				}
			})
			if err == nil && len(rows) > 0 {
				return p.Differ
			}
			return err
		},
	}
}

// compare returns the differences in the order of names.
func compare(a, b core.Metadata) []difference {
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
	rows := []difference{}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if inA[name] != inB[name] {
			rows = append(rows, difference{name, inA[name], inB[name]})
		}
	}
	return rows
}

func orNone(contract string) string {
	if contract == "" {
		return "(no such method)"
	}
	return contract
}
