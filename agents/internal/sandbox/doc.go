// Package sandbox runs WebAssembly modules in isolation: a [World] is their only access to the
// outside.
//
// A module is a WASI preview 1 command.  It has clocks, random numbers, and a standard output and
// error that go to a log.  It has no files, network, arguments or environment.  For everything else
// it calls the functions of the import module "pyro_cluster", which examples/agents/README.md describes.
//
// There are two kinds of [Runner].  A [Sandbox] runs modules in this process, where each gets as
// much CPU as any goroutine.  A [Process] runs them in a child process, where a module that
// computes for long drops to idle priority.
//
// A module is instrumented before it is compiled, so that it can be interrupted at its time limit.
// If that fails, the child process is killed later.  All modules of that process then end with
// [ErrGone], as they do if it crashes.
package sandbox

import (
	"context"
	"fmt"
	"time"
)

// Runner runs modules.  It is safe for concurrent use.
type Runner interface {
	// Run runs a module from its start until it ends, or ctx does.  The error is a *[Stop] if the
	// module failed or exceeded a limit.  Any other error is not the module's fault.
	Run(ctx context.Context, v Visit, w World) (Outcome, error)
	Close() error
}

// World is a module's interface to the outside.  Its methods are called sequentially.  A *[Stop]
// error terminates the module; any other error is returned to it.
type World interface {
	// Module returns the module's code.  It is called only if the runner has not cached it.
	Module(ctx context.Context) ([]byte, error)
	// Call calls a method of an object.  args is a JSON list, the result is JSON.
	Call(ctx context.Context, object, method string, args []byte) (result []byte, err error)
	// Save commits a state from which the module can restart.
	Save(ctx context.Context, state []byte) error
	// Leads returns nil if the module may move to a site.
	Leads(ctx context.Context, site string) error
	// Log receives a line of the module's output.
	Log(line string)
}

// Visit is the input of one run of a module.
type Visit struct {
	Hash   [32]byte // SHA-256 of the module
	About  []byte   // JSON, for the function about
	State  []byte
	Limits Limits
	// Alone runs the module in a child process of its own.  That shows which module kills the
	// process, and protects the others.  A [Sandbox] ignores it.
	Alone bool
}

// Limits bound a visit.
type Limits struct {
	Memory  int           // bytes
	Time    time.Duration // compute time; waiting for the World does not count
	Calls   int           // calls of the World
	Message int           // bytes of a state, of the arguments of a call, and of a result
}

// Outcome is how a visit ended.
type Outcome struct {
	Then  Then
	Site  string        // destination, for Go
	Wake  time.Duration // delay before the restart, for Stay; 0 waits for a call
	State []byte
	// Answer is JSON for the agent's caller; Refusal is an error in place of it.
	Answer  []byte
	Refusal string
}

// Then is what a module wants to do next.
type Then uint8

// The next steps that a module can request.
const (
	End  Then = iota // the agent has finished
	Go               // move to another site
	Stay             // restart here later
)

// Stop is the reason why a module was terminated.
type Stop struct{ Reason string }

func (s *Stop) Error() string { return s.Reason }

func stopf(format string, args ...any) *Stop { return &Stop{fmt.Sprintf(format, args...)} }
