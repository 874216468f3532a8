// Package yamlfile reads YAML files of settings.  It leaves values as text for package parse, because
// YAML's own typing turns 010 into 8 and 2.7 into 2, and refuses "2".
package yamlfile

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
)

// MaxBytes bounds a file.
const MaxBytes = 1 << 20

// Read returns the root of the one document in a file, or nil if the file is empty.  Errors name the
// file.
func Read(path string) (*yaml.Node, error) {
	text, err := textfile.ReadFile(path, MaxBytes)
	if err != nil {
		return nil, err
	}
	var root *yaml.Node
	for d := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var document yaml.Node
		switch err := d.Decode(&document); {
		case err == io.EOF:
			return root, nil
		case err != nil:
			return nil, fmt.Errorf("%s: %w", path, OneLine(err))
		case IsNull(document.Content[0]):
		case root != nil:
			return nil, fmt.Errorf("%s has more than one document", path)
		default:
			root = document.Content[0]
		}
	}
}

// OneLine returns an error of the YAML parser as one line, without the parser's prefix.
func OneLine(err error) error {
	return errors.New(strings.TrimPrefix(strings.ReplaceAll(err.Error(), "\n  ", " "), "yaml: "))
}

// IsNull reports whether a value was left out.
func IsNull(n *yaml.Node) bool { return n == nil || n.ShortTag() == "!!null" }

// Entry is a key of a mapping with its value.
type Entry struct {
	Key   string // the spelling in the file
	Line  int
	Value *yaml.Node // never an alias
}

// Name returns the key as flags are spelled: in lower case, with - for _.
func (e Entry) Name() string { return strings.ToLower(strings.ReplaceAll(e.Key, "_", "-")) }

// Error is a mistake in a line.
type Error struct {
	Line int
	Text string
}

func (e *Error) Error() string { return fmt.Sprintf("line %d: %s", e.Line, e.Text) }

// InFile puts the file in front of an error, as FILE:LINE if the error has a line.
func InFile(path string, err error) error {
	if e, ok := errors.AsType[*Error](err); ok {
		return fmt.Errorf("%s:%d: %s", path, e.Line, e.Text)
	}
	return fmt.Errorf("%s: %w", path, err)
}

// Entries returns the entries of a mapping, merged ones (<<) included, in the order of their lines.
// A null value has none.  The error is an [*Error].
func Entries(n *yaml.Node) ([]Entry, error) {
	if IsNull(n) {
		return nil, nil
	}
	if n.Kind != yaml.MappingNode {
		return nil, &Error{n.Line, "want lines of KEY: VALUE"}
	}
	lines := map[string]int{}
	for pair := range slices.Chunk(n.Content, 2) {
		key := resolve(pair[0])
		if key.Kind != yaml.ScalarNode || IsNull(key) {
			return nil, &Error{key.Line, "want a word as the key"}
		}
		if lines[key.Value] != 0 {
			return nil, &Error{key.Line, key.Value + " is there twice"}
		}
		lines[key.Value] = key.Line
	}
	var values map[string]yaml.Node
	if err := n.Decode(&values); err != nil {
		return nil, &Error{n.Line, "<< wants a mapping with words as its keys, each of them once"}
	}
	var entries []Entry
	for key, value := range values {
		entries = append(entries, Entry{key, cmp.Or(lines[key], value.Line), resolve(&value)})
	}
	slices.SortFunc(entries, func(a, b Entry) int { return cmp.Or(a.Line-b.Line, strings.Compare(a.Key, b.Key)) })
	return entries, nil
}

// Settings is [Entries] for keys that are compared by [Entry.Name], so that two spellings of one key
// are an error.
func Settings(n *yaml.Node) ([]Entry, error) {
	entries, err := Entries(n)
	seen := map[string]bool{}
	for _, e := range entries {
		if seen[e.Name()] {
			return nil, &Error{e.Line, e.Name() + " is there twice"}
		}
		seen[e.Name()] = true
	}
	return entries, err
}

// Text returns the value, and reports whether it is a scalar.
func (e Entry) Text() (string, bool) { return scalar(e.Value) }

// List returns the items of a list of scalars, and false for any other value.  A single scalar
// counts as a list with one item.
func (e Entry) List() ([]string, bool) {
	items := []*yaml.Node{e.Value}
	if e.Value.Kind == yaml.SequenceNode {
		items = e.Value.Content
	}
	texts := make([]string, len(items))
	for i, item := range items {
		var ok bool
		if texts[i], ok = scalar(resolve(item)); !ok {
			return nil, false
		}
	}
	return texts, true
}

func scalar(n *yaml.Node) (string, bool) { return n.Value, n.Kind == yaml.ScalarNode && !IsNull(n) }

func resolve(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}
