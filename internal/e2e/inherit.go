package e2e

import (
	"os"
	"os/signal"
	"syscall"
)

// init sets what the programs that tests start inherit.
func init() {
	// Every go command gets the settings of "make build", so that nothing is compiled twice.
	os.Setenv("CGO_ENABLED", "0")
	os.Setenv("GOFLAGS", os.Getenv("GOFLAGS")+" -trimpath")
	// Tests stop programs with these signals, also in a run that nohup or the "&" of a script has
	// started.  An ignored signal stays ignored in a child; one that is handled here does not.
	for _, s := range []os.Signal{syscall.SIGHUP, syscall.SIGINT} {
		if signal.Ignored(s) {
			signal.Notify(make(chan os.Signal, 1), s)
		}
	}
}
