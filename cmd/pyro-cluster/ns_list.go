package main

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"io"
	"iter"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// alignedRows is how many lines of a long table are held back, so that their columns are aligned.
const alignedRows = 20_000

// printEntries is print for a list of any length, which it streams.  After an error the JSON is left
// unterminated, so that no program mistakes a part for the whole.
func printEntries[R interface{ cells() []any }](e *env.Env, w io.Writer, entries iter.Seq2[naming.Entry, error], rowOf func(naming.Entry) R, head ...any) error {
	out := bufio.NewWriter(w)
	if e.IsJSON() {
		return printJSONList(out, entries, rowOf)
	}
	t := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	flush := func() error { return cmp.Or(t.Flush(), out.Flush()) }
	env.Row(t, head...)
	n := 0
	for entry, err := range entries {
		if err != nil {
			return err
		}
		env.Row(t, rowOf(entry).cells()...)
		n++
		if n%alignedRows == 0 {
			if err := flush(); err != nil {
				return err
			}
		}
	}
	return flush()
}

// printJSONList writes what env.PrintJSON writes for a slice of the rows.
func printJSONList[R any](out *bufio.Writer, entries iter.Seq2[naming.Entry, error], rowOf func(naming.Entry) R) error {
	var item bytes.Buffer
	encoder := json.NewEncoder(&item)
	encoder.SetIndent("  ", "  ")
	encoder.SetEscapeHTML(false)
	before, end := "[\n  ", "[]\n"
	for e, err := range entries {
		if err != nil {
			return err
		}
		item.Reset()
		item.WriteString(before)
		if err := encoder.Encode(rowOf(e)); err != nil {
			return err
		}
		if _, err := out.WriteString(escape.String(strings.TrimSuffix(item.String(), "\n"))); err != nil {
			return err
		}
		before, end = ",\n  ", "\n]\n"
	}
	out.WriteString(end) // Flush reports any error
	return out.Flush()
}

// tagList formats tags as a sorted, comma-separated list.
func tagList(tags []string) string {
	// Contract tags are left to "contract show".
	tags = slices.DeleteFunc(slices.Sorted(slices.Values(tags)), naming.IsContractTag)
	return strings.Join(tags, ",")
}
