package releases

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
)

// timeout is for each step, on a machine that may be busy.
const timeout = 2 * time.Minute

// answer is what a release has printed for a command with -o json.
type answer struct {
	Args   []string
	Output []any
}

// fixture is what a release has stored, unpacked for one test.
type fixture struct {
	*testing.T
	dir     string
	env     []string
	address string              // where the latest node listens
	answers map[string][]answer // by section, see make.py

	restored bool // the node runs on a backup, so replicated objects are suspended
}

// forEachRelease runs a test on a fresh copy of each fixture that has a section.
func forEachRelease(t *testing.T, section string, test func(*fixture)) {
	t.Parallel()
	files, err := filepath.Glob("testdata/*.json")
	must(t, err)
	tested := 0
	for _, file := range files {
		release := strings.TrimSuffix(file, ".json")
		if answersOf(t, release)[section] == nil {
			continue // the release did not have that yet
		}
		tested++
		t.Run(filepath.Base(release), func(t *testing.T) {
			t.Parallel()
			test(unpack(t, release))
		})
	}
	if tested == 0 {
		t.Fatalf("no fixture has the section %q", section)
	}
}

// answersOf reads what a release has printed.  release is the path of its fixture, without the extension.
func answersOf(t *testing.T, release string) (answers map[string][]answer) {
	text, err := os.ReadFile(release + ".json")
	must(t, err)
	must(t, json.Unmarshal(text, &answers))
	return answers
}

// unpack returns a fresh copy of a release's fixture.
func unpack(t *testing.T, release string) *fixture {
	f := &fixture{T: t, dir: t.TempDir(), answers: answersOf(t, release)}
	f.env = []string{"XDG_CONFIG_HOME=" + f.path("config")}
	if out, err := exec.Command("tar", "-xzf", release+".tar.gz", "-C", f.dir).CombinedOutput(); err != nil {
		t.Fatalf("unpack: %v\n%s", err, out)
	}
	return f
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (f *fixture) path(name string) string { return filepath.Join(f.dir, name) }

// try runs today's program.
func (f *fixture) try(args ...string) (stdout []byte, stderr string, code int) {
	f.Helper()
	program := e2e.Program(f)
	ctx, cancel := context.WithTimeout(f.Context(), timeout)
	defer cancel()
	var errs strings.Builder
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.Env, cmd.Stderr = f.dir, f.env, &errs
	stdout, err := cmd.Output()
	if _, ended := errors.AsType[*exec.ExitError](err); !ended {
		must(f.T, err)
	}
	return stdout, errs.String(), cmd.ProcessState.ExitCode()
}

// run is try for a command that has to succeed.
func (f *fixture) run(args ...string) []byte {
	f.Helper()
	stdout, stderr, code := f.try(args...)
	if code != 0 {
		f.Fatalf("%q: exit code %d: %s", args, code, stderr)
	}
	return stdout
}

// start runs a program until the test ends.
func (f *fixture) start(program string, args ...string) *spawn.Process {
	f.Helper()
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Env = f.dir, f.env
	p, err := spawn.Start(filepath.Base(program), cmd)
	must(f.T, err)
	f.Cleanup(func() {
		if f.Failed() {
			f.Logf("%s %q:\n%s", filepath.Base(program), args, p.Tail())
		}
		p.End(syscall.SIGKILL)
	})
	return p
}

// await returns the rest of the next line of a process that has a prefix.
func (f *fixture) await(p *spawn.Process, prefix string) string {
	f.Helper()
	ctx, cancel := context.WithTimeout(f.Context(), timeout)
	defer cancel()
	rest, err := p.Line(ctx, prefix)
	must(f.T, err)
	return rest
}

// nodeArgs are the arguments for a node on free ports.
func nodeArgs(dir string, more ...string) []string {
	return append([]string{
		"server", "--data-dir", dir, "--host", "127.0.0.1", "--port", "0", "--raft-port", "0", "--udp-port", "0", "--http-port", "0",
	}, more...)
}

// startNode starts a node, to which all later commands and programs turn.
func (f *fixture) startNode(dir string, flags ...string) *spawn.Process {
	f.Helper()
	node := f.start(e2e.Program(f), nodeArgs(dir, flags...)...)
	_, address, _ := strings.Cut(f.await(node, "URI = "), "@")
	f.await(node, "ready")
	f.address = address
	host, port, _ := strings.Cut(address, ":")
	f.env = append(f.env, "PCLUSTER_NS="+address, "PYRO_NS_HOST="+host, "PYRO_NS_PORT="+port, "PCLUSTER_TIMEOUT="+timeout.String())
	return node
}

// compare asks today's program all that the release was asked in some sections.
func (f *fixture) compare(sections ...string) {
	f.Helper()
	for _, section := range sections {
		for _, want := range f.answers[section] {
			text := f.run(slices.Concat(want.Args, []string{"-o", "json"})...)
			var got []any
			for values := json.NewDecoder(bytes.NewReader(text)); ; {
				var v any
				err := values.Decode(&v)
				if err == io.EOF {
					break
				}
				must(f.T, err)
				got = append(got, v)
			}
			if !includes(got, want.Output) {
				f.Errorf("%q:\n got %v\nwant %v", want.Args, got, want.Output)
			}
		}
	}
}

// decode reads the first answer of a section.
func (f *fixture) decode(section string, into any) {
	f.Helper()
	text, err := json.Marshal(f.answers[section][0].Output)
	must(f.T, err)
	must(f.T, json.Unmarshal(text, into))
}

// includes reports whether two JSON values are equal, but for more keys in the objects of got.
func includes(got, want any) bool {
	switch want := want.(type) {
	case map[string]any:
		object, isObject := got.(map[string]any)
		for key, w := range want {
			if g, ok := object[key]; !ok || !includes(g, w) {
				return false
			}
		}
		return isObject
	case []any:
		list, isList := got.([]any)
		return isList && slices.EqualFunc(list, want, includes)
	}
	return got == want
}
