package sandbox

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"reflect"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
)

// socketVariable makes the test program the child of a [Process].
const socketVariable = "SANDBOX_SOCKET"

func TestMain(m *testing.M) {
	socket := os.Getenv(socketVariable)
	if socket == "" {
		goleak.VerifyTestMain(m)
		return
	}
	if err := Serve(context.Background(), socket, "", os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// runners returns both kinds of runners, by name.
func runners(t *testing.T) map[string]Runner {
	t.Helper()
	here, err := New(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	child := NewProcess(func(ctx context.Context, socket string) *exec.Cmd {
		cmd := exec.CommandContext(ctx, program)
		cmd.Env = append(os.Environ(), socketVariable+"="+socket)
		cmd.Stderr = os.Stderr
		return cmd
	}, slog.New(slog.DiscardHandler))
	all := map[string]Runner{"this process": here, "a child": child}
	t.Cleanup(func() {
		for name, r := range all {
			if err := r.Close(); err != nil {
				t.Errorf("close the runner in %s: %v", name, err)
			}
		}
	})
	return all
}

// fakeWorld notes what a module does.
type fakeWorld struct {
	module []byte
	did    []string
}

func (w *fakeWorld) note(format string, args ...any) {
	w.did = append(w.did, fmt.Sprintf(format, args...))
}

func (w *fakeWorld) Module(context.Context) ([]byte, error) { return w.module, nil }

func (w *fakeWorld) Call(ctx context.Context, object, method string, args []byte) ([]byte, error) {
	w.note("call %s.%s%s", object, method, args)
	switch object {
	case "forbidden":
		return nil, &Stop{"it called what it may not"}
	case "slow":
		<-ctx.Done()
		return nil, context.Cause(ctx)
	case "large":
		return make([]byte, 5000), nil
	}
	return []byte(`"ok"`), nil
}

func (w *fakeWorld) Save(_ context.Context, state []byte) error {
	w.note("save %s", state)
	return nil
}

func (w *fakeWorld) Leads(_ context.Context, site string) error {
	if site != "site" {
		return errors.New("no such site")
	}
	return nil
}

func (w *fakeWorld) Log(line string) { w.note("log %s", line) }

var limits = Limits{Memory: 1 << 20, Time: 200 * time.Millisecond, Calls: 3, Message: 4096}

func visitOf(module []byte) Visit {
	return Visit{Hash: sha256.Sum256(module), About: []byte(`{"id":"x"}`), State: []byte("before"), Limits: limits}
}

// function is one of the world, which takes texts.
func function(name string, texts int) imported { return imported{Module, name, 2 * texts, true} }

// TestRun runs modules that do one thing each, in this process and in a child.
func TestRun(t *testing.T) {
	t.Parallel()
	all := runners(t)
	say := []imported{{"wasi_snapshot_preview1", "fd_write", 4, true}}
	exit := []imported{{"wasi_snapshot_preview1", "proc_exit", 1, false}}
	var (
		ask    = []imported{function("call", 3)}
		callOK = concat(i32(0), i32(2), i32(2), i32(1), i32(3), i32(2), call(0))
		trap   = []byte{0x00} // unreachable: fails a module that runs on after its end
	)
	for _, tt := range []struct {
		name    string
		module  []byte
		outcome Outcome
		did     []string
		reason  string // the beginning of it
	}{
		{"returns", assemble(nil, ""), Outcome{State: []byte("before")}, nil, ""},
		{"ends", assemble([]imported{function("end", 1)}, "after", i32(0), i32(5), call(0), drop(), trap), Outcome{State: []byte("after")}, nil, ""},
		{
			"goes on", assemble([]imported{function("go_to", 2)}, "site after", i32(0), i32(4), i32(5), i32(5), call(0), drop(), trap),
			Outcome{Then: Go, Site: "site", State: []byte("after")}, nil, "",
		},
		{
			"goes nowhere, and gets the length of the error as a negative number", // or else it would not save
			assemble([]imported{function("go_to", 2), function("save", 1)}, "nowhere", i32(0), i32(3), i32(0), i32(0), call(0), i32(12), []byte{0x6a, 0x45}, i32(0), []byte{0x6a}, []byte{0x04, 0x40}, i32(0), i32(7), call(1), drop(), []byte{0x0b}),
			Outcome{State: []byte("nowhere")}, []string{"save nowhere"}, "",
		},
		{"saves", assemble([]imported{function("save", 1)}, "midst", i32(0), i32(5), call(0), drop()), Outcome{State: []byte("midst")}, []string{"save midst"}, ""},
		{
			"answers", assemble([]imported{function("answer", 1)}, "42", i32(0), i32(2), call(0), drop()),
			Outcome{State: []byte("before"), Answer: []byte("42")}, nil, "",
		},
		{
			"refuses", assemble([]imported{function("refuse", 1)}, "no", i32(0), i32(2), call(0), drop()),
			Outcome{State: []byte("before"), Refusal: "no"}, nil, "",
		},
		{"calls", assemble(ask, "abc[]", callOK, drop()), Outcome{State: []byte("before")}, []string{"call ab.c[]"}, ""},
		{
			"takes an answer", // {"id":"x"}, and saves it
			assemble([]imported{function("about", 0), {Module, "take", 1, false}, function("save", 1)}, "", call(0), drop(), i32(8), call(1), i32(8), i32(10), call(2), drop()),
			Outcome{State: []byte(`{"id":"x"}`)}, []string{`save {"id":"x"}`}, "",
		},
		{
			"prints", assemble(say, "\x08\x00\x00\x00\x04\x00\x00\x00hi\nu", i32(1), i32(0), i32(1), i32(16), call(0), drop()),
			Outcome{State: []byte("before")}, []string{"log hi", "log u"}, "",
		},
		{
			"finds no files", // fd_prestat_get of the first directory is no success, or else it would trap
			assemble([]imported{{"wasi_snapshot_preview1", "fd_prestat_get", 2, true}}, "", i32(3), i32(0), call(0), []byte{0x45, 0x04, 0x40, 0x00, 0x0b}),
			Outcome{State: []byte("before")}, nil, "",
		},
		{
			"finds no environment", // environ_sizes_get writes 0 over what was there, or else it would trap
			assemble([]imported{{"wasi_snapshot_preview1", "environ_sizes_get", 2, true}}, "\x07\x07\x07\x07", i32(0), i32(4), call(0), drop(),
				i32(0), []byte{0x28, 2, 0}, []byte{0x04, 0x40, 0x00, 0x0b}),
			Outcome{State: []byte("before")}, nil, "",
		},

		{"computes too long", assemble(nil, "", compute()), Outcome{}, nil, "it computed for more than 200ms"},
		{
			"wants much memory", assemble(nil, "", i32(100), []byte{0x40, 0, 0x45, 0x45, 0x04, 0x40, 0x00, 0x0b}), // memory.grow, eqz, eqz, if, unreachable, end
			Outcome{}, nil, "it wanted 7 MiB of memory, and may have 1 MiB",
		},
		{"calls what it may not", assemble(ask, "forbidden", i32(0), i32(9), i32(0), i32(1), i32(0), i32(0), call(0), drop()), Outcome{}, []string{"call forbidden.f"}, "it called what it may not"},
		{"calls too often", assemble(ask, "abc[]", callOK, drop(), callOK, drop(), callOK, drop(), callOK, drop()), Outcome{}, []string{"call ab.c[]", "call ab.c[]", "call ab.c[]"}, "it made more than 3 calls in one visit"},
		{"passes much", assemble([]imported{function("save", 1)}, "", i32(0), i32(5000), call(0), drop()), Outcome{}, nil, "it passed 5 KiB at once, and may pass 4 KiB"},
		{"calls a long name", assemble(ask, "", i32(0), i32(1), i32(0), i32(1025), i32(0), i32(0), call(0), drop()), Outcome{}, nil, "it passed a name of 1025 bytes"},
		{"goes to a long name", assemble([]imported{function("go_to", 2)}, "", i32(0), i32(1025), i32(0), i32(0), call(0), drop()), Outcome{}, nil, "it passed a name of 1025 bytes"},
		{
			"sleeps long", // poll_oneoff for a clock, with 2^34 ns at byte 24 of the subscription
			assemble([]imported{{"wasi_snapshot_preview1", "poll_oneoff", 4, true}}, string(make([]byte, 28))+"\x04", i32(0), i32(64), i32(1), i32(128), call(0), drop()),
			Outcome{}, nil, "it wanted to sleep for more than 12s",
		},
		{"passes what is not there", assemble([]imported{function("save", 1)}, "", i32(1<<16-1), i32(2), call(0), drop()), Outcome{}, nil, "it passed an address outside of its memory"},
		{"takes to what is not there", assemble([]imported{function("about", 0), {Module, "take", 1, false}}, "", call(0), drop(), i32(1<<16-1), call(1)), Outcome{}, nil, "it wanted an answer outside of its memory"},
		{"exits with an error", assemble(exit, "", i32(3), call(0)), Outcome{}, nil, "it ended with exit code 3"},
		{"traps", assemble(nil, "", []byte{0x00}), Outcome{}, nil, "wasm error: unreachable"},
		{"imports what is not there", assemble([]imported{{"env", "system", 1, true}}, ""), Outcome{}, nil, "module[env] not instantiated"},
		{"is none", []byte("hello"), Outcome{}, nil, "this is no module that can run here"},
	} {
		for where, r := range all {
			t.Run(tt.name+" in "+where, func(t *testing.T) {
				w := &fakeWorld{module: tt.module}
				outcome, err := r.Run(t.Context(), visitOf(tt.module), w)
				stop, _ := errors.AsType[*Stop](err)
				switch {
				case tt.reason == "" && err != nil, tt.reason != "" && (stop == nil || !strings.HasPrefix(stop.Reason, tt.reason)):
					t.Errorf("error: got %v, want %q", err, tt.reason)
				case err == nil && !reflect.DeepEqual(outcome, tt.outcome):
					t.Errorf("outcome: got %+v, want %+v", outcome, tt.outcome)
				}
				if !reflect.DeepEqual(w.did, tt.did) {
					t.Errorf("the world: got %q, want %q", w.did, tt.did)
				}
			})
		}
	}
}

func concat(parts ...[]byte) (b []byte) {
	for _, p := range parts {
		b = append(b, p...)
	}
	return b
}

// TestCancel ends modules with the context of their visit: one that computes, and one that waits
// for an answer.
func TestCancel(t *testing.T) {
	t.Parallel()
	errEnough := errors.New("enough")
	for where, r := range runners(t) {
		for name, module := range map[string][]byte{
			"computes": assemble([]imported{function("save", 1)}, "", i32(0), i32(0), call(0), drop(), compute()),
			"waits":    assemble([]imported{function("save", 1), function("call", 3)}, "slow", i32(0), i32(0), call(0), drop(), i32(0), i32(4), i32(0), i32(1), i32(0), i32(0), call(1), drop()),
		} {
			t.Run(name+" in "+where, func(t *testing.T) {
				ctx, cancel := context.WithCancelCause(t.Context())
				w := &cancellingWorld{fakeWorld{module: module}, func() { cancel(errEnough) }}
				v := visitOf(module)
				v.Limits.Time = time.Hour
				if _, err := r.Run(ctx, v, w); !errors.Is(err, errEnough) {
					t.Errorf("got %v, want the cause", err)
				}
			})
		}
	}
}

// cancellingWorld ends the context of the visit soon after the module has begun.
type cancellingWorld struct {
	fakeWorld
	cancel func()
}

func (w *cancellingWorld) Save(context.Context, []byte) error {
	time.AfterFunc(10*time.Millisecond, w.cancel)
	return nil
}

// TestChildDies: a visit whose process was killed is no fault of the module, and the next one has
// another process.
func TestChildDies(t *testing.T) {
	t.Parallel()
	p := runners(t)["a child"].(*Process)
	w := &killingWorld{process: p}
	w.module = assemble([]imported{function("save", 1)}, "", i32(0), i32(0), call(0), drop())
	_, err := p.Run(t.Context(), visitOf(w.module), w)
	if !errors.Is(err, ErrGone) {
		t.Errorf("got %v, want %v", err, ErrGone)
	}
	<-p.child.ended
	if _, err := p.Run(t.Context(), visitOf(w.module), &w.fakeWorld); err != nil {
		t.Errorf("after the death of the process: %v", err)
	}
}

// A module that runs alone lives on when the process of the others ends.
func TestAlone(t *testing.T) {
	t.Parallel()
	p := runners(t)["a child"].(*Process)
	w := &killingWorld{process: p}
	w.module = assemble([]imported{function("save", 1)}, "", i32(0), i32(0), call(0), drop())
	v := visitOf(w.module)
	if _, err := p.Run(t.Context(), v, &w.fakeWorld); err != nil {
		t.Fatal(err)
	}
	v.Alone = true
	if _, err := p.Run(t.Context(), v, w); err != nil {
		t.Error(err)
	}
}

type killingWorld struct {
	fakeWorld
	process *Process
}

func (w *killingWorld) Save(context.Context, []byte) error { return w.process.child.cmd.Process.Kill() }

// A module gets the memory of the one before, and finds nothing of that one in it.
func TestMemoryIsCleared(t *testing.T) {
	t.Parallel()
	const lastPage = 3 * pageBytes
	grow := concat(i32(3), []byte{0x40, 0}, drop()) // memory.grow
	functions := []imported{function("state", 0), {Module, "take", 1, false}, function("end", 1)}
	writes := assemble(functions, "", grow, call(0), drop(), i32(lastPage), call(1), i32(lastPage), i32(6), call(2), drop())
	reads := assemble(functions, "", grow, i32(lastPage), i32(6), call(2), drop())
	for name, r := range runners(t) {
		for _, step := range []struct {
			module []byte
			want   string
		}{{writes, "before"}, {reads, "\x00\x00\x00\x00\x00\x00"}} {
			outcome, err := r.Run(t.Context(), visitOf(step.module), &fakeWorld{module: step.module})
			if err != nil || string(outcome.State) != step.want {
				t.Errorf("in %s: got %q, %v, want %q", name, outcome.State, err, step.want)
			}
		}
	}
}

// The limit holds for a memory that is not exported, too.
func TestPrivateMemoryIsLimited(t *testing.T) {
	t.Parallel()
	module := concat([]byte("\x00asm\x01\x00\x00\x00"), section(5, []byte{0, 32})) // 2 MiB
	for name, r := range runners(t) {
		_, err := r.Run(t.Context(), visitOf(module), &fakeWorld{module: module})
		if stop, _ := errors.AsType[*Stop](err); stop == nil || stop.Reason != "it wanted 2 MiB of memory, and may have 1 MiB" {
			t.Errorf("in %s: got %v, want it stopped for its memory", name, err)
		}
	}
}

// The memory of large states is used again, and each visit has its own state and no more.
func TestLargeStatesStayApart(t *testing.T) {
	t.Parallel()
	grow := concat(i32(3), []byte{0x40, 0}, drop()) // memory.grow
	// It takes its state to address 0, and ends with that and the length that it is told again.
	passes := assemble([]imported{function("state", 0), {Module, "take", 1, false}, function("end", 1)}, "",
		grow, call(0), drop(), i32(0), call(1), i32(0), call(0), call(2), drop())
	keeps := assemble(nil, "") // it ends with the very state that it got
	for name, r := range runners(t) {
		for i := range 12 {
			module := [][]byte{keeps, passes, passes}[i%3]
			v := visitOf(module)
			v.Limits.Message = 1 << 20
			want := strings.Repeat(string(rune('a'+i)), 3*largeBuffer-i%4*largeBuffer/2)
			v.State = []byte(want)
			if outcome, err := r.Run(t.Context(), v, &fakeWorld{module: module}); err != nil || string(outcome.State) != want {
				t.Errorf("in %s, visit %d: got %d bytes that differ from its %d, %v", name, i, len(outcome.State), len(want), err)
			}
		}
	}
}

// BenchmarkTurn measures a turn of a loop that counts in memory.
func BenchmarkTurn(b *testing.B) {
	const turns = 10_000_000
	counter := concat(i32(1024), []byte{0x28, 2, 0}) // i32.load
	module := assemble(nil, "", []byte{0x03, 0x40},  // loop
		i32(1024), counter, i32(1), []byte{0x6a, 0x36, 2, 0}, // i32.add, i32.store
		counter, i32(turns), []byte{0x48, 0x0d, 0, 0x0b}) // i32.lt_s, br_if 0, end
	s, err := New(b.Context(), "")
	if err != nil {
		b.Fatal(err)
	}
	defer s.Close()
	v := visitOf(module)
	v.Limits.Time = time.Minute
	for b.Loop() {
		if _, err := s.Run(b.Context(), v, &fakeWorld{module: module}); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(b.Elapsed())/float64(b.N)/turns, "ns/turn")
}
