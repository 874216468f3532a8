package arguments

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
)

func parseText(text string, seed uint64) (*List, error) {
	return Parse(Split(text), seed, func(s string) any { return s })
}

func calls(t *testing.T, text string, seed uint64, n int) (all string) {
	t.Helper()
	l, err := parseText(text, seed)
	if err != nil {
		t.Fatal(err)
	}
	for range n {
		all += fmt.Sprint(l.Next())
	}
	return all
}

func TestExpansion(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "my keys.txt")
	if err := os.WriteFile(file, []byte("\ufeffa b\r\n\r\n#c\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]string{
		`{"a":{}}`:                   `[{"a":{}}][{"a":{}}][{"a":{}}]`,
		`{"a":{{counter}}} x`:        `[{"a":0} x][{"a":1} x][{"a":2} x]`,
		"{{name}}":                   "[{{name}}][{{name}}][{{name}}]",
		"k{{ counter }}{{random:1}}": "[k00][k10][k20]",
		"{{line:" + file + "}}":      "[a b][#c][a b]",
	} {
		if got := calls(t, text, 1, 3); got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}

func TestRandom(t *testing.T) {
	t.Parallel()
	const text = "{{random:2}} {{random:2}}"
	got := calls(t, text, 1, 1000)
	if got != calls(t, text, 1, 1000) || got == calls(t, text, 2, 1000) {
		t.Error("the seed does not determine the sequence")
	}
	for _, pair := range []string{"0 0", "0 1", "1 0", "1 1"} {
		if n := strings.Count(got, pair); n < 200 || n > 300 {
			t.Errorf("got %s %d times, want about 250", pair, n)
		}
	}
}

// A placeholder is expanded, refused or reported, and never sent silently.
func TestNoPlaceholderRemains(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 1))
	pieces := []string{"{{", "}}", "{", "}", " ", "counter", "random:", "0", "7", "{{counter}}"}
	for range 2000 {
		text := ""
		for range rng.IntN(7) {
			text += pieces[rng.IntN(len(pieces))]
		}
		if l, err := parseText(text, 1); err == nil && l.Suspect == nil && strings.Contains(fmt.Sprint(l.Next()), "{{") {
			t.Errorf("%q: got %q", text, l.Next())
		}
	}
}

func TestLineInJSONString(t *testing.T) {
	t.Parallel()
	const line = `a", "b\n` + "\t<é>"
	file := filepath.Join(t.TempDir(), "lines")
	if err := os.WriteFile(file, []byte(line), 0o600); err != nil {
		t.Fatal(err)
	}
	asText := func(s string) any { return s }
	asJSON := func(s string) (v any) {
		if json.Unmarshal([]byte(s), &v) != nil {
			return s
		}
		return v
	}
	for _, test := range []struct {
		word  string
		value func(string) any
		want  any
	}{
		{`"LINE"`, asJSON, line},
		{`["LINE"]`, asJSON, []any{line}},
		{`{"\"\\":"LINE","n":{{counter}},"LINE":"xLINE"}`, asJSON, map[string]any{`"\`: line, "n": 0.0, line: "x" + line}},
		{`LINE`, asJSON, line},
		{`say"LINE"`, asJSON, `say"` + line + `"`},
		{`["LINE"]`, asText, `["` + line + `"]`},
	} {
		l, err := Parse([]string{strings.ReplaceAll(test.word, "LINE", "{{line:"+file+"}}")}, 1, test.value)
		if err != nil {
			t.Fatal(err)
		}
		if got := l.Next()[0]; !reflect.DeepEqual(got, test.want) {
			t.Errorf("%s: got %#v, want %#v", test.word, got, test.want)
		}
	}
}

func TestSplit(t *testing.T) {
	t.Parallel()
	for text, want := range map[string][]string{
		`bank  open "ann lee" 5`:                                        {"bank", "open", `"ann lee"`, "5"},
		`{"name": "a \" b", "n": [1, 2]} [ ]`:                           {`{"name": "a \" b", "n": [1, 2]}`, "[ ]"},
		`{"id": {{counter}}, "of": "{{line:my file}} x"} {{ counter }}`: {`{"id": {{counter}}, "of": "{{line:my file}} x"}`, "{{ counter }}"},
		`'ann lee' 'it's {{counter}}'`:                                  {"ann lee", "it's {{counter}}"},
		// What is neither JSON nor in quotes splits at every space.
		`o'brien 5" d'or 7"`: {"o'brien", `5"`, "d'or", `7"`},
		`[a b] {"a": 1`:      {"[a", "b]", `{"a":`, "1"},
		`"a b"c 'ann' 'x`:    {`"a`, `b"c`, "'ann'", "'x"},
	} {
		if got := Split(text); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

func TestSplitKeepsAnyJSONWhole(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 1))
	pieces := []string{" ", "a", `"`, `\`, "'", "[", "}", "\u00a0", "é", "\n"}
	for range 500 {
		var want []string
		for range 1 + rng.IntN(4) {
			var text string
			for range rng.IntN(6) {
				text += pieces[rng.IntN(len(pieces))]
			}
			values := []any{text, []any{text, 1}, map[string]any{text: []any{nil, text}}, 7}
			encoded, _ := json.MarshalIndent(values[rng.IntN(len(values))], "", " ")
			want = append(want, string(encoded))
		}
		if got := Split(strings.Join(want, " ")); !slices.Equal(got, want) {
			t.Fatalf("got %q, want %q", got, want)
		}
	}
}

func TestUUIDsDifferBetweenRuns(t *testing.T) {
	t.Parallel()
	seen := map[any]bool{}
	for range 2 {
		l, err := parseText("{{uuid}}", 1)
		if err != nil {
			t.Fatal(err)
		}
		for range 100 {
			id := l.Next()[0]
			if seen[id] || len(id.(string)) != 36 {
				t.Fatalf("got %q, want a new UUID", id)
			}
			seen[id] = true
		}
	}
}

func TestWarnsOfMixedLines(t *testing.T) {
	t.Parallel()
	asJSON := func(text string) (value any) {
		if json.Unmarshal([]byte(text), &value) != nil {
			return text
		}
		return value
	}
	for _, test := range []struct {
		word, lines string
		warnings    int
	}{
		{`LINE`, "10115\n01067", 1},
		{`{"zip":LINE}`, "10115\n01067", 1},
		{`"LINE"`, "10115\n01067", 0},
		{`LINE`, "10115\n80331", 0},
		{`LINE`, "ann\nbob", 0},
	} {
		file := filepath.Join(t.TempDir(), "lines")
		if err := os.WriteFile(file, []byte(test.lines), 0o600); err != nil {
			t.Fatal(err)
		}
		l, err := Parse([]string{strings.ReplaceAll(test.word, "LINE", "{{line:"+file+"}}")}, 1, asJSON)
		if err != nil {
			t.Fatal(err)
		}
		if got := l.Warnings(); len(got) != test.warnings {
			t.Errorf("%s with %q: got %q, want %d warnings", test.word, test.lines, got, test.warnings)
		}
	}
}
