package broker

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
)

const (
	// ownerLease is how long a node may call a callback after it has made sure, with a read that a
	// majority confirmed, that it is the one to do so. Another node that takes over waits for
	// takeoverDelay, which is longer, before it begins. So two nodes never call at the same time (a
	// lease as in the Raft thesis, section 6.4.1; clocks only have to run at about the same speed).
	ownerLease    = 500 * time.Millisecond
	takeoverDelay = 650 * time.Millisecond
)

// fence lets a node call a callback only while it is sure to be the one to do so.
type fence struct {
	until    atomic.Pointer[time.Time] // the lease; nil if there was none yet
	inflight atomic.Int32              // calls under way; while there is one, nothing may be written without the lease
}

// call calls a callback, whose proxy has connections of fenced. The lease has to last until the
// call is written.
func (f *fence) call(ctx context.Context, callback *core.Proxy, method string, args ...any) error {
	f.inflight.Add(1)
	defer f.inflight.Add(-1)
	return callback.Call(ctx, method, nil, args...)
}

// leased reports whether this node can still rely on the last time it made sure.
func (f *fence) leased() bool {
	until := f.until.Load()
	return until != nil && time.Now().Before(*until)
}

// lease notes that at that time this node was the one to call.
func (f *fence) lease(at time.Time) {
	until := at.Add(ownerLease)
	f.until.Store(&until)
}

// fenced makes connections that do not take a call any more when the lease has ended: the process
// may have been stopped between confirm and the call, and another node calls by now.
func (f *fence) fenced(dial func(context.Context, string, string) (net.Conn, error)) func(context.Context, string, string) (net.Conn, error) {
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return &fencedConn{conn, f}, nil
	}
}

type fencedConn struct {
	net.Conn
	fence *fence
}

// SyscallConn lets the proxy look whether the other end has closed the connection.
func (c *fencedConn) SyscallConn() (syscall.RawConn, error) {
	if conn, ok := c.Conn.(syscall.Conn); ok {
		return conn.SyscallConn()
	}
	return nil, errors.ErrUnsupported
}

var errFenced = errors.New("events: the node may not be the callback's any more")

// Write looks as late as possible; what is left is the time between two instructions.
func (c *fencedConn) Write(b []byte) (int, error) {
	if c.fence.inflight.Load() > 0 && !c.fence.leased() {
		return 0, errFenced
	}
	return c.Conn.Write(b)
}
