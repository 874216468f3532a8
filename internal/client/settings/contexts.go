package settings

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/versions"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/parse"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/spelling"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/yamlfile"
)

// contextsVersion is the newest format of the file that this program reads.
const contextsVersion = 1

// Contexts is the content of the file of contexts.  A context has values for some of the [Keys].  It holds
// the names of files with secrets, never the secrets.
type Contexts struct {
	Version  uint64                       `yaml:"version,omitempty"`
	Current  string                       `yaml:"current,omitempty"`
	Contexts map[string]map[string]string `yaml:"contexts"`
}

// Get returns the values of a context.
func (c *Contexts) Get(name string) (map[string]string, error) {
	saved, ok := c.Contexts[name]
	if !ok {
		return nil, &Error{NotFound, fmt.Errorf("there is no context %s", name),
			spelling.DidYouMean(name, slices.Collect(maps.Keys(c.Contexts)), `see "pyro-cluster context list"`)}
	}
	return saved, nil
}

// Store keeps the contexts in a file.
type Store struct {
	Dir string // see [ConfigDir]
}

// ConfigDir returns the user's directory for pyro-cluster, or "" if there is none.
func ConfigDir() string {
	dir, err := os.UserConfigDir()
	if err != nil {
		return ""
	}
	return filepath.Join(dir, "pyro-cluster")
}

// Path returns the name of the file.
func (s Store) Path() string { return filepath.Join(s.Dir, "contexts.yaml") }

// Read returns the contexts; without a file there are none.
func (s Store) Read() (*Contexts, error) {
	all := &Contexts{Contexts: map[string]map[string]string{}}
	if s.Dir == "" {
		return all, nil
	}
	root, err := yamlfile.Read(s.Path())
	if errors.Is(err, fs.ErrNotExist) {
		return all, nil
	} else if _, ok := errors.AsType[*fs.PathError](err); ok {
		return nil, invalid(err, "make it readable")
	} else if err != nil {
		return nil, &Error{Damaged, err, "correct or delete it"}
	}
	entries, err := yamlfile.Settings(root)
	if err != nil {
		return nil, s.damaged(err, "correct it")
	}
	// The version comes first: it decides what the other keys mean.
	if i := slices.IndexFunc(entries, func(e yamlfile.Entry) bool { return e.Name() == "version" }); i >= 0 {
		text, _ := entries[i].Text()
		if all.Version, err = parse.Uint(text); err != nil {
			return nil, s.damaged(&yamlfile.Error{Line: entries[i].Line, Text: "version: " + err.Error()}, "correct it")
		}
		if err := versions.Check(all.Version, contextsVersion); err != nil {
			return nil, fmt.Errorf("%s: %w", s.Path(), err)
		}
	}
	for _, e := range entries {
		if err := s.readEntry(all, e); err != nil {
			return nil, err
		}
	}
	return all, nil
}

func (s Store) readEntry(all *Contexts, e yamlfile.Entry) error {
	switch e.Name() {
	case "version":
	case "current":
		if name, ok := e.Text(); ok {
			all.Current = name
		} else if !yamlfile.IsNull(e.Value) {
			return s.damaged(&yamlfile.Error{Line: e.Line, Text: "current has no plain value"}, "write the name of one context")
		}
	case "contexts":
		named, err := yamlfile.Entries(e.Value)
		if err != nil {
			return s.damaged(err, "correct it")
		}
		for _, context := range named {
			if all.Contexts[context.Key], err = s.readContext(context); err != nil {
				return err
			}
		}
	default:
		if e.Value.Anchor == "" { // a key with a YAML anchor holds settings that contexts share
			return s.damaged(&yamlfile.Error{Line: e.Line, Text: fmt.Sprintf("unknown key %q", e.Key)},
				spelling.DidYouMean(e.Key, []string{"current", "contexts"}, "the keys are current and contexts"))
		}
	}
	return nil
}

func (s Store) readContext(context yamlfile.Entry) (map[string]string, error) {
	entries, err := yamlfile.Settings(context.Value)
	if err != nil {
		return nil, s.damaged(err, "correct it")
	}
	saved := map[string]string{}
	for _, e := range entries {
		values, ok := e.List()
		switch {
		case !slices.Contains(Keys, e.Name()):
			return nil, s.damaged(&yamlfile.Error{Line: e.Line, Text: fmt.Sprintf("context %s: unknown key %q", context.Key, e.Key)},
				spelling.DidYouMean(e.Key, Keys, "a context holds "+strings.Join(Keys, ", ")))
		case !ok && !yamlfile.IsNull(e.Value), len(values) > 1 && e.Name() != "ns":
			return nil, s.damaged(&yamlfile.Error{Line: e.Line, Text: fmt.Sprintf("context %s: %s has no plain value", context.Key, e.Key)},
				"write KEY: VALUE; only ns takes a list")
		}
		saved[e.Name()] = strings.Join(values, ",")
	}
	return saved, nil
}

func (s Store) damaged(err error, hint string) error {
	return &Error{Damaged, yamlfile.InFile(s.Path(), err), hint}
}

// Update replaces the file atomically, readable only by its owner.
func (s Store) Update(change func(*Contexts) error) error {
	if s.Dir == "" {
		return invalid(errors.New("there is no configuration directory"), "set HOME or XDG_CONFIG_HOME")
	}
	all, err := s.Read()
	if err != nil {
		return err
	}
	if err := change(all); err != nil {
		return err
	}
	text, err := yaml.Marshal(all)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(s.Dir, 0o700); err != nil {
		return err
	}
	path := s.Path()
	if target, err := filepath.EvalSymlinks(path); err == nil { // keep a symlink, such as one into a dotfiles repository
		path = target
	}
	f, err := os.CreateTemp(filepath.Dir(path), ".contexts.*") // has mode 0600
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return nil
}
