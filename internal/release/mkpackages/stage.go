package main

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"time"

	cdx "github.com/CycloneDX/cyclonedx-go"

	"github.com/pyro-cluster/pyro-cluster/internal/release/program"
	"github.com/pyro-cluster/pyro-cluster/internal/release/sbom"
)

// texts holds the architecture-independent files that the program generates, keyed by their paths in
// the staging directory.
type texts map[string][]byte

// completions maps each shell to the path of its completion script.  The path for zsh differs
// between distributions, so nfpm.yaml sets it.
var completions = map[string]string{
	"bash": "usr/share/bash-completion/completions/pyro-cluster",
	"fish": "usr/share/fish/vendor_completions.d/pyro-cluster.fish",
	"zsh":  "zsh/_pyro-cluster",
}

// builder builds each program once.
type builder struct {
	version string
	built   map[program.Target][]byte
}

func (b *builder) build(ctx context.Context, os, arch string) ([]byte, error) {
	target := program.Target{OS: os, Arch: arch, Version: b.version}
	if b.built[target] == nil {
		built, err := program.Build(ctx, target)
		if err != nil {
			return nil, err
		}
		b.built[target] = built
	}
	return b.built[target], nil
}

// makeTexts runs the program on this machine to get its manual pages and completion scripts.
func makeTexts(ctx context.Context, b *builder) (texts, error) {
	dir, err := os.MkdirTemp("", "mkpackages-*")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	own, err := b.build(ctx, runtime.GOOS, runtime.GOARCH)
	if err != nil {
		return nil, err
	}
	path, pages := filepath.Join(dir, "pyro-cluster"), filepath.Join(dir, "man")
	if err := os.WriteFile(path, own, 0o700); err != nil {
		return nil, err
	}
	run := func(args ...string) ([]byte, error) {
		cmd := exec.CommandContext(ctx, path, args...)
		cmd.Env = []string{} // keep the packager's own settings out
		out, err := cmd.Output()
		if err != nil {
			return nil, fmt.Errorf("pyro-cluster %v: %w", args, err)
		}
		return out, nil
	}
	all := texts{}
	for shell, file := range completions {
		if all[file], err = run("completion", shell); err != nil {
			return nil, err
		}
	}
	if _, err := run("man", pages); err != nil {
		return nil, err
	}
	files, err := os.ReadDir(pages)
	if err != nil {
		return nil, err
	}
	for _, f := range files {
		text, err := os.ReadFile(filepath.Join(pages, f.Name()))
		if err != nil {
			return nil, err
		}
		all["usr/share/man/man1/"+f.Name()+".gz"] = compress(text)
	}
	changes, err := os.ReadFile("CHANGELOG.md")
	if err != nil {
		return nil, err
	}
	all["usr/share/doc/pyro-cluster/changelog.gz"] = compress(changes)
	return all, nil
}

// compress gzips text, without a file name or timestamp in the header.
func compress(text []byte) []byte {
	var b bytes.Buffer
	w, err := gzip.NewWriterLevel(&b, gzip.BestCompression)
	if err != nil {
		panic(err) // the level exists
	}
	w.Write(text) // writing to memory cannot fail
	w.Close()
	return b.Bytes()
}

// makeStage builds the program for a processor, and writes it with all texts to dir.
func makeStage(ctx context.Context, dir, arch string, o options, b *builder, common texts) error {
	built, err := b.build(ctx, "linux", arch)
	if err != nil {
		return err
	}
	modules, err := sbom.Modules(built)
	if err != nil {
		return err
	}
	terms, err := licences(ctx, modules)
	if err != nil {
		return err
	}
	bill, err := sbom.New(sbom.Product{Type: cdx.ComponentTypeApplication, Name: "pyro-cluster", Version: o.version, Created: o.created}, built)
	if err != nil {
		return err
	}
	files := texts{
		"usr/share/doc/pyro-cluster/copyright":     terms,
		"usr/share/doc/pyro-cluster/sbom.cdx.json": bill,
	}
	for path, text := range common {
		files[path] = text
	}
	for path, text := range files {
		if err := writeStaged(filepath.Join(dir, path), text, 0o644); err != nil {
			return err
		}
	}
	if err := writeStaged(filepath.Join(dir, "usr/bin/pyro-cluster"), built, 0o755); err != nil {
		return err
	}
	return setTimes(dir, o.created)
}

func writeStaged(path string, content []byte, mode fs.FileMode) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return os.WriteFile(path, content, mode)
}

// setTimes gives all files one time, so that the same source makes the same packages.
func setTimes(dir string, t time.Time) error {
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return os.Chtimes(path, t, t)
	})
}
