package sandbox

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/experimental"
	"github.com/tetratelabs/wazero/imports/wasi_snapshot_preview1"
	"github.com/tetratelabs/wazero/sys"

	"github.com/pyro-cluster/pyro-cluster/agents/internal/wasm"
)

// maxModules bounds the cache of compiled modules.  Running modules are never evicted.
const maxModules = 64

// Sandbox runs modules in this process.
type Sandbox struct {
	runtime wazero.Runtime
	cache   wazero.CompilationCache
	dir     string // directory of the cache; may be empty
	// isChild means that the process only runs modules.  So a module's thread may drop to idle
	// priority, although the garbage collector then waits for it, and the process may be killed to
	// stop a module.
	isChild bool
	spare   regionPool

	mu      sync.Mutex
	modules map[[32]byte]*module
	clock   uint64 // logical clock for LRU eviction
}

// module is a compiled module.  Sandbox.mu guards all but its first three fields.
type module struct {
	ready    chan struct{} // closed when it is compiled
	compiled wazero.CompiledModule
	err      error

	visits int
	used   uint64
}

// creating lets one goroutine at a time create a cache or a runtime.  On their first use, wazero 1.12 writes its
// version to a global variable without a lock.
var creating sync.Mutex

// New returns a sandbox.  If dir is not empty, it caches the latest compiled modules there, up to 1
// GiB, so that a restart need not compile them again.
func New(ctx context.Context, dir string) (*Sandbox, error) {
	creating.Lock()
	defer creating.Unlock()
	cache := wazero.NewCompilationCache()
	if dir != "" {
		var err error
		if cache, err = wazero.NewCompilationCacheWithDir(dir); err != nil {
			return nil, err
		}
	}
	config := wazero.NewRuntimeConfig().WithCompilationCache(cache)
	s := &Sandbox{runtime: wazero.NewRuntimeWithConfig(ctx, config), cache: cache, dir: dir, spare: make(regionPool, maxSpare), modules: make(map[[32]byte]*module)}
	ctx = experimental.WithFunctionListenerFactory(ctx, endWithContext{})
	_, err := wasi_snapshot_preview1.Instantiate(ctx, s.runtime)
	if err == nil {
		err = exportWorld(ctx, s.runtime)
	}
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// checkName names a host function that does nothing.  [wasm.Confine] makes each module call it
// frequently, so that [endWithContext] can interrupt the module.  The calls also let the garbage
// collector and other goroutines run: compiled code cannot be preempted elsewhere.
//
// We avoid wazero's WithCloseOnContextDone.  With it, compiled code returns to Go in every
// iteration of every loop, even if the context never ends.  That takes 30 to 50 ns, and makes tight
// loops dozens of times slower.
const checkName = "check"

// endWithContext terminates a module whose context has ended, at its next call of a host function.
type endWithContext struct{}

// NewFunctionListener implements [experimental.FunctionListenerFactory].
func (endWithContext) NewFunctionListener(api.FunctionDefinition) experimental.FunctionListener {
	return experimental.FunctionListenerFunc(func(ctx context.Context, m api.Module, _ api.FunctionDefinition, _ []uint64, _ experimental.StackIterator) {
		if ctx.Err() != nil {
			exit(ctx, m, sys.ExitCodeContextCanceled)
		}
	})
}

// Close frees all modules.  Every call of Run must have returned.
func (s *Sandbox) Close() error {
	defer s.spare.empty()
	return errors.Join(s.runtime.Close(context.Background()), s.cache.Close(context.Background()))
}

// compile returns a compiled module, from the cache if possible.  The caller must release it.
func (s *Sandbox) compile(ctx context.Context, hash [32]byte, load func(context.Context) ([]byte, error)) (*module, error) {
	s.mu.Lock()
	m := s.modules[hash]
	isNew := m == nil
	if isNew {
		m = &module{ready: make(chan struct{})}
		s.modules[hash] = m
	}
	m.visits++
	s.clock++
	m.used = s.clock
	s.mu.Unlock()
	if isNew {
		var code []byte
		code, m.err = load(ctx)
		if m.err == nil {
			m.compiled, m.err = s.translate(context.WithoutCancel(ctx), code)
		}
		close(m.ready)
	}
	select {
	case <-m.ready:
	case <-ctx.Done():
		s.release(hash, m)
		return nil, context.Cause(ctx)
	}
	if m.err != nil {
		s.release(hash, m)
		return nil, m.err
	}
	return m, nil
}

// maxCompiling is the CPU time limit for compiling a module in a child process. 3 MB take about two
// seconds.
const maxCompiling = 5 * time.Minute

// translate compiles a module.
func (s *Sandbox) translate(ctx context.Context, code []byte) (compiled wazero.CompiledModule, err error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	spare, err := s.killAfter(maxCompiling)
	if err != nil {
		return nil, err
	}
	defer spare()
	if code, err = wasm.Confine(code, Module, checkName); err == nil {
		compiled, err = s.runtime.CompileModule(ctx, code)
	}
	if err != nil {
		return nil, stopf("this is no module that can run here: %v", firstLine(err))
	}
	if s.dir != "" {
		prune(s.dir, maxCacheBytes)
	}
	return compiled, nil
}

// killAfter is [killAfter] in a child process, and does nothing elsewhere.
func (s *Sandbox) killAfter(d time.Duration) (spare func(), err error) {
	if !s.isChild {
		return func() {}, nil
	}
	return killAfter(d)
}

// release ends a use of a module.  It drops a module that failed to compile, and evicts the least
// recently used one if the cache is full.
func (s *Sandbox) release(hash [32]byte, m *module) {
	s.mu.Lock()
	defer s.mu.Unlock()
	m.visits--
	select {
	case <-m.ready:
		if m.err != nil && s.modules[hash] == m {
			delete(s.modules, hash)
		}
	default:
	}
	if len(s.modules) <= maxModules {
		return
	}
	var oldest [32]byte
	for h, other := range s.modules {
		if o := s.modules[oldest]; other.visits == 0 && (o == nil || other.used < o.used) {
			oldest = h
		}
	}
	if o := s.modules[oldest]; o != nil {
		delete(s.modules, oldest)
		_ = o.compiled.Close(context.Background()) // it only frees memory
	}
}

// visit is a module that runs.  It belongs to the goroutine that runs it.
type visit struct {
	Visit
	world   World
	meter   *meter
	calls   int
	slept   time.Duration
	taken   []byte // result of the last host function, for take
	outcome Outcome
	stop    *Stop // why the module was ended
	lines   lineWriter
	memory  linearMemory
}

type visitKey struct{}

// yieldAfter is the compute time after which a module drops to idle priority.
const yieldAfter = 20 * time.Millisecond

// Run implements [Runner].
func (s *Sandbox) Run(ctx context.Context, v Visit, w World) (outcome Outcome, err error) {
	// The module gets its own goroutine, because a thread that has dropped to idle priority must exit
	// with its goroutine.
	var own sync.WaitGroup
	own.Go(func() { outcome, err = s.run(ctx, v, w) })
	own.Wait()
	return outcome, err
}

func (s *Sandbox) run(ctx context.Context, v Visit, w World) (Outcome, error) {
	m, err := s.compile(ctx, v.Hash, w.Module)
	if err != nil {
		return Outcome{}, err
	}
	defer s.release(v.Hash, m)
	running := &visit{Visit: v, world: w, outcome: Outcome{State: v.State}}
	running.lines.log = w.Log
	for _, memory := range m.compiled.ExportedMemories() {
		if least := int(memory.Min()) * pageBytes; least > v.Limits.Memory {
			return Outcome{}, stopf("it wants %s of memory, and may have %s", size(least), size(v.Limits.Memory))
		}
	}
	overtime := stopf("it computed for more than %v", v.Limits.Time)
	limited, end := context.WithCancelCause(ctx)
	defer end(nil)
	runtime.LockOSThread()                                   // the meter reads this thread's CPU clock
	spare, err := s.killAfter(2*v.Limits.Time + time.Second) // a backstop, well after the meter's limit
	if err != nil {
		runtime.UnlockOSThread()
		return Outcome{}, err
	}
	defer spare()
	yielded := false
	marks := []mark{{v.Limits.Time, func() { end(overtime) }}}
	if yield := idleThread(); s.isChild && yield != nil && v.Limits.Time > yieldAfter {
		marks = append([]mark{{yieldAfter, func() { yielded = yield() == nil }}}, marks...)
	}
	running.meter = startMeter(marks...)
	defer func() {
		running.meter.pause()
		if !yielded { // an idle thread cannot be restored, so it exits with the goroutine
			runtime.UnlockOSThread()
		}
	}()
	limited = context.WithValue(limited, visitKey{}, running)
	running.memory.region = s.spare.take(v.Limits.Memory)
	defer func() { s.spare.giveBack(running.memory.region, running.memory.used) }()
	limited = experimental.WithMemoryAllocator(limited, &running.memory)
	config := wazero.NewModuleConfig().WithName("").WithStdout(&running.lines).WithStderr(&running.lines).
		WithRandSource(rand.Reader).WithSysWalltime().WithSysNanotime().
		WithNanosleep(func(ns int64) { running.sleep(limited, end, time.Duration(ns)) })
	instance, err := s.instantiate(limited, m.compiled, config)
	if instance != nil {
		_ = instance.Close(context.WithoutCancel(ctx)) // it only frees memory
	}
	running.lines.end()
	return running.outcome, running.exitCause(ctx, limited, err)
}

// instantiate runs a module, unless it wants too much memory to begin with.
func (s *Sandbox) instantiate(ctx context.Context, m wazero.CompiledModule, config wazero.ModuleConfig) (_ api.Module, err error) {
	defer func() {
		if r := recover(); r == errNoMemory {
			err = errNoMemory
		} else if r != nil {
			panic(r)
		}
	}()
	return s.runtime.InstantiateModule(ctx, m, config)
}

// exitCause returns why a module was terminated, or nil if it ended normally.
func (v *visit) exitCause(ctx, limited context.Context, err error) error {
	status, exited := errors.AsType[*sys.ExitError](err)
	cause, _ := errors.AsType[*Stop](context.Cause(limited))
	switch {
	case v.stop != nil:
		return v.stop
	case err == nil || (exited && status.ExitCode() == 0):
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case cause != nil:
		return cause
	case v.memory.wanted > 0:
		return stopf("it wanted %s of memory, and may have %s", size(v.memory.wanted), size(v.Limits.Memory))
	case exited:
		return stopf("it ended with exit code %d%s", status.ExitCode(), v.lines.last())
	}
	return stopf("%s%s", firstLine(err), v.lines.last())
}

// sleepFactor is how many times longer a module may sleep than compute.  It holds its memory and
// its slot meanwhile.
const sleepFactor = 60

// sleep waits until d has passed or ctx ends.  If the module would exceed its sleep limit, sleep
// cancels ctx by calling end.
func (v *visit) sleep(ctx context.Context, end context.CancelCauseFunc, d time.Duration) {
	if most := sleepFactor * v.Limits.Time; d > most-v.slept {
		v.stop = stopf("it wanted to sleep for more than %v in one visit: use stay for that", most)
		end(v.stop)
		return
	}
	v.slept += max(d, 0)
	v.meter.pause()
	defer v.meter.resume()
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}

// size formats a number of bytes.
func size(n int) string {
	if n < 1<<20 {
		return fmt.Sprintf("%d KiB", (n+1023)>>10)
	}
	return fmt.Sprintf("%d MiB", (n+1<<20-1)>>20)
}

// firstLine returns the first line of an error of the engine, which has a stack trace behind it.
func firstLine(err error) string {
	line, _, _ := strings.Cut(err.Error(), "\n")
	return strings.TrimPrefix(line, "module[] function[_start] failed: ")
}

const (
	maxLine  = 1000 // bytes of a line for the log
	maxLines = 1000 // lines for each visit
)

// lineWriter logs a module's output line by line.
type lineWriter struct {
	log    func(line string)
	line   []byte
	recent string // the last line, or the first one of a panic of Go
	panics bool
	lines  int
}

func (w *lineWriter) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		text, after, ended := bytes.Cut(rest, []byte("\n"))
		w.line = append(w.line, text[:min(len(text), maxLine-len(w.line))]...)
		rest = after
		if ended {
			w.end()
		}
	}
	return len(p), nil
}

// end flushes the current line.
func (w *lineWriter) end() {
	if len(w.line) == 0 {
		return
	}
	line := strings.ToValidUTF8(string(w.line), "?")
	w.line = w.line[:0]
	w.lines++
	if w.lines <= maxLines {
		w.log(line)
	}
	if !w.panics {
		// The guest's Go runtime marks the cause of a crash only by these words.
		w.recent, w.panics = line, strings.HasPrefix(line, "panic: ") || strings.HasPrefix(line, "fatal error: ")
	}
}

// last returns the module's most telling line of output, as a suffix for the reason of a failure.
func (w *lineWriter) last() string {
	if w.recent == "" {
		return ""
	}
	return ": " + w.recent
}
