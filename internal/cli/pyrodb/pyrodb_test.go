package pyrodb

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestRead reads what testdata/make.py made with the real name servers.
func TestRead(t *testing.T) {
	t.Parallel()
	var want []Name
	for i := range 150 {
		n := Name{Name: fmt.Sprintf("name%03d", i), URI: fmt.Sprintf("PYRO:obj%d@localhost:%d", i, 7000+i)}
		if i%3 > 0 {
			n.Tags = []string{"all", fmt.Sprintf("tag%d", i%7)}
		}
		if i%10 > 0 {
			want = append(want, n)
		}
	}
	large := Name{"largé", "PYRO:" + strings.Repeat("x", 9000) + "@localhost:1", []string{strings.Repeat("y", 5000)}}
	want = slices.Insert(want, 0, large)
	for _, file := range []string{"pyro5.sqlite", "pyro4.sqlite"} {
		got, err := Read(filepath.Join("testdata", file))
		if err != nil || !slices.EqualFunc(got, want, equal) {
			t.Errorf("%s: got %d names, %v, want %d\n%.1000v", file, len(got), err, len(want), got)
		}
	}
	got, err := Read("testdata/untagged.sqlite")
	if want := []Name{{"a", "PYRO:a@localhost:1", nil}}; err != nil || !slices.EqualFunc(got, want, equal) {
		t.Errorf("without tags: got %v, %v, want %v", got, err, want)
	}
}

func equal(a, b Name) bool { return a.Name == b.Name && a.URI == b.URI && slices.Equal(a.Tags, b.Tags) }

func TestReadRefuses(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "names")
	if err := os.WriteFile(path, []byte("no database"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Read(path); !errors.Is(err, ErrFormat) || Is(path) {
		t.Errorf("a text: got %v, want %v", err, ErrFormat)
	}
	if err := os.WriteFile(path+"-journal", []byte("half a change"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Read(path); err == nil || !strings.Contains(err.Error(), "-journal") {
		t.Errorf("with a journal: got %v", err)
	}
	if !Is("testdata/pyro5.sqlite") {
		t.Error("a database is not taken for one")
	}
}

// FuzzParse: no file makes the reader panic or run for ever.
func FuzzParse(f *testing.F) {
	for _, file := range []string{"pyro5.sqlite", "untagged.sqlite"} {
		b, err := os.ReadFile(filepath.Join("testdata", file))
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b, uint(0), byte(0))
		for i := range uint(400) {
			f.Add(b, i, byte(0xff))        // header and schema
			f.Add(b, 37*i, byte(1<<(i%8))) // anywhere
		}
	}
	f.Fuzz(func(_ *testing.T, b []byte, at uint, flip byte) {
		if len(b) > 0 {
			b = slices.Clone(b)
			b[at%uint(len(b))] ^= flip
		}
		parse(b)
	})
}
