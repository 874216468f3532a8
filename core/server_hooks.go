package core

import (
	"context"
	"crypto/tls"
	"log/slog"
	"maps"
	"net"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/traceback"
)

// ClientInfo describes a client whose connection has ended.
type ClientInfo struct {
	Peer      net.Addr
	TLS       *tls.ConnectionState // read-only; nil without TLS
	Principal string               // see [SetPrincipal]
}

// guard runs a hook, and logs its panic instead of crashing.
func (d *Daemon) guard(name string, f func()) {
	defer func() {
		if p := recover(); p != nil {
			d.panics.RecordAs(context.Background(), "panic in a hook", slog.String("hook", name),
				slog.Any("panic", p), slog.Any("stack", traceback.Stack(3)))
		}
	}()
	f()
}

// callFailed runs the hook CallFailed.
func (d *Daemon) callFailed(ctx context.Context, err error) {
	if f := d.opts.CallFailed; f != nil {
		d.guard("CallFailed", func() { f(ctx, err) })
	}
}

// annotated adds the daemon's annotations to those of a reply.
func (d *Daemon) annotated(ctx context.Context, own Annotations) (all Annotations) {
	d.guard("ReplyAnnotations", func() {
		for id, data := range d.opts.ReplyAnnotations(ctx) {
			if !isUserAnnotation(id) {
				continue
			}
			if all == nil {
				all = make(Annotations)
			}
			all[id] = data
		}
	})
	if all == nil {
		return own
	}
	maps.Copy(all, own)
	return all
}

// startHousekeeping calls Housekeeping from time to time until ctx ends.
func (d *Daemon) startHousekeeping(ctx context.Context) {
	if d.opts.Housekeeping == nil {
		return
	}
	d.running.Go(func() {
		tick := time.NewTicker(d.opts.HousekeepingInterval)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				d.runMarked(func() { d.guard("Housekeeping", func() { d.opts.Housekeeping(ctx) }) })
			case <-ctx.Done():
				return
			}
		}
	})
}

func (d *Daemon) observeConn(e ConnEvent) {
	if d.opts.Observer != nil {
		d.opts.Observer.ObserveConn(e)
	}
}
