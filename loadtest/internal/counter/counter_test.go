package counter

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"syscall"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/ledger"
)

type callerFunc func(ctx context.Context, method string, out any, args ...any) error

func (f callerFunc) Call(ctx context.Context, method string, out any, args ...any) error {
	return f(ctx, method, out, args...)
}

// inGo returns a counter with the methods of the one in Python.
func inGo(*testing.T) Caller {
	c := new(Counter)
	return callerFunc(func(_ context.Context, method string, out any, args ...any) (err error) {
		var result any
		switch method {
		case "increment":
			result = c.Increment(args[0].(string), uint32(args[1].(int64)))
		case "read":
			result = c.Read()
		case "ledger":
			result = c.Ledger()
		case "forget":
			c.Forget(args[0].(string))
			return nil
		case GetState:
			result, err = c.Snapshot()
		case SetState:
			return c.Restore(args[0].([]byte))
		}
		reflect.ValueOf(out).Elem().Set(reflect.ValueOf(result))
		return err
	})
}

func inPython(t *testing.T) Caller {
	script := filepath.Join(t.TempDir(), "counter.py")
	if err := os.WriteFile(script, Python, 0o600); err != nil {
		t.Fatal(err)
	}
	p, err := spawn.Start("counter", exec.Command(e2e.Python(t), script))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.End(syscall.SIGKILL) })
	line, err := p.Line(t.Context(), "serving")
	if err != nil {
		t.Fatal(err)
	}
	uri, err := python.ParseURI(line)
	if err != nil {
		t.Fatal(err)
	}
	proxy := core.NewProxy(uri, core.ProxyOptions{})
	t.Cleanup(func() { proxy.Close() })
	return proxy
}

// TestVerdict makes ten increments through a replication that mistreats the fifth.
func TestVerdict(t *testing.T) {
	t.Parallel()
	notRun := python.ConnectionClosedError.New("no leader")
	notRun.NotExecuted = true
	raised := python.PyroError.New("the primary died")
	for language, start := range map[string]func(*testing.T) Caller{"Go": inGo, "Python": inPython} {
		object := start(t)
		must := func(method string, out any, args ...any) {
			t.Helper()
			if err := object.Call(t.Context(), method, out, args...); err != nil {
				t.Fatal(err)
			}
		}
		var empty any
		must(GetState, &empty)
		for _, test := range []struct {
			name  string
			fifth func(apply, rollBack func()) error
			want  ledger.Verdict
			stale int // answers
		}{
			{"once", func(apply, _ func()) error { apply(); return nil }, ledger.Verdict{Ran: 10}, 0},
			{"replayed after a failover", func(apply, rollBack func()) error { apply(); rollBack(); apply(); return nil }, ledger.Verdict{Ran: 10}, 0},
			{
				"doubled", func(apply, _ func()) error { apply(); apply(); return nil },
				ledger.Verdict{Ran: 10, Twice: 1, Examples: []string{"twice: caller 0, call 2"}}, 0,
			},
			{
				"lost", func(apply, rollBack func()) error { apply(); rollBack(); return nil },
				ledger.Verdict{Ran: 9, Lost: 1, Examples: []string{"lost: caller 0, call 2"}}, 2,
			},
			{
				"refused, and applied", func(apply, _ func()) error { apply(); return notRun },
				ledger.Verdict{Ran: 10, Phantom: 1, Examples: []string{"phantom: caller 0, call 2"}}, 0,
			},
			{"failed, and rolled back", func(apply, rollBack func()) error { apply(); rollBack(); return raised }, ledger.Verdict{Ran: 9, Unknown: 1}, 0},
		} {
			must(SetState, nil, empty)
			increments := 0
			c := NewClient(callerFunc(func(ctx context.Context, method string, out any, args ...any) error {
				if method == "increment" {
					if increments++; increments == 5 {
						var before any
						must(GetState, &before)
						return test.fifth(func() { must(method, out, args...) }, func() { must(SetState, nil, before) })
					}
				}
				return object.Call(ctx, method, out, args...)
			}), 1, 2)
			stale := 0
			for i := range uint32(10) {
				for _, err := range []error{c.Increment(t.Context(), i%2), c.Read(t.Context())} {
					if errors.Is(err, ErrStale) {
						stale++
					}
				}
			}
			test.want.Calls = 10
			if got, err := c.Judge(t.Context()); err != nil || !reflect.DeepEqual(got, test.want) || stale != test.stale {
				t.Errorf("%s, %s: got %+v, %v, %d stale answers; want %+v, %d", language, test.name, got, err, stale, test.want, test.stale)
			}
		}
	}
}

func TestRunsShareACounter(t *testing.T) {
	t.Parallel()
	for _, object := range []Caller{inGo(t), inPython(t)} {
		ctx, a, b := t.Context(), NewClient(object, 0x1, 1), NewClient(object, 0x11, 1)
		check := func(c *Client, ran int64) {
			t.Helper()
			if v, err := c.Judge(ctx); err != nil || v.Ran != ran || v.Twice+v.Strangers != 0 {
				t.Errorf("got %+v, %v; want %d calls that ran once", v, err, ran)
			}
		}
		if err := errors.Join(a.Increment(ctx, 0), b.Increment(ctx, 0), b.Increment(ctx, 0)); err != nil {
			t.Fatal(err)
		}
		check(a, 1)
		if err := a.Forget(ctx); err != nil {
			t.Fatal(err)
		}
		check(a, 0)
		check(b, 2)
	}
}

// The state must not grow with the calls: primary mode commits it for each batch.
func TestStateStaysSmall(t *testing.T) {
	t.Parallel()
	var c Counter
	for call := range uint32(1000) {
		c.Increment("0", call)
	}
	if got, want := c.Ledger(), (map[string][]uint32{"0": {0, 1000}}); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestCounterExposesOnlyItsOwnMethods(t *testing.T) {
	t.Parallel()
	s, err := expose.Describe(new(Counter), expose.Options{Names: map[string]string{"Snapshot": "-", "Restore": "-"}})
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, m := range s.Methods {
		names = append(names, m.Name)
	}
	slices.Sort(names)
	if want := []string{"forget", "increment", "ledger", "read"}; !slices.Equal(names, want) {
		t.Errorf("got %q, want %q", names, want)
	}
}
