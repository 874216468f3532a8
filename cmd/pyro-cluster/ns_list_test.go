package main

import (
	"errors"
	"fmt"
	"iter"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// someEntries yields n entries, and then err unless it is nil.
func someEntries(n int, err error) iter.Seq2[naming.Entry, error] {
	return func(yield func(naming.Entry, error) bool) {
		for i := range n {
			if !yield(naming.Entry{Name: fmt.Sprint("<n>", i), Tags: []string{"a", "b"}[:i%3]}, nil) {
				return
			}
		}
		if err != nil {
			yield(naming.Entry{}, err)
		}
	}
}

func TestPrintEntriesAsJSON(t *testing.T) {
	t.Parallel()
	for n := range 4 {
		rows := []nameRow{}
		for e := range someEntries(n, nil) {
			rows = append(rows, rowOf(e))
		}
		var got, want strings.Builder
		err := errors.Join(printEntries(&env.Env{Output: "json"}, &got, someEntries(n, nil), rowOf), env.PrintJSON(&want, rows))
		if err != nil || got.String() != want.String() {
			t.Errorf("%d names: got %q, %v, want %q", n, &got, err, &want)
		}
	}
}

// Names are printed before the list has ended, and its error is not lost.
func TestPrintEntriesBreaksOff(t *testing.T) {
	t.Parallel()
	broken := errors.New("broken")
	for _, format := range []string{"table", "json"} {
		var out strings.Builder
		err := printEntries(&env.Env{Output: format}, &out, someEntries(alignedRows+1, broken), rowOf, "NAME", "URI", "TAGS")
		if got := out.String(); !errors.Is(err, broken) || !strings.Contains(got, "<n>1000") || strings.HasSuffix(got, "\n]\n") {
			t.Errorf("%s: got %d bytes, %v, want names without an end, and the error", format, len(got), err)
		}
	}
}
