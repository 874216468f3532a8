package loadtest

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
)

// checkPython returns an error unless c.Python has the packages that the run needs.  If the default
// Python lacks them, it sets c.Python to a fallback that has them.
func (c *Config) checkPython(ctx context.Context) error {
	if !c.needsPython() {
		return nil
	}
	imports, wanted := "import Pyro5, serpent", "Pyro5 (pip install Pyro5)"
	if c.pythonClients() || (c.spawn != nil && c.spawn.Package) {
		imports, wanted = "from pyro_cluster import connect", "the package pyro_cluster (see docs/install.md)"
	}
	if c.hasScript() {
		imports, wanted = "from pyro_cluster import load", "the package pyro_cluster of version 0.6 or later (see docs/install.md)"
	}
	err := tryPython(ctx, c.Python, imports)
	if err == nil {
		return nil
	}
	if c.Python == Defaults().Python {
		for _, python := range fallbackPythons(c.Program) {
			if tryPython(ctx, python, imports) == nil {
				c.Python = python
				return nil
			}
		}
	}
	return fmt.Errorf("--python %s: %w: name a Python that has %s", c.Python, err, wanted)
}

// fallbackPythons lists the places of the Python whose pip may have installed the program.
func fallbackPythons(program string) []string {
	// pipx and uv put a link to the program on the PATH.
	if target, err := filepath.EvalSymlinks(program); err == nil {
		program = target
	}
	dir := filepath.Dir(program)
	if runtime.GOOS == "windows" {
		// Outside a virtual environment, python.exe is above the folder Scripts.  The Python of the PATH
		// is rarely called python3 there.
		return []string{filepath.Join(dir, "python"), filepath.Join(dir, "..", "python"), "python"}
	}
	return []string{filepath.Join(dir, "python3"), filepath.Join(dir, "python")}
}

// tryPython runs code.  If that fails, the error is the last line of the output.
func tryPython(ctx context.Context, python, code string) error {
	out, err := exec.CommandContext(ctx, python, "-B", "-c", code).CombinedOutput()
	text := strings.TrimSpace(string(out))
	if err == nil || text == "" {
		return err
	}
	lines := strings.Split(text, "\n")
	return errors.New(lines[len(lines)-1])
}
