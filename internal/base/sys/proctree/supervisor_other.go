//go:build !linux

package proctree

import (
	"os/exec"
	"time"
)

func newSupervisor(cmd *exec.Cmd, s settings) (supervisor, error) { return newInProcess(cmd, s) }

var started = time.Now()

// monotonic reads a clock that is never stepped.
func monotonic() time.Duration { return time.Since(started) }
