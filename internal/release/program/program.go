// Package program builds pyro-cluster for images and packages.
package program

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// Target says what to build.
type Target struct {
	OS, Arch string // GOOS and GOARCH
	Version  string // the version that the program reports
}

// Build compiles the program.  The binary is static, and does not depend on the path of the source.
func Build(ctx context.Context, t Target) ([]byte, error) {
	dir, err := os.MkdirTemp("", "pyro-cluster-build-*")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "pyro-cluster")
	// Omit VCS information: the working tree's state is not an input, and Version says what was
	// built.
	cmd := exec.CommandContext(ctx, "go", "build", "-trimpath", "-buildvcs=false", "-ldflags", "-s -w -X main.version="+t.Version,
		"-o", path, "github.com/pyro-cluster/pyro-cluster/cmd/pyro-cluster")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS="+t.OS, "GOARCH="+t.Arch, "GOFLAGS=")
	if out, err := cmd.CombinedOutput(); err != nil {
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		return nil, fmt.Errorf("build for %s/%s: %w: %s", t.OS, t.Arch, err, strings.TrimSpace(string(out)))
	}
	return os.ReadFile(path)
}
