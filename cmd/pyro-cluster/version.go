package main

import (
	"cmp"
	"fmt"
	"io"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/versions"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
)

// version overrides [versions.Product], for a build with -ldflags "-X main.version=v1.2.3".
var version string

// programVersion is the version that nodes publish.
func programVersion() string { return cmp.Or(version, versions.Product) }

// commit returns the commit that the program was built from, if the go command has recorded it.
func commit() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == "vcs.revision" {
				return s.Value
			}
		}
	}
	return ""
}

func newVersion(e *env.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "version",
		Short:   "Print the version",
		Example: "  pyro-cluster version\n  pyro-cluster version -o json",
		Args:    env.Exactly(),
		RunE:    func(cmd *cobra.Command, _ []string) error { return printVersion(e, cmd) },
	}
}

// printVersion is both "version" and --version.
func printVersion(e *env.Env, cmd *cobra.Command) error {
	v := struct {
		Version  string `json:"version"`
		Go       string `json:"go"`
		Platform string `json:"platform"`
		Commit   string `json:"commit,omitempty"`
	}{programVersion(), runtime.Version(), runtime.GOOS + "/" + runtime.GOARCH, commit()}
	return e.Print(cmd.OutOrStdout(), v, func(w io.Writer) {
		fmt.Fprintf(w, "pyro-cluster %s %s %s\n", v.Version, v.Go, v.Platform)
	})
}
