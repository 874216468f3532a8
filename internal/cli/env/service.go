package env

import (
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/outlet"
)

// AsService lets a long-running command survive the loss of its terminal, and of the readers of its
// output.  The caller calls flush at the end.
//
// Go ends a program that writes to a closed pipe on standard output or error, unless SIGPIPE is
// caught (os/signal).  That is right for "ns list | head -1" and wrong for a node whose log goes to
// a journald that restarts.  Catching, unlike ignoring, is not inherited by the programs that this
// one starts.
func AsService(cmd *cobra.Command) (flush func()) {
	nobody := make(chan os.Signal, 1)
	signal.Notify(nobody, syscall.SIGPIPE) // writes fail then, with EPIPE
	if !HasTerminal() {
		signal.Notify(nobody, syscall.SIGHUP) // operators send it by habit; changed files are read again without it
	}
	out := outlet.Start(cmd.OutOrStdout())
	cmd.SetOut(out)
	return out.Close
}

// StopSignals are the signals that request a graceful shutdown.  The terminal's SIGHUP is one, except
// under nohup.
func StopSignals() []os.Signal {
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if HasTerminal() && !signal.Ignored(syscall.SIGHUP) {
		signals = append(signals, syscall.SIGHUP)
	}
	return signals
}

// HasTerminal reports whether the process has a controlling terminal.
func HasTerminal() bool {
	tty, err := os.OpenFile("/dev/tty", os.O_RDONLY|syscall.O_NOCTTY, 0)
	if err != nil {
		return false
	}
	tty.Close() // nothing was written
	return true
}
