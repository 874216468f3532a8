package main

import (
	"fmt"
	"io"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"
)

// version is set by the linker for a release (-ldflags "-X main.version=v1.2.3").  Empty means what
// the go command knows.
var version string

// programVersion is the version that nodes publish: that of the release, else the module version
// that the go command derived from version control.
func programVersion() string {
	if version != "" {
		return version
	}
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" {
		return info.Main.Version
	}
	return "(devel)"
}

func newVersion(g *globals) *cobra.Command {
	return &cobra.Command{
		Use:     "version",
		Short:   "Print the version",
		Example: "  pyro-cluster version\n  pyro-cluster version -o json",
		Args:    exactly(),
		RunE:    g.printVersion,
	}
}

// printVersion is both "version" and --version.
func (g *globals) printVersion(cmd *cobra.Command, _ []string) error {
	v := struct {
		Version  string `json:"version"`
		Go       string `json:"go"`
		Platform string `json:"platform"`
	}{programVersion(), runtime.Version(), runtime.GOOS + "/" + runtime.GOARCH}
	return g.print(cmd.OutOrStdout(), v, func(w io.Writer) {
		fmt.Fprintf(w, "pyro-cluster %s %s %s\n", v.Version, v.Go, v.Platform)
	})
}
