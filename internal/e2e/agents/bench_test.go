package agents

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/agents"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
)

// echoVariable makes the test program serve an echo.
const echoVariable = "ROAM_ECHO"

type echo struct{}

// Echo returns its argument.
func (echo) Echo(b []byte) []byte { return b }

func runEcho(ctx context.Context) error {
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGTERM)
	defer stop()
	d, err := core.Listen("localhost:0", core.DaemonOptions{})
	if err != nil {
		return err
	}
	uri, err := d.Register("echo", echo{}, expose.Options{})
	if err != nil {
		return err
	}
	fmt.Println("serving", uri)
	go func() {
		<-ctx.Done()
		d.Close()
	}()
	_ = d.Serve(context.WithoutCancel(ctx)) // it ends by Close
	return nil
}

func startEcho(t testing.TB) *core.Proxy {
	t.Helper()
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(program)
	cmd.Env = append(os.Environ(), echoVariable+"=1")
	p, err := spawn.Start("echo", cmd)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.End(syscall.SIGTERM) })
	line, err := p.Line(t.Context(), "serving ")
	if err != nil {
		t.Fatal(err)
	}
	uri, err := python.ParseURI(strings.TrimPrefix(line, "serving "))
	if err != nil {
		t.Fatal(err)
	}
	proxy := core.NewProxy(uri, core.ProxyOptions{Serializer: "msgpack"})
	t.Cleanup(func() { proxy.Close() })
	return proxy
}

// BenchmarkHop compares a hop of an agent with 1 MiB of module and state with an echo of 1 MiB.
// They take turns.  The agent changes little of its state at each host, or all of it.
func BenchmarkHop(b *testing.B) {
	const all, hops = 1 << 20, 200
	w := startTestbed(b, "--max-visits", "100000")
	for i := range 2 {
		w.startHost(b, fmt.Sprint("site.", i))
		w.awaitHost(b, fmt.Sprint("site.", i))
	}
	proxy := startEcho(b)
	run := func(stateBytes int, what, changes string) {
		b.Run(fmt.Sprintf("state=%dKiB/changes=%s", stateBytes>>10, what), func(b *testing.B) {
			module := pad(b, "testdata/shuttle.wasm", all-stateBytes)
			module, err := agents.Sign(module, w.key)
			if err != nil {
				b.Fatal(err)
			}
			var hop, back time.Duration
			state := shuttleState(stateBytes, changes)
			w.shuttle(b, module, state, 20) // both hosts are warm then
			for b.Loop() {
				hop += w.shuttle(b, module, state, hops)
				start := time.Now()
				for range hops {
					var out []byte
					if err := proxy.Call(b.Context(), "echo", &out, make([]byte, all)); err != nil || len(out) != all {
						b.Fatal(len(out), err)
					}
				}
				back += time.Since(start) / hops
			}
			b.ReportMetric(float64(hop.Microseconds())/float64(b.N), "µs/hop")
			b.ReportMetric(float64(back.Microseconds())/float64(b.N), "µs/echo")
			b.ReportMetric(float64(hop)/float64(back), "hop/echo")
		})
	}
	for _, stateBytes := range []int{512, 64 << 10, 512 << 10, 1000 << 10} {
		run(stateBytes, "little", ".")
		run(stateBytes, "all", "*")
	}
}

// shuttleState returns a state of so many bytes for testdata/shuttle.c, without the number that it
// begins with.  changes is the character that says what the agent does with it.
func shuttleState(size int, changes string) string {
	state := []byte(changes)
	for random := rand.New(rand.NewPCG(1, 1)); len(state) < size; {
		state = fmt.Appendf(state, `{host: site.%d, stock: %d, at: %f}, `, random.IntN(100), random.IntN(1000), random.Float64())
	}
	return string(state[:size-8])
}

// shuttle has an agent make some hops, and returns how long one took.
func (w *testbed) shuttle(b *testing.B, module []byte, state string, hops int) time.Duration {
	b.Helper()
	id, err := w.Send(b.Context(), "site.0", module, fmt.Sprintf("%08d", hops)+state, "")
	if err != nil {
		b.Fatal(err)
	}
	first := w.await(b, id, 1)
	last := w.await(b, id, uint64(hops))
	w.await(b, id, uint64(hops)+1)
	if err := w.Client.End(b.Context(), id, nil); err != nil {
		b.Fatal(err)
	}
	return last.Saved.Sub(first.Saved) / time.Duration(last.Step-first.Step)
}

// await waits until an agent has made so many steps.
func (w *testbed) await(b testing.TB, id string, steps uint64) agents.Agent {
	b.Helper()
	for {
		a, err := w.Find(b.Context(), id)
		if err != nil {
			b.Fatal(err)
		}
		if a.Status == agents.Failed {
			b.Fatalf("%+v", a)
		}
		if a.Step >= steps {
			return a
		}
		time.Sleep(20 * time.Millisecond) // asking more often takes the processors from the agent
	}
}

// pad returns a module of so many bytes.
func pad(b *testing.B, file string, size int) []byte {
	b.Helper()
	module, err := os.ReadFile(file)
	if err != nil {
		b.Fatal(err)
	}
	if size <= len(module)+8 {
		return module
	}
	name := "\x03pad"
	body := append([]byte(name), make([]byte, size-len(module)-8)...)
	module = binary.AppendUvarint(append(module, 0), uint64(len(body)))
	return append(module, body...)
}

// busy is a module that adds 2^26 to an i64 until that wraps around to 0, and then returns.  That
// takes minutes, longer than any test waits.
const busy = "\x00asm\x01\x00\x00\x00" + // magic, version
	"\x01\x04\x01\x60\x00\x00" + // a type: no parameters and no results
	"\x03\x02\x01\x00" + // a function of it
	"\x05\x03\x01\x00\x01" + // a memory
	"\x07\x13\x02\x06memory\x02\x00\x06_start\x00\x00" + // their names
	"\x0a\x17\x01\x15\x01\x01\x7e" + // its code, with a local i64
	"\x03\x40\x20\x00\x42\x80\x80\x80\x20\x7c\x22\x00" + // loop, add to the local
	"\x50\x45\x0d\x00\x0b\x0b" // again unless it is 0, end

// BenchmarkOtherWork compares the calls that a host answers beside an agent that only computes
// with those that it answers alone.  They take turns.
func BenchmarkOtherWork(b *testing.B) {
	const callers, turn = 16, 150 * time.Millisecond
	w := startTestbed(b, "--max-time", "1h")
	w.startHost(b, "site.0")
	w.awaitHost(b, "site.0")
	module, err := agents.Sign([]byte(busy), w.key)
	if err != nil {
		b.Fatal(err)
	}
	host, err := w.names.Lookup(b.Context(), "site.0")
	if err != nil {
		b.Fatal(err)
	}
	host.URI.Object = "Pyro.Daemon" // which does the same whatever agents there are
	proxy := core.NewProxy(host.URI, core.ProxyOptions{})
	defer proxy.Close()
	count := func() int64 {
		var total atomic.Int64
		var all sync.WaitGroup
		end := time.Now().Add(turn)
		for range callers {
			all.Go(func() {
				for time.Now().Before(end) {
					if err := proxy.Call(b.Context(), "ping", nil); err != nil {
						b.Error(err)
						return
					}
					total.Add(1)
				}
			})
		}
		all.Wait()
		return total.Load()
	}
	var calls int64
	var ratios []float64
	for b.Loop() {
		count() // as before the other turn: a machine that was idle is slow at first
		alone := count()
		id, err := w.Send(b.Context(), "site.0", module, nil, "")
		if err != nil {
			b.Fatal(err)
		}
		count() // it runs by then
		beside := count()
		calls += alone
		ratios = append(ratios, float64(beside)/float64(alone))
		if a, err := w.Find(b.Context(), id); err != nil || a.Status != agents.Running {
			b.Fatalf("%+v, %v", a, err)
		}
		if err := w.Client.End(b.Context(), id, nil); err != nil {
			b.Fatal(err)
		}
	}
	slices.Sort(ratios) // the median stands other programs that disturb some of the turns
	b.ReportMetric(float64(calls)/float64(b.N)/turn.Seconds(), "calls/s")
	b.ReportMetric(ratios[len(ratios)/2], "beside/alone")
}
