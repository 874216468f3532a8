package main

import (
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/cmd/pyro-cluster/outlet"
)

// asService prepares a command that others depend on for the loss of its terminal, and of the
// readers of its output.  The caller runs the function that it returns at the end.
//
// Go ends a program that writes to a closed pipe on standard output or error, unless SIGPIPE is
// caught (os/signal).  That is right for "ns list | head -1" and wrong for a node whose log goes to
// a journald that restarts.  Catching, unlike ignoring, is not inherited by the programs that this
// one starts.
func asService(cmd *cobra.Command) (flush func()) {
	nobody := make(chan os.Signal, 1)
	signal.Notify(nobody, syscall.SIGPIPE) // writes fail then, with EPIPE
	if !hasTerminal() {
		signal.Notify(nobody, syscall.SIGHUP) // operators send it by habit; changed files are read again without it
	}
	out := outlet.Start(cmd.OutOrStdout())
	cmd.SetOut(out)
	return out.Close
}

// stopSignals are those that ask for an orderly stop.  The end of the terminal is one, except for a
// program that was started by nohup.
func stopSignals() []os.Signal {
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if hasTerminal() && !signal.Ignored(syscall.SIGHUP) {
		signals = append(signals, syscall.SIGHUP)
	}
	return signals
}

// hasTerminal reports whether there is a terminal whose end would be told by SIGHUP.
func hasTerminal() bool {
	tty, err := os.OpenFile("/dev/tty", os.O_RDONLY|syscall.O_NOCTTY, 0)
	if err != nil {
		return false
	}
	tty.Close() // of a file that was only looked for
	return true
}
