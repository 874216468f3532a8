// Mkimage builds the program and writes a container image with it, as an archive that "docker
// load", "podman load" and "ctr images import" read.  It needs no container engine and no network.
// "make image" runs it; Containerfile makes the same image with an engine.  Beside the archive it
// leaves a list of the modules in the program, as .cdx.json.
//
// The same source, version, SOURCE_DATE_EPOCH and Go toolchain make the same archive, byte for
// byte.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	cdx "github.com/CycloneDX/cyclonedx-go"
	"github.com/google/go-containerregistry/pkg/name"

	"github.com/pyro-cluster/pyro-cluster/internal/release/program"
	"github.com/pyro-cluster/pyro-cluster/internal/release/sbom"
)

// options are the command-line options.
type options struct {
	tag     name.Tag
	arch    string
	out     string // a file; empty to push the image
	version string
	created time.Time
}

func main() {
	ctx, restore := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, restore) // a second signal ends it at once
	err := run(ctx, os.Args[1:], os.Getenv, os.Stdout, os.Stderr)
	if err == nil || errors.Is(err, flag.ErrHelp) {
		return
	}
	fmt.Fprintln(os.Stderr, "mkimage:", err)
	if errors.Is(err, errUsage) {
		os.Exit(2)
	}
	os.Exit(1)
}

var errUsage = errors.New("wrong usage")

// run makes the image and prints its name and digest.
func run(ctx context.Context, args []string, getenv func(string) string, stdout, stderr io.Writer) error {
	opts, err := parseOptions(args, getenv, stderr)
	if err != nil {
		return err
	}
	if opts.out == "" {
		return push(ctx, opts, program.Build, stdout)
	}
	built, err := program.Build(ctx, program.Target{OS: "linux", Arch: opts.arch, Version: opts.version})
	if err != nil {
		return err
	}
	img, err := newImage(opts, built)
	if err != nil {
		return err
	}
	if err := writeFile(opts.out, func(w io.Writer) error { return writeArchive(w, img, opts.tag) }); err != nil {
		return err
	}
	digest, err := img.Digest()
	if err != nil {
		return err
	}
	text, err := bill(opts, built)
	if err != nil {
		return err
	}
	if err := writeFile(strings.TrimSuffix(opts.out, ".tar")+".cdx.json", func(w io.Writer) error { _, err := w.Write(text); return err }); err != nil {
		return err
	}
	fmt.Fprintf(stdout, "%s %s linux/%s %s\n", opts.out, opts.tag, opts.arch, digest)
	return nil
}

// bill returns the list of the modules in the image.
func bill(o options, built []byte) ([]byte, error) {
	return sbom.New(sbom.Product{Type: cdx.ComponentTypeContainer, Name: o.tag.Name(), Version: o.version, Created: o.created}, built)
}

// architectures are the 64-bit architectures that have the same name in Go and in container engines.
var architectures = []string{"amd64", "arm64", "loong64", "ppc64le", "riscv64", "s390x"}

func parseOptions(args []string, getenv func(string) string, stderr io.Writer) (options, error) {
	var o options
	f := flag.NewFlagSet("mkimage", flag.ContinueOnError)
	f.SetOutput(io.Discard) // an error is one line
	f.StringVar(&o.out, "o", "", "`file` to write")
	toRegistry := f.Bool("push", false, "push to the registry in -name instead, for amd64 and arm64 at once")
	tag := f.String("name", "localhost/pyro-cluster:devel", "`name` of the image, with a tag")
	f.StringVar(&o.arch, "arch", "amd64", "processor: "+strings.Join(architectures, ", "))
	f.StringVar(&o.version, "version", "devel", "of the program")
	err := f.Parse(args)
	if errors.Is(err, flag.ErrHelp) {
		f.SetOutput(stderr)
		f.Usage()
		return o, err
	}
	if err == nil {
		err = o.check(f.Args(), *tag, *toRegistry, getenv("SOURCE_DATE_EPOCH"))
	}
	if err != nil {
		return o, fmt.Errorf("%w: %w", errUsage, err)
	}
	return o, nil
}

// check validates and completes the options.
func (o *options) check(args []string, tag string, toRegistry bool, epoch string) error {
	switch {
	case len(args) > 0:
		return fmt.Errorf("got the argument %q, want flags alone", args[0])
	case (o.out == "") != toRegistry:
		return errors.New("want either -o or -push: name the file to write")
	case !slices.Contains(architectures, o.arch):
		return fmt.Errorf("-arch is %q: give one of %s", o.arch, strings.Join(architectures, ", "))
	case o.version == "" || strings.ContainsAny(o.version, " \t\r\n'\""):
		return fmt.Errorf("-version is %q: give one word, such as v1.2.3", o.version)
	}
	var err error
	if o.tag, err = name.NewTag(tag); err != nil || !strings.HasSuffix(tag, ":"+o.tag.TagStr()) {
		return fmt.Errorf("-name is %q: give name:tag, such as registry.example.org/pyro-cluster:v1.2.3", tag)
	}
	// The reproducible-builds.org convention.
	seconds := int64(0)
	if epoch != "" {
		if seconds, err = strconv.ParseInt(epoch, 10, 64); err != nil || seconds < 0 {
			return fmt.Errorf("SOURCE_DATE_EPOCH is %q: give seconds since 1970, or nothing", epoch)
		}
	}
	o.created = time.Unix(seconds, 0).UTC()
	return nil
}

// writeFile writes a file atomically.
func writeFile(path string, write func(io.Writer) error) (err error) {
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*")
	if err != nil {
		if e, ok := errors.AsType[*os.PathError](err); ok {
			return fmt.Errorf("write %s: %w", path, e.Err) // the temporary name would not help the user
		}
		return err
	}
	defer os.Remove(f.Name()) // gone already if all went well
	if err := errors.Join(write(f), f.Chmod(0o644), f.Close()); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return os.Rename(f.Name(), path)
}
