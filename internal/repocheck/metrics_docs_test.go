package repocheck

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
)

// TestDocument keeps the tables in docs/reference/alerts.md the same as the code.  With UPDATE_DOCS=1 in the
// environment it writes them.
func TestDocument(t *testing.T) {
	t.Parallel()
	const path, end = "../../docs/reference/alerts.md", "<!-- end of table -->"
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	text, isUpdate := string(content), os.Getenv("UPDATE_DOCS") != ""
	for name, want := range map[string]string{
		"problems": conditionTable(diagnosis.ProblemKinds),
		"notes":    conditionTable(diagnosis.NoteKinds),
		"metrics":  metricTable(mustCatalog(t)),
	} {
		begin := "<!-- table of " + name + " -->\n"
		before, rest, hasBegin := strings.Cut(text, begin)
		got, after, hasEnd := strings.Cut(rest, end)
		if !hasBegin || !hasEnd {
			t.Fatalf("%s has no place for a table, between %q and %q", path, begin, end)
		}
		want = "\n" + want + "\n" // MkDocs needs blank lines around a table
		if got != want && !isUpdate {
			t.Errorf("the table of %s in %s differs from the code; update it with UPDATE_DOCS=1 go test ./internal/repocheck\ngot:%s\nwant:%s", name, path, got, want)
		}
		text = before + begin + want + end + after
	}
	if isUpdate && text != string(content) {
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

func conditionTable(kinds []diagnosis.Kind) string {
	var b strings.Builder
	b.WriteString("| condition | meaning | alert |\n|---|---|---|\n")
	for _, k := range slices.SortedFunc(slices.Values(kinds), func(a, b diagnosis.Kind) int { return strings.Compare(a.Name, b.Name) }) {
		fmt.Fprintf(&b, "| `%s` | %s | %s |\n", k.Name, k.Description, cmp.Or(k.Alert, "none"))
	}
	return b.String()
}

func metricTable(all map[string]*metric) string {
	var b strings.Builder
	b.WriteString("| name | type | labels | meaning |\n|---|---|---|---|\n")
	for _, name := range slices.Sorted(maps.Keys(all)) {
		m := all[name]
		if !strings.HasPrefix(name, "pyro_") {
			continue
		}
		var labels []string
		for _, label := range m.labelNames() {
			text := "`" + label + "`"
			if closed[label] && label != "condition" { // the conditions have their own tables
				text += " (" + strings.Join(slices.Sorted(maps.Keys(m.labels[label])), ", ") + ")"
			}
			labels = append(labels, text)
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", name, m.kind, strings.Join(labels, ", "), m.help)
	}
	return b.String()
}
