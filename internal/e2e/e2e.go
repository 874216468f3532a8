// Package e2e gives tests the real programs of the project.  The end-to-end suites are below it:
//
//	interop        stock Pyro5 and Pyro4 programs                   make test-race
//	simulation     whole clusters in simulated time                 make test-simulation, make simulate
//	conformance    what every call can rely on                      make test-conformance
//	stalls         calls while a live server falls behind           make test-stalls
//	chaos          nodes and servers that are killed and paused     make test-faults, make chaos
//	agents         mobile agents whose hosts are killed and paused  make test-faults
//	releases       data that the releases have stored               make test-stored-data
//	api            programs written against the last release        make api
//	machines       hosts with addresses of their own                make test-machines
//	pyro5examples  Pyro5's own examples                             make test-examples
//	packages       Python packages that use Pyro                    make test-packages
//	pyrolite       a Java client                                    make test-java
//	browser        the web UI in Chromium                           make test-page
package e2e

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/flock"
)

// root finds the top of the checkout, from the directory in which the test binary starts.
var root = func() string {
	dir, _ := os.Getwd()
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.work")); err == nil {
			break
		}
	}
	return dir
}()

// Path returns the absolute path of a file that is named from the top of the checkout.
func Path(name string) string { return filepath.Join(root, filepath.FromSlash(name)) }

// Python returns the interpreter that has stock Pyro5: that of PCLUSTER_PYTHON, or else that of
// "make venv".  The test fails if there is none.
func Python(t testing.TB) string {
	t.Helper()
	python, err := exec.LookPath(cmp.Or(os.Getenv("PCLUSTER_PYTHON"), Path(".venv/bin/python")))
	if err == nil {
		python, err = filepath.Abs(python)
	}
	if err != nil {
		t.Fatalf("no Python with Pyro5: %v: run make venv", err)
	}
	return python
}

// Version is the version that the programs of [Build] report.
const Version = "v1.2.3-test"

// Program returns the path of pyro-cluster, as [Build] does.
func Program(t testing.TB) string {
	t.Helper()
	return Build(t, "cmd/pyro-cluster")
}

// Build returns the path of an up-to-date build of a main package, which is named from the top of
// the checkout: "examples/chat".  All tests share that file, across test binaries too, and must not
// change it.  It is alone in its directory, which can thus be put on the PATH.
func Build(t testing.TB, pkg string) string {
	t.Helper()
	program, err := Compile(pkg)
	if err != nil {
		t.Fatal(err)
	}
	return program
}

var builds sync.Map // package → func() (string, error)

// Compile is [Build] for a TestMain.
func Compile(pkg string) (string, error) {
	build, _ := builds.LoadOrStore(pkg, sync.OnceValues(func() (string, error) { return compile(pkg) }))
	return build.(func() (string, error))()
}

// compile builds into a fixed place, because go build does not link a file that is up to date.
func compile(pkg string) (string, error) {
	dir := Path(path.Join(".cache/e2e", pkg))
	program := filepath.Join(dir, "bin", path.Base(pkg))
	if runtime.GOOS == "windows" {
		program += ".exe"
	}
	if err := os.MkdirAll(dir, 0o777); err != nil {
		return "", err
	}
	// The test binaries of several packages run at once: one builds, and the others wait for it.
	lock, err := os.Create(filepath.Join(dir, "lock"))
	if err != nil {
		return "", err
	}
	defer lock.Close()
	for err = flock.Lock(lock); errors.Is(err, flock.ErrLocked); err = flock.Lock(lock) {
		time.Sleep(50 * time.Millisecond)
	}
	if err != nil {
		return "", err
	}
	defer flock.Unlock(lock)
	build := exec.Command("go", "build", "-trimpath", "-buildvcs=false", "-ldflags", "-w -X main.version="+Version, "-o", program, "./"+pkg)
	build.Dir = root
	build.Env = append(os.Environ(), "CGO_ENABLED=0") // matches "make build", to reuse its compiled packages
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build %s: %w\n%s", pkg, err, out)
	}
	return program, nil
}
