package peer

import (
	"context"
	"net"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/memberstats"
)

// PyroObject is the id of the object that the server of [Pyro] serves.
const PyroObject = "bench"

// pollTime is how long both ends poll before they sleep, as nodes do by default.
const pollTime = 50 * time.Microsecond

// PyroDefault is this project without nodes and without tuning: a group proxy (package failover) calls an
// ordinary Go value by name, and both ends have their default options.  The group has one member.
func PyroDefault() Peer {
	return Peer{Mux: true, Serve: serveDefault, Dial: dialGroup}
}

// Pyro is this project tuned for speed: package core at both ends, with a generated proxy and
// skeleton, and busy polling.  Calls are multiplexed on one connection.  Its Dynamic calls an
// ordinary Go value by name instead, and its Plain speaks the protocol of stock Pyro5.
//
// Its event broker is a single in-memory node, so events do not pass through a Raft log.
func Pyro() Peer {
	typed := Peer{Mux: true, Serve: serveTyped, Dial: dialTyped, ServeBroker: serveEvents, DialBroker: dialEvents}
	dynamic := typed
	dynamic.Serve, dynamic.Dial = serveDynamic, dialDynamic
	plain := typed
	plain.Mux, plain.Dial = false, dialPlain
	typed.Dynamic, typed.Plain = &dynamic, &plain
	return typed
}

func serveTyped(ctx context.Context, ln net.Listener, s *Service) error {
	return servePyro(ctx, ln, core.DaemonOptions{PollTime: pollTime}, benchServant(object{s}), expose.Options{})
}

func serveDynamic(ctx context.Context, ln net.Listener, s *Service) error {
	return servePyro(ctx, ln, core.DaemonOptions{PollTime: pollTime}, object{s}, objectOptions())
}

func serveDefault(ctx context.Context, ln net.Listener, s *Service) error {
	return servePyro(ctx, ln, core.DaemonOptions{Observer: &metered{memberstats.NewMeter()}}, object{s}, objectOptions())
}

// metered makes a daemon keep statistics, as naming.Serve does for the member of a group.
type metered struct{ meter *memberstats.Meter }

func (m *metered) Meter() *memberstats.Meter            { return m.meter }
func (m *metered) Method(_, _ string) core.CallObserver { return m }
func (*metered) ObserveCall(core.Observation)           {}
func (*metered) ObserveConn(core.ConnEvent)             {}

// objectOptions expose an object under the same names as the generated skeleton does.
func objectOptions() expose.Options {
	return expose.Options{
		Names:  map[string]string{"EchoString": "text", "EchoBytes": "blob"},
		Oneway: []string{"note"},
	}
}

func servePyro(ctx context.Context, ln net.Listener, daemon core.DaemonOptions, obj any, opts expose.Options) error {
	d, err := core.NewDaemon(ln, daemon)
	if err != nil {
		return err
	}
	if _, err := d.Register(PyroObject, obj, opts); err != nil {
		d.Close()
		return err
	}
	return d.Serve(ctx)
}

func objectURI(address string) (python.URI, error) {
	return python.ParseURI("PYRO:" + PyroObject + "@" + address)
}

func dialPyro(address string, plain bool) (*core.Proxy, error) {
	uri, err := objectURI(address)
	if err != nil {
		return nil, err
	}
	return core.NewProxy(uri, core.ProxyOptions{Serializer: "msgpack", Plain: plain, PollTime: pollTime}), nil
}

func dialTyped(_ context.Context, address string) (Conn, error) { return dialProxy(address, false) }

func dialPlain(_ context.Context, address string) (Conn, error) { return dialProxy(address, true) }

func dialProxy(address string, plain bool) (Conn, error) {
	proxy, err := dialPyro(address, plain)
	if err != nil {
		return nil, err
	}
	return typedConn{newBenchProxy(proxy), proxy}, nil
}

// typedConn calls through a generated proxy.
type typedConn struct {
	*benchProxy
	proxy *core.Proxy
}

func (c typedConn) Oneway(ctx context.Context, v int64) error { return c.Note(ctx, v) }
func (c typedConn) Flush(context.Context) error               { return nil } // the proxy flushes by itself
func (c typedConn) Close() error                              { return c.proxy.Close() }

func dialDynamic(_ context.Context, address string) (Conn, error) {
	proxy, err := dialPyro(address, false)
	if err != nil {
		return nil, err
	}
	return dynamicConn{proxy}, nil
}

func dialGroup(_ context.Context, address string) (Conn, error) {
	uri, err := objectURI(address)
	if err != nil {
		return nil, err
	}
	return dynamicConn{failover.New(PyroObject, failover.Static(uri), failover.Options{})}, nil
}

// dynamicConn calls by name, through a core.Proxy or a group proxy.
type dynamicConn struct {
	proxy interface {
		core.Caller
		CallOneway(ctx context.Context, method string, args ...any) error
	}
}

func (c dynamicConn) Add(ctx context.Context, a, b int64) (sum int64, err error) {
	err = c.proxy.Call(ctx, "add", &sum, a, b)
	return sum, err
}

func (c dynamicConn) EchoString(ctx context.Context, s string) (echo string, err error) {
	err = c.proxy.Call(ctx, "text", &echo, s)
	return echo, err
}

func (c dynamicConn) EchoBytes(ctx context.Context, p []byte) (echo []byte, err error) {
	err = c.proxy.Call(ctx, "blob", &echo, p)
	return echo, err
}

func (c dynamicConn) Oneway(ctx context.Context, v int64) error {
	return c.proxy.CallOneway(ctx, "note", v)
}

func (c dynamicConn) Flush(context.Context) error { return nil }

func (c dynamicConn) Received(ctx context.Context) (n int64, err error) {
	err = c.proxy.Call(ctx, "received", &n)
	return n, err
}

func (c dynamicConn) Close() error { return c.proxy.Close() }
