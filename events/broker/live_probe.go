package broker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/sockerr"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/tcpdial"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

const (
	// probePeriod is the time before the first probe of a callback that has not answered, and between two probes.
	probePeriod = 5 * time.Second

	// closedAtOnce is how soon a probe must be closed to count. A later end may be a proxy's timeout for
	// a server that is only busy. HAProxy tries a dead server for 3 s.
	closedAtOnce = 5 * time.Second
)

var errTurnedAway = fmt.Errorf("the callback is gone: new connections to it have been refused or closed for %v", callbackGracePeriod)

// whileAlive runs a request to a callback, and cancels it if the callback is gone. The request would not
// end by itself if a proxy has lost its server, and keeps the connection open.
func (f *fence) whileAlive(ctx context.Context, callback *core.Proxy, request func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	probed := make(chan struct{})
	probing := time.AfterFunc(probePeriod, func() {
		defer close(probed)
		if f.awaitDeath(ctx, callback) {
			cancel(errTurnedAway)
		}
	})
	err := request(ctx)
	cancel(nil)
	if !probing.Stop() {
		<-probed
	}
	return err
}

// awaitDeath probes a callback until ctx ends. It returns true as soon as all probes have been turned
// away for callbackGracePeriod. That is longer than a drain, in which a live server turns them away too.
func (f *fence) awaitDeath(ctx context.Context, callback *core.Proxy) bool {
	// The probes go to the address of the request. DNS may fail meanwhile, or name another machine.
	ctx = tcpdial.WithAddress(ctx, f.dials.Address())
	prober := core.NewProxy(callback.URI(), f.probeOptions)
	defer prober.Close()
	var since time.Time // of the first probe in the current series of those that were turned away
	for {
		start := time.Now()
		switch {
		case !isTurnedAway(ctx, prober) || callback.IsDraining():
			since = time.Time{}
		case since.IsZero():
			since = start
		case time.Since(since) >= callbackGracePeriod:
			return true
		}
		if !deadline.Sleep(ctx, time.Until(start.Add(probePeriod))) {
			return false
		}
	}
}

// isTurnedAway makes a new connection, and reports whether it was refused, or closed at once without an
// answer. Nothing else counts: a busy stock server is silent, one without a free thread answers with a
// refusal, and other errors may be this node's own.
func isTurnedAway(ctx context.Context, prober *core.Proxy) bool {
	ctx, cancel := context.WithTimeout(core.WithConnectTimeout(ctx, 0), reconnectTimeout)
	defer cancel()
	defer prober.Release() // An open connection occupies a thread of a stock server.
	start := time.Now()
	err := prober.Ping(ctx)
	isClosed := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || sockerr.IsReset(err) || sockerr.IsBrokenPipe(err)
	return sockerr.IsRefused(err) || (isClosed && time.Since(start) < closedAtOnce)
}
