package main

import (
	"context"
	"os"
	"os/signal"
	"slices"
	"sync"
	"syscall"
)

// ignoredAtStart lists the signals that were ignored when this program started: SIGHUP under nohup,
// and SIGINT under a shell script's "&".  It is computed before main catches any signal.  For other
// signals the inherited action cannot be known, because Go's runtime replaces it.
var ignoredAtStart = slices.DeleteFunc([]os.Signal{syscall.SIGHUP, syscall.SIGINT}, func(s os.Signal) bool { return !signal.Ignored(s) })

// notifyUnlessIgnored is signal.Notify, except that it keeps ignoring the signals in ignoredAtStart.
// The commands that this program starts then ignore them too.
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
	// passed is buffered, because signal.Notify drops signals that do not fit.
	passed, out, done := make(chan os.Signal, 8), make(chan os.Signal), make(chan struct{})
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
					continue // a signal has canceled ctx, and arrives on its own channel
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
