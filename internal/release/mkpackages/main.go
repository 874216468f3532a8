// Mkpackages builds the program and makes packages for Debian and Red Hat with it.  It needs Go and
// nothing else.  "make packages" runs it, and deploy/linux/nfpm.yaml says what is in the packages.
//
// The same source, version, SOURCE_DATE_EPOCH and Go toolchain make the same packages.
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

	"github.com/goreleaser/nfpm/v2"
	_ "github.com/goreleaser/nfpm/v2/deb"
	_ "github.com/goreleaser/nfpm/v2/rpm"

	"github.com/pyro-cluster/pyro-cluster/internal/release/program"
	"github.com/pyro-cluster/pyro-cluster/internal/release/version"
)

// options are the command-line options.
type options struct {
	dir            string // the output directory
	version        string // the program's version
	packageVersion string
	architectures  []string
	created        time.Time
}

func main() {
	ctx, restore := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, restore) // a second signal ends it at once
	err := run(ctx, os.Args[1:], os.Getenv, os.Stdout, os.Stderr)
	if err == nil || errors.Is(err, flag.ErrHelp) {
		return
	}
	fmt.Fprintln(os.Stderr, "mkpackages:", err)
	if errors.Is(err, errUsage) {
		os.Exit(2)
	}
	os.Exit(1)
}

var errUsage = errors.New("wrong usage")

// run makes the packages, and prints their names.
func run(ctx context.Context, args []string, getenv func(string) string, stdout, stderr io.Writer) error {
	o, err := parseOptions(args, getenv, stderr)
	if err != nil {
		return err
	}
	b := &builder{version: o.version, built: map[program.Target][]byte{}}
	common, err := makeTexts(ctx, b)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(o.dir, 0o755); err != nil {
		return err
	}
	for _, arch := range o.architectures {
		names, err := makePackages(ctx, o, arch, b, common)
		if err != nil {
			return fmt.Errorf("%s: %w", arch, err)
		}
		for _, name := range names {
			fmt.Fprintln(stdout, name)
		}
	}
	return nil
}

// makePackages makes the packages for one processor, and returns their paths.
func makePackages(ctx context.Context, o options, arch string, b *builder, common texts) (names []string, err error) {
	stage, err := os.MkdirTemp("", "mkpackages-*")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(stage)) }()
	if err := makeStage(ctx, stage, arch, o, b, common); err != nil {
		return nil, err
	}
	variables := map[string]string{"STAGE": stage, "ARCH": arch, "VERSION": o.packageVersion}
	config, err := nfpm.ParseFileWithEnvMapping("deploy/linux/nfpm.yaml", func(name string) string { return variables[name] })
	if err != nil {
		return nil, err
	}
	config.MTime = o.created
	for _, format := range []string{"deb", "rpm"} {
		path, err := makePackage(&config, format, o.dir)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", format, err)
		}
		names = append(names, path)
	}
	return names, nil
}

func makePackage(config *nfpm.Config, format, dir string) (path string, err error) {
	info, err := config.Get(format)
	if err != nil {
		return "", err
	}
	packager, err := nfpm.Get(format)
	if err != nil {
		return "", err
	}
	info = nfpm.WithDefaults(info)
	path = filepath.Join(dir, packager.ConventionalFileName(info))
	f, err := os.Create(path)
	if err != nil {
		return "", err
	}
	if err := errors.Join(packager.Package(info, f), f.Close()); err != nil {
		return "", errors.Join(err, os.Remove(path)) // do not leave a partial package
	}
	return path, nil
}

func parseOptions(args []string, getenv func(string) string, stderr io.Writer) (options, error) {
	var o options
	f := flag.NewFlagSet("mkpackages", flag.ContinueOnError)
	f.SetOutput(io.Discard) // an error is one line
	f.StringVar(&o.dir, "o", "bin", "`directory` for the packages")
	f.StringVar(&o.version, "version", "", "of the program, as git describe prints it")
	arch := f.String("arch", "amd64,arm64", "processors")
	err := f.Parse(args)
	if errors.Is(err, flag.ErrHelp) {
		f.SetOutput(stderr)
		f.Usage()
		return o, err
	}
	if err == nil {
		o.architectures = strings.Split(*arch, ",")
		err = o.check(f.Args(), getenv("SOURCE_DATE_EPOCH"))
	}
	if err != nil {
		return o, fmt.Errorf("%w: %w", errUsage, err)
	}
	return o, nil
}

// architectures are the 64-bit architectures whose names Go and the packages share.
var architectures = []string{"amd64", "arm64"}

// check validates and completes the options.
func (o *options) check(args []string, epoch string) error {
	if len(args) > 0 {
		return fmt.Errorf("got the argument %q, want flags alone", args[0])
	}
	for _, arch := range o.architectures {
		if !slices.Contains(architectures, arch) {
			return fmt.Errorf("-arch has %q: give one or more of %s", arch, strings.Join(architectures, ","))
		}
	}
	seconds := int64(0)
	if epoch != "" {
		var err error
		if seconds, err = strconv.ParseInt(epoch, 10, 64); err != nil || seconds < 0 {
			return fmt.Errorf("SOURCE_DATE_EPOCH is %q: give seconds since 1970, or nothing", epoch)
		}
	}
	o.created = time.Unix(seconds, 0).UTC()
	v, err := version.Parse(o.version)
	o.packageVersion = v.Package(o.created)
	return err
}
