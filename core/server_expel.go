package core

import (
	"context"
	"time"
)

// ExpelClients ends the connections of admitted clients that have lost their right to them, including
// those whose calls are forwarded.  It drains each as Shutdown would, so that a client with other
// credentials loses no call, and closes it after grace even if it is still busy.  It does not wait.
//
// selects is called once for each connection.  Its context is derived from ctx, and has the
// connection's [ConnValue], and a [CallInfo] that describes the client.
func (d *Daemon) ExpelClients(ctx context.Context, grace time.Duration, selects func(ctx context.Context) bool) {
	for _, c := range d.admitted() {
		info := CallInfo{Object: *c.namedObject.Load(), Peer: c.peer, TLS: c.tls, Principal: c.principal}
		if selects(&servedCall{Context: ctx, conn: c, info: info}) {
			c.dismiss()
			time.AfterFunc(grace, c.cut)
		}
	}
}

// admitted returns the connections that have passed their handshake.  What that has stored in them no
// longer changes, so other goroutines may read it.
func (d *Daemon) admitted() []*serverConn {
	d.mu.Lock()
	defer d.mu.Unlock()
	conns := make([]*serverConn, 0, len(d.conns))
	for c := range d.conns {
		if c.isAdmitted.Load() {
			conns = append(conns, c)
		}
	}
	return conns
}
