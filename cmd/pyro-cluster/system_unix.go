//go:build unix

package main

import (
	"os"
	"syscall"
)

// passedSignals go on to the command of "lock" and "elect", beside those that ask for a stop.
var passedSignals = []os.Signal{syscall.SIGQUIT, syscall.SIGHUP, syscall.SIGUSR1, syscall.SIGUSR2}
