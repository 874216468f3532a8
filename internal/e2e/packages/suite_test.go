//go:build packages

package packages

import (
	"context"
	"fmt"
	"iter"
	"net"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/proctree"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
)

// subject is the ServerTestObject of Pyro's test suites, in Go.
type subject struct {
	mu         sync.Mutex // guards the fields that callers see
	Value      any
	Dictionary map[string]int

	items []string
}

func (s *subject) GetDict() map[string]int     { return s.Dictionary }
func (s *subject) GetDictAttr() map[string]int { return map[string]int{"number2": 43} }
func (s *subject) Ping()                       {}
func (s *subject) Echo(v python.Ordered) any   { return v }

func (s *subject) Multiply(x any, y int64) (any, error) {
	switch x := x.(type) {
	case int64:
		return x * y, nil
	case string:
		return strings.Repeat(x, int(y)), nil
	}
	return nil, python.TypeError.New("can't multiply %T", x)
}

func (s *subject) OnewayMultiply(x, y int64) int64 { return x * y }

func (s *subject) Divide(x, y int64) (int64, error) {
	if y == 0 {
		return 0, python.ExceptionClass("builtins.ZeroDivisionError").New("integer division or modulo by zero")
	}
	return x / y, nil
}

func (s *subject) Blob(b *core.Blob) (any, any, error) {
	v, err := b.Value()
	return b.Info(), v, err
}

func (s *subject) Delay(ctx context.Context, seconds float64) string {
	select {
	case <-ctx.Done():
	case <-time.After(time.Duration(seconds * float64(time.Second))):
	}
	return fmt.Sprintf("slept %d seconds", int(seconds))
}

func (s *subject) OnewayDelay(ctx context.Context, seconds float64) { s.Delay(ctx, seconds) }

func (s *subject) DelayAndId(ctx context.Context, seconds float64, id any) string {
	s.Delay(ctx, seconds)
	return fmt.Sprint("slept for ", id)
}

func (s *subject) Testargs(x any, args ...any) []any {
	kwargs := python.Kwargs{}
	if last := len(args) - 1; last >= 0 {
		if k, ok := args[last].(python.Kwargs); ok {
			args, kwargs = args[:last], k
		}
	}
	return []any{x, args, kwargs}
}

func (s *subject) Iterator() iter.Seq[string] { return slices.Values([]string{"one", "two", "three"}) }
func (s *subject) Generator() iter.Seq[string] {
	return slices.Values([]string{"one", "two", "three", "four", "five"})
}

func (s *subject) ResponseAnnotation(ctx context.Context) (any, error) {
	got := core.CallInfoFrom(ctx).Annotations
	if string(got["XYZZ"]) != "data from proxy via new api" {
		return nil, python.ValueError.New("XYZZ annotation has wrong data")
	}
	core.AnnotateReply(ctx, "ANN2", []byte("daemon annotation via new api"))
	return map[string]any{"annotations_in_daemon": got}, nil
}

func (s *subject) NonserializableException() error {
	return &python.Exception{Class: "test_server.NonserializableError", Args: []any{"xantippe"}}
}

func (s *subject) NewTestObject() python.ClassDict {
	return python.ClassDict{Class: "test_server.ServerTestObject"}
}

func (s *subject) Len() int               { return len(s.items) }
func (s *subject) Iter() iter.Seq[string] { return slices.Values(s.items) }
func (s *subject) GetItem(i int) (string, error) {
	if i < 0 || i >= len(s.items) {
		return "", python.IndexError.New("list index out of range")
	}
	return s.items[i], nil
}

type halfHidden struct{}

func (halfHidden) GetName() string { return "hello" }

// objectsAt is a resolver that knows all objects of one server.
type objectsAt python.URI

func (o objectsAt) Group(ctx context.Context, name string) (failover.Group, error) {
	o.Object = name
	return failover.Static(python.URI(o)).Group(ctx, name)
}

// route returns the address of a daemon that passes on the calls for the objects of a server.
func route(t *testing.T, server python.URI) python.URI {
	d, err := core.Listen("127.0.0.1:0", core.DaemonOptions{AcceptPickle: true, Forward: failover.NewRouter(objectsAt(server), failover.Options{}).Forward})
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- d.Serve(context.Background()) }()
	t.Cleanup(func() { d.Close(); <-served })
	return d.URI("something")
}

// TestSuites runs the test suites of Pyro5 and Pyro4, as far as they test a server or a name server
// over the network, with an object in Go and a node in the place of theirs (testdata/suite.py and
// suite4.py).  The tests of a server run once more through a router, where all must be as it is
// with a direct call, and once against the Python package (suite_package.py).
func TestSuites(t *testing.T) {
	t.Parallel()
	d, err := core.Listen("127.0.0.1:0", core.DaemonOptions{AcceptPickle: true})
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- d.Serve(context.Background()) }()
	t.Cleanup(func() { d.Close(); <-served })
	names := map[string]string{"Len": "__len__", "Iter": "__iter__", "GetItem": "__getitem__", "GetDict": "getDict", "GetDictAttr": "getDictAttr",
		"DelayAndId": "delayAndId", "NonserializableException": "nonserializableException"}
	object := &subject{Value: 12345, Dictionary: map[string]int{"number": 42}, items: strings.Split("qwerty", "")}
	uri, err := d.Register("something", object, expose.Options{Names: names, Lock: &object.mu,
		Oneway: []string{"oneway_multiply", "oneway_delay"}, Writable: []string{"value"}, Readable: []string{"dictionary"}})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := d.Register("unexposed", halfHidden{}, expose.Options{Names: map[string]string{"GetName": "getName"}}); err != nil {
		t.Fatal(err)
	}
	program := e2e.Program(t)
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	interpreter, plugin := e2e.Python(t), e2e.Path("internal/e2e/packages/testdata")
	node := startNode(t, ctx, program)
	direct, routed := uri, route(t, uri)
	for _, suite := range []struct {
		plugin, dir string
		objects     python.URI
		files       []string
	}{
		{"suite", "Pyro5/tests", direct, []string{"test_server.py", "test_naming.py"}},
		{"suite4", "Pyro4/tests/PyroTests", direct, []string{"test_server.py", "test_naming.py", "test_naming2.py"}},
		{"suite_package", "Pyro5/tests", direct, []string{"test_server.py"}},
		{"suite", "Pyro5/tests", routed, []string{"test_server.py"}},
		{"suite4", "Pyro4/tests/PyroTests", routed, []string{"test_server.py"}},
	} {
		run := func() ([]byte, error) {
			ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
			defer cancel()
			args := []string{"-W", "ignore", "-m", "pytest", "-q", "-p", suite.plugin, "-p", "no:cacheprovider", "--tb=short"}
			// A suite without a configuration would find our pyproject.toml, which turns warnings into errors.
			args = append(args, "-c", os.DevNull, "--rootdir", ".")
			tests := exec.CommandContext(ctx, interpreter, append(args, suite.files...)...)
			tests.Dir = e2e.Path(".cache/suites/" + suite.dir)
			tests.Env = append(os.Environ(), "PYTHONPATH="+plugin, "PYTHONDONTWRITEBYTECODE=1", "SUITE_OBJECTS="+net.JoinHostPort(suite.objects.Host, strconv.Itoa(suite.objects.Port)), "SUITE_NAMES="+node)
			tests.SysProcAttr = proctree.NoOrphan()
			tests.WaitDelay = 5 * time.Second
			return tests.CombinedOutput()
		}
		out, err := run()
		for attempt := 1; attempt < timedAttempts && err != nil && onlyTimedTestsFailed(out); attempt++ {
			t.Logf("the suite runs again, since the machine may have stalled:\n%s", out)
			out, err = run()
		}
		if err != nil {
			t.Errorf("%v\n%s", err, out)
		} else {
			t.Logf("%s", out)
		}
	}
}

// Some of Pyro's tests measure a call, with a margin of as little as 0.1 s.  A stall of the machine
// fails one attempt of them.  A server that is too slow fails them all.
const timedAttempts = 3

var (
	timedTest  = regexp.MustCompile(`::test(AsyncProxy|AsyncProxyCallchain|BatchAsync|BatchOneway|OnewayDelayed|ServerParallelism|TimeoutCall|TimeoutConnect)$`)
	failedTest = regexp.MustCompile(`(?m)^(?:FAILED|ERROR) (\S+)`)
)

// onlyTimedTestsFailed reads the summary in the output of pytest.
func onlyTimedTestsFailed(out []byte) bool {
	failures := failedTest.FindAllSubmatch(out, -1)
	for _, failure := range failures {
		if !timedTest.Match(failure[1]) {
			return false
		}
	}
	return len(failures) > 0
}
