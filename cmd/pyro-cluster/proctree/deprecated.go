// Package proctree runs a command under a lease.
//
// Deprecated: This is a part of the command "pyro-cluster lock", and not a library.  It will not get
// new features.
package proctree

import (
	"os/exec"

	"github.com/pyro-cluster/pyro-cluster/internal/sys/proctree"
)

type (
	// Lease is what the command runs under.
	Lease = proctree.Lease
	// Options say how a command is run.
	Options = proctree.Options
	// Result says how a command ended.
	Result = proctree.Result
)

// ErrSupervisorEnded is the error of [Run] when the supervisor was killed.
var ErrSupervisorEnded = proctree.ErrSupervisorEnded

// Run runs cmd, and returns when it and all processes that it has started are gone.
func Run(cmd *exec.Cmd, opts Options) (Result, error) { return proctree.Run(cmd, opts) }
