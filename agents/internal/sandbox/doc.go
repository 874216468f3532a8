// Package sandbox runs WebAssembly modules that reach nothing of the world but what a [World] gives
// them.
//
// A module is a command of WASI preview 1.  It sees clocks, random numbers, and a standard output
// and error that go to a log.  There are no files, no network, no arguments and no environment.
// All else it asks for with the functions of the import module "pyro_cluster", which docs/agents.md
// describes.
//
// A [Sandbox] runs modules in this process.  A [Process] runs them in a child process, where a
// module that computes for long gets the processors only when nobody else wants them.  In this
// process it takes as much as a goroutine: Go's scheduler would share them fairly, and that is too
// much for a guest.  Both are a [Runner].
//
// A module is rewritten before it is compiled, so that it can be ended when its time is over.  In
// case that fails, the child process is killed later.  All modules of that process end with
// [ErrGone] then, as they do if it crashes.
package sandbox

import (
	"context"
	"fmt"
	"time"
)

// Runner runs modules.  It is safe for concurrent use.
type Runner interface {
	// Run runs a module from its start until it ends, or until ctx does.  The error is a *[Stop] if
	// the module did what it may not or failed, and otherwise it is no fault of the module.
	Run(ctx context.Context, v Visit, w World) (Outcome, error)
	Close() error
}

// World is what a module reaches.  Its methods are called one after the other.  An error that is a
// *[Stop] ends the module, any other is told to it.
type World interface {
	// Module returns the module.  It is asked for when the runner does not have it.
	Module(ctx context.Context) ([]byte, error)
	// Call calls a method of an object.  args is a JSON list, the result is JSON.
	Call(ctx context.Context, object, method string, args []byte) (result []byte, err error)
	// Save keeps a state with which the module would begin again.
	Save(ctx context.Context, state []byte) error
	// Leads returns nil if the module may go to a site.
	Leads(ctx context.Context, site string) error
	// Log gets a line that the module has written.
	Log(line string)
}

// Visit is what a module begins with.
type Visit struct {
	Hash   [32]byte // SHA-256 of the module
	About  []byte   // JSON, for the function about
	State  []byte
	Limits Limits
	// Alone gives the module a child process of its own.  So a caller finds out which module ends
	// the process, and the others are not disturbed.  A [Sandbox] does not look at it.
	Alone bool
}

// Limits bound a visit.
type Limits struct {
	Memory  int           // bytes
	Time    time.Duration // for which the module computes; waiting for the world does not count
	Calls   int           // of the World
	Message int           // bytes of a state, of the arguments of a call, and of a result
}

// Outcome is how a visit ended.
type Outcome struct {
	Then  Then
	Site  string        // where the module goes
	Wake  time.Duration // when it wants to be started again; 0 means when somebody calls it
	State []byte
	// Answer is JSON for the agent's caller; Refusal is an error in place of it.
	Answer  []byte
	Refusal string
}

// Then is what a module wants to do next.
type Then uint8

// What a module can want.
const (
	End  Then = iota // nothing more: it is done
	Go               // go to another site
	Stay             // be started again here
)

// Stop is why a module was ended.
type Stop struct{ Reason string }

func (s *Stop) Error() string { return s.Reason }

func stopf(format string, args ...any) *Stop { return &Stop{fmt.Sprintf(format, args...)} }
