//go:build unix

package main

import (
	"os"
	"syscall"
)

// passedSignals are forwarded to the command of "lock" and "elect", in addition to SIGINT and
// SIGTERM.
var passedSignals = []os.Signal{syscall.SIGQUIT, syscall.SIGHUP, syscall.SIGUSR1, syscall.SIGUSR2}
