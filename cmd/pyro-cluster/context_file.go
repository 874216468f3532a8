package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/versions"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/parse"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/yamlfile"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
)

// contextsVersion is the newest format of the file that this program reads.
const contextsVersion = 1

// contextStore keeps the contexts in a file.
type contextStore struct {
	dir string // the configuration directory; empty if there is none
}

func contextsOf(e *env.Env) contextStore { return contextStore{e.Machine.ConfigDir} }

func (s contextStore) path() string { return filepath.Join(s.dir, "contexts.yaml") }

// read returns the contexts; without a file there are none.
func (s contextStore) read() (*contexts, error) {
	all := &contexts{Contexts: map[string]map[string]string{}}
	if s.dir == "" {
		return all, nil
	}
	root, err := yamlfile.Read(s.path())
	if errors.Is(err, fs.ErrNotExist) {
		return all, nil
	} else if _, ok := errors.AsType[*fs.PathError](err); ok {
		return nil, env.UsageError(err, "make it readable")
	} else if err != nil {
		return nil, env.Fail(env.ExitDamaged, err, "correct or delete it")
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
			return nil, fmt.Errorf("%s: %w", s.path(), err)
		}
	}
	for _, e := range entries {
		if err := s.readEntry(all, e); err != nil {
			return nil, err
		}
	}
	return all, nil
}

func (s contextStore) readEntry(all *contexts, e yamlfile.Entry) error {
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
				didYouMean(e.Key, []string{"current", "contexts"}, "the keys are current and contexts"))
		}
	}
	return nil
}

func (s contextStore) readContext(context yamlfile.Entry) (map[string]string, error) {
	entries, err := yamlfile.Settings(context.Value)
	if err != nil {
		return nil, s.damaged(err, "correct it")
	}
	saved := map[string]string{}
	for _, e := range entries {
		values, ok := e.List()
		switch {
		case !slices.Contains(env.ConnectionFlags, e.Name()):
			return nil, s.damaged(&yamlfile.Error{Line: e.Line, Text: fmt.Sprintf("context %s: unknown key %q", context.Key, e.Key)},
				didYouMean(e.Key, env.ConnectionFlags, "a context holds "+strings.Join(env.ConnectionFlags, ", ")))
		case !ok && !yamlfile.IsNull(e.Value), len(values) > 1 && e.Name() != "ns":
			return nil, s.damaged(&yamlfile.Error{Line: e.Line, Text: fmt.Sprintf("context %s: %s has no plain value", context.Key, e.Key)},
				"write KEY: VALUE; only ns takes a list")
		}
		saved[e.Name()] = strings.Join(values, ",")
	}
	return saved, nil
}

func (s contextStore) damaged(err error, hint string) error {
	return env.Fail(env.ExitDamaged, inFile(s.path(), err), hint)
}

// update replaces the file atomically, readable only by its owner.
func (s contextStore) update(change func(*contexts) error) error {
	if s.dir == "" {
		return env.UsageError(errors.New("there is no configuration directory"), "set HOME or XDG_CONFIG_HOME")
	}
	all, err := s.read()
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
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return err
	}
	path := s.path()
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
