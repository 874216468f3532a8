package yamlfile_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/yamlfile"
)

func TestSettings(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"Data_Dir: 010\r\nb: [x, 'y']\r\n---\r\n": "1 data-dir [010];2 b [x y];",
		"a: &x 1\nb: [*x]\n<<: {b: 2, c: 3}":      "1 a [1];2 b [1];3 c [3];",
		"a_b: 1\nA-b: 2":                          "line 2: a-b is there twice",
		"a:\n\tb: 1":                              "file.yaml: line 2: found character",
		"&x {<<: *x}":                             "<< wants a mapping",
		"a: 1\n---\nb: 2":                         "more than one document",
	} {
		file := filepath.Join(t.TempDir(), "file.yaml")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		var entries []yamlfile.Entry
		root, err := yamlfile.Read(file)
		if err == nil {
			entries, err = yamlfile.Settings(root)
		}
		got := ""
		for _, e := range entries {
			list, _ := e.List()
			got += fmt.Sprintf("%d %s %v;", e.Line, e.Name(), list)
		}
		if got != want && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: got %q, %v; want %q", text, got, err, want)
		}
	}
}

func TestNoKeyOfRandomDocumentsIsLost(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	words := []string{"a", "b", "010", "true", "~", "[a]", "{a: b}", "&x c", "*x ", "''", ""}
	for range 2000 {
		text, keys := "", 1+random.IntN(3)
		for range keys {
			text += words[random.IntN(len(words))] + ": " + words[random.IntN(len(words))] + "\n"
		}
		var document yaml.Node
		if yaml.Unmarshal([]byte(text), &document) != nil {
			continue
		}
		if entries, err := yamlfile.Settings(document.Content[0]); err == nil && len(entries) != keys {
			t.Fatalf("%q: got %d entries, want %d or an error", text, len(entries), keys)
		}
	}
}
