package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"
	"text/tabwriter"
	"unicode"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
	"github.com/pyro-cluster/pyro-cluster/internal/node/introspect"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// print writes value as JSON, or calls table for the form that people read.  Cells are separated by
// tabs.  Both forms have control characters escaped, also in a pipe, which often ends at a terminal.
func (g *globals) print(w io.Writer, value any, table func(w io.Writer)) error {
	if g.output == "json" {
		return printJSON(w, value)
	}
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	var text strings.Builder
	table(&text)
	io.WriteString(t, escape.String(text.String())) // Flush reports any error
	return t.Flush()
}

func printJSON(w io.Writer, value any) error {
	var text strings.Builder
	e := json.NewEncoder(&text)
	e.SetIndent("", "  ")
	e.SetEscapeHTML(false)
	if err := e.Encode(value); err != nil {
		return err
	}
	_, err := io.WriteString(w, escape.String(text.String())) // the encoder leaves DEL and the C1 controls
	return err
}

// alignedRows is how many lines of a long table are held back, so that their columns are aligned.
const alignedRows = 20_000

// printEntries is print for a list of any length, which it streams.  After an error the JSON is left
// unterminated, so that no program mistakes a part for the whole.
func printEntries[R interface{ cells() []any }](g *globals, w io.Writer, entries iter.Seq2[naming.Entry, error], rowOf func(naming.Entry) R, head ...any) error {
	out := bufio.NewWriter(w)
	if g.output == "json" {
		return printJSONList(out, entries, rowOf)
	}
	t := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	flush := func() error { return cmp.Or(t.Flush(), out.Flush()) }
	row(t, head...)
	n := 0
	for e, err := range entries {
		if err != nil {
			return err
		}
		row(t, rowOf(e).cells()...)
		n++
		if n%alignedRows == 0 {
			if err := flush(); err != nil {
				return err
			}
		}
	}
	return flush()
}

// printJSONList writes what printJSON writes for a slice of the rows.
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

// row writes the cells of one line of a table.  A tab or newline inside a cell would shift the
// others.
func row(w io.Writer, cells ...any) {
	texts := make([]string, len(cells))
	for i, c := range cells {
		texts[i] = strings.Map(printable, fmt.Sprint(c))
		if texts[i] == "" {
			texts[i] = "-"
		}
	}
	fmt.Fprintln(w, strings.Join(texts, "\t"))
}

func printable(r rune) rune {
	if unicode.IsControl(r) || display.Reorders(r) { // some terminals also obey control characters beyond ASCII
		return '\uFFFD'
	}
	return r
}

// stream is a result whose items come one by one: a *core.Stream.
type stream interface {
	All(ctx context.Context) iter.Seq2[any, error]
}

// printResult prints a call's result: a string as it is, anything else as JSON, and a stream item by
// item.  Strings are data for scripts, so they are escaped only on a terminal (see main).
func (g *globals) printResult(ctx context.Context, w io.Writer, v any) error {
	if s, ok := v.(stream); ok {
		for item, err := range s.All(ctx) {
			if err == nil {
				err = g.printResult(ctx, w, item)
			}
			if err != nil {
				return err
			}
		}
		return nil
	}
	if s, ok := v.(string); ok && g.output != "json" {
		_, err := fmt.Fprintln(w, s)
		return err
	}
	return printJSON(w, introspect.JSON(v))
}

// tagList formats tags as a sorted, comma-separated list.
func tagList(tags []string) string {
	// Contract tags are left to "contract show".
	tags = slices.DeleteFunc(slices.Sorted(slices.Values(tags)), naming.IsContractTag)
	return strings.Join(tags, ",")
}
