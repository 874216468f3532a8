package broker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/sockerr"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/tcpdial"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

const (
	// probePeriod is the time before the first probe of a callback that has not answered, and between two probes
	// unless the first was silent.
	probePeriod = 5 * time.Second

	// closedAtOnce is how soon a probe must be closed to count. A later end may be a proxy's timeout for
	// a server that is only busy. HAProxy tries a dead server for 3 s.
	closedAtOnce = 5 * time.Second
)

var errTurnedAway = fmt.Errorf("the callback is gone: new connections to it have been refused or closed for %v", callbackGracePeriod)

// probers probe the programs for whose answers a node has been waiting for a while. There is one for each
// address, however many calls wait, because a busy multiplex server leaves every probe in its backlog.
// The zero value is ready, and its methods are safe for concurrent use.
type probers struct {
	mu  sync.Mutex // guards all, and the requests of each prober
	all map[probeTarget]*prober
}

// probeTarget is where a request has gone. The probes go to the same address, since DNS may fail
// meanwhile, or name another machine.
type probeTarget struct {
	host    string
	port    int
	address netip.AddrPort
}

type prober struct {
	requests map[*probedRequest]bool
	stop     context.CancelFunc
	running  sync.WaitGroup
}

// probedRequest is a request that waits for its answer.
type probedRequest struct {
	callback *core.Proxy
	cancel   context.CancelCauseFunc
	since    time.Time // of the first probe in the current series of those that were turned away
}

// whileAlive runs a request to a callback, and cancels it if the callback is gone. The request would not
// end by itself if a proxy has lost its server, and keeps the connection open.
func (f *fence) whileAlive(ctx context.Context, callback *core.Proxy, request func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	probed := make(chan struct{})
	probing := time.AfterFunc(probePeriod, func() {
		defer close(probed)
		uri := callback.URI()
		target, r := probeTarget{uri.Host, uri.Port, f.dials.Address()}, &probedRequest{callback: callback, cancel: cancel}
		f.probers.add(target, r, f.probeOptions)
		<-ctx.Done()
		f.probers.remove(target, r)
	})
	err := request(ctx)
	cancel(nil)
	if !probing.Stop() {
		<-probed
	}
	return err
}

// add has a request watched, and starts the prober of its target if there is none.
func (ps *probers) add(target probeTarget, r *probedRequest, opts core.ProxyOptions) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	p := ps.all[target]
	if p == nil {
		ctx, stop := context.WithCancel(tcpdial.WithAddress(context.Background(), target.address))
		p = &prober{requests: map[*probedRequest]bool{}, stop: stop}
		if ps.all == nil {
			ps.all = map[probeTarget]*prober{}
		}
		ps.all[target] = p
		p.running.Go(func() { ps.run(ctx, p, core.NewProxy(r.callback.URI(), opts)) })
	}
	p.requests[r] = true
}

// remove undoes add. The last request of a prober stops it, and waits for that.
func (ps *probers) remove(target probeTarget, r *probedRequest) {
	ps.mu.Lock()
	p := ps.all[target]
	delete(p.requests, r)
	isLast := len(p.requests) == 0
	if isLast {
		delete(ps.all, target)
	}
	ps.mu.Unlock()
	if isLast {
		p.stop()
		p.running.Wait()
	}
}

// run probes until ctx ends. The pause doubles after each silent probe, so that a call of a whole year
// leaves about 20 of them in a backlog.
func (ps *probers) run(ctx context.Context, p *prober, proxy *core.Proxy) {
	defer proxy.Close()
	for pause := probePeriod; ; {
		start := time.Now()
		err := probe(ctx, proxy)
		isSilent := err != nil && !sockerr.IsRefused(err) && time.Since(start) >= closedAtOnce
		ps.report(p, start, !isSilent && isTurnedAway(err))
		if isSilent {
			start, pause = time.Now(), 2*pause
		} else {
			pause = probePeriod
		}
		if !deadline.Sleep(ctx, time.Until(start.Add(pause))) {
			return
		}
	}
}

// report takes the result of a probe, and cancels the requests during which all probes have been turned
// away for callbackGracePeriod. That is longer than a drain, in which a live server turns them away too.
func (ps *probers) report(p *prober, start time.Time, isTurnedAway bool) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for r := range p.requests {
		switch {
		case !isTurnedAway || r.callback.IsDraining():
			r.since = time.Time{}
		case r.since.IsZero():
			r.since = start
		case time.Since(r.since) >= callbackGracePeriod:
			r.cancel(errTurnedAway)
		}
	}
}

// probe makes a new connection, and closes it again, since it occupies a thread of a stock server.
func probe(ctx context.Context, proxy *core.Proxy) error {
	ctx, cancel := context.WithTimeout(core.WithConnectTimeout(ctx, 0), reconnectTimeout)
	defer cancel()
	defer proxy.Release()
	return proxy.Ping(ctx)
}

// isTurnedAway reports whether a probe was refused, or closed without an answer. Nothing else
// counts: a busy stock server is silent, one without a free thread answers with a refusal, and other
// errors may be this node's own.
func isTurnedAway(err error) bool {
	isClosed := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || sockerr.IsReset(err) || sockerr.IsBrokenPipe(err)
	return sockerr.IsRefused(err) || isClosed
}
