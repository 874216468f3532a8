package env

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"strings"
	"text/tabwriter"
	"unicode"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
	"github.com/pyro-cluster/pyro-cluster/internal/node/introspect"
)

// Print writes value as JSON, or calls table for the form that people read.  Cells are separated by
// tabs.  Both forms have control characters escaped, also in a pipe, which often ends at a terminal.
func (e *Env) Print(w io.Writer, value any, table func(w io.Writer)) error {
	if e.IsJSON() {
		return PrintJSON(w, value)
	}
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	var text strings.Builder
	table(&text)
	io.WriteString(t, escape.String(text.String())) // Flush reports any error
	return t.Flush()
}

// PrintJSON writes value as indented JSON, with control characters escaped.
func PrintJSON(w io.Writer, value any) error {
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

// Row writes the cells of one line of a table.  A tab or newline inside a cell would shift the
// others.
func Row(w io.Writer, cells ...any) {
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

// PrintResult prints a call's result: a string as it is, anything else as JSON, and a stream item by
// item.  Strings are data for scripts, so they are escaped only on a terminal (see main).
func (e *Env) PrintResult(ctx context.Context, w io.Writer, v any) error {
	if s, ok := v.(stream); ok {
		for item, err := range s.All(ctx) {
			if err == nil {
				err = e.PrintResult(ctx, w, item)
			}
			if err != nil {
				return err
			}
		}
		return nil
	}
	if s, ok := v.(string); ok && !e.IsJSON() {
		_, err := fmt.Fprintln(w, s)
		return err
	}
	return PrintJSON(w, introspect.JSON(v))
}

// Printable replaces the characters of s that could control a terminal.
func Printable(s string) string { return strings.Map(printable, s) }
