package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"strings"
)

var licenceFile = regexp.MustCompile(`(?i)^(licen[cs]e|copying|notice|patents)([.-].*)?$`)

// licences returns the licences of the program and of all modules in it.  Most licences require that
// their text is shipped with the program.
func licences(ctx context.Context, modules []debug.Module) ([]byte, error) {
	own, err := os.ReadFile("LICENSE")
	if err != nil {
		return nil, err
	}
	dirs, err := sources(ctx, modules)
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	fmt.Fprintf(&b, "pyro-cluster, https://github.com/pyro-cluster/pyro-cluster\n\n%s\n\nThe program contains the following modules.\n", own)
	for _, m := range modules {
		texts, err := licenceTexts(dirs[m.Path])
		if err != nil {
			return nil, fmt.Errorf("licence of %s: %w", m.Path, err)
		}
		fmt.Fprintf(&b, "\n%s\n%s %s\n\n%s", strings.Repeat("-", 80), m.Path, m.Version, texts)
	}
	return b.Bytes(), nil
}

// sources returns the directory of each module's source.
func sources(ctx context.Context, modules []debug.Module) (map[string]string, error) {
	root, err := exec.CommandContext(ctx, "go", "env", "GOROOT").Output()
	if err != nil {
		return nil, fmt.Errorf("go env GOROOT: %w", err)
	}
	dirs := map[string]string{"std": strings.TrimSpace(string(root))}
	args := []string{"mod", "download", "-json"}
	for _, m := range modules {
		if m.Path != "std" {
			args = append(args, m.Path+"@"+m.Version)
		}
	}
	cmd := exec.CommandContext(ctx, "go", args...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go mod download: %w: %s", err, bytes.TrimSpace(stderr.Bytes()))
	}
	for d := json.NewDecoder(bytes.NewReader(out)); ; {
		var m struct{ Path, Dir string }
		if err := d.Decode(&m); errors.Is(err, io.EOF) {
			return dirs, nil
		} else if err != nil {
			return nil, fmt.Errorf("go mod download: %w", err)
		}
		dirs[m.Path] = m.Dir
	}
}

// licenceTexts returns the licence and notice files in a module's root.  It fails if there are none,
// because such a module may not be redistributed.
func licenceTexts(dir string) ([]byte, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var texts [][]byte
	for _, e := range entries {
		if e.IsDir() || !licenceFile.MatchString(e.Name()) {
			continue
		}
		text, err := os.ReadFile(filepath.Join(dir, e.Name()))
		if err != nil {
			return nil, err
		}
		texts = append(texts, append(bytes.TrimSpace(text), '\n'))
	}
	if len(texts) == 0 {
		return nil, errors.New("there is no file LICENSE, COPYING or NOTICE")
	}
	return bytes.Join(texts, []byte("\n")), nil
}
