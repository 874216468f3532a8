package main

import (
	"context"
	"errors"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/sockerr"
)

var errOutputClosed = errors.New("the reader of the output has ended")

// untilAbandoned returns a context that ends when the terminal is lost, or when abandon is called.  A load
// test then cleans up as after Ctrl-C.  The caller calls release once the reports are saved.
func untilAbandoned(ctx context.Context) (_ context.Context, abandon context.CancelCauseFunc, release func()) {
	ctx, abandon = context.WithCancelCause(ctx)
	stopHangup := func() {}
	if !signal.Ignored(syscall.SIGHUP) { // nohup ignores it
		ctx, stopHangup = signal.NotifyContext(ctx, syscall.SIGHUP)
	}
	// A closed pipe would end the program at once, and leave servers paused.  But SIGPIPE cannot end the
	// run either, because each write to a killed server raises it too.  So only watchedPipe does.
	brokenPipes := make(chan os.Signal, 1)
	signal.Notify(brokenPipes, syscall.SIGPIPE)
	return ctx, abandon, func() {
		signal.Stop(brokenPipes)
		stopHangup()
		abandon(nil)
	}
}

// watchedPipe is an output that abandons the run when its reader has ended.
type watchedPipe struct {
	out     io.Writer
	abandon context.CancelCauseFunc
}

// Write implements [io.Writer].
func (p watchedPipe) Write(b []byte) (int, error) {
	n, err := p.out.Write(b)
	if sockerr.IsBrokenPipe(err) {
		p.abandon(errOutputClosed)
	}
	return n, err
}
