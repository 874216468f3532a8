package main

import (
	"context"
	"os"
	"os/signal"
	"slices"
	"sync"
	"syscall"
)

// ignoredAtStart has the signals that this program was started to ignore: SIGHUP by nohup, SIGINT by
// a shell script's "&".  It is read before main catches any.  Go's runtime replaces the inherited
// action of all other signals, so those cannot be known.
var ignoredAtStart = slices.DeleteFunc([]os.Signal{syscall.SIGHUP, syscall.SIGINT}, func(s os.Signal) bool { return !signal.Ignored(s) })

// notifyUnlessIgnored is signal.Notify, but signals that were ignored at the start are ignored again:
// in this program, and so in the commands that it starts.
func notifyUnlessIgnored(c chan<- os.Signal, signals ...os.Signal) {
	for _, s := range signals {
		if slices.Contains(ignoredAtStart, s) {
			signal.Ignore(s)
		} else {
			signal.Notify(c, s)
		}
	}
}

// forwardedSignals returns the signals for the command of "lock" or "elect": those from stops, the
// passedSignals, and SIGTERM if ctx is canceled without a signal.  The caller runs stop at the end.
func forwardedSignals(ctx context.Context, stops <-chan os.Signal, onTerminal bool) (forwarded <-chan os.Signal, stop func()) {
	passed, out, done := make(chan os.Signal, 8), make(chan os.Signal), make(chan struct{}) // 8: signal.Notify drops what does not fit
	notifyUnlessIgnored(passed, passedSignals...)
	var wg sync.WaitGroup
	wg.Go(func() {
		for canceled := ctx.Done(); ; {
			var s os.Signal
			select {
			case s = <-stops:
			case s = <-passed:
			case <-canceled:
				canceled = nil
				if context.Cause(ctx) != context.Canceled {
					continue // by a signal, which arrives by itself
				}
				s = syscall.SIGTERM
			case <-done:
				return
			}
			if onTerminal && (s == syscall.SIGINT || s == syscall.SIGQUIT) {
				continue // the terminal has sent it to the command, too
			}
			select {
			case out <- s:
			case <-done:
				return
			}
		}
	})
	return out, func() {
		signal.Stop(passed)
		close(done)
		wg.Wait()
	}
}
