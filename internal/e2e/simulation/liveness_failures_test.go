package simulation

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"syscall"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/tcpdial"
)

// failure is a way in which a new connection fails.  One of lookup and connect is set.
type failure struct {
	name    string
	lookup  func(ctx context.Context, host string) error
	connect tcpdial.Func
	errno   syscall.Errno // zero unless connect returns a number of the operating system
}

const (
	nxdomain     = "NXDOMAIN"
	dnsTimeout   = "DNS-is-silent"
	silentRelay  = "relay-is-silent"
	alertOfRelay = "relay-sends-TLS-alert"
	lastErrno    = 133 // the highest on Linux
)

// ownErrnos say that the dialing process lacks files, memory or ports.
var ownErrnos = []syscall.Errno{syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS, syscall.ENOMEM, syscall.EADDRNOTAVAIL}

func (f failure) isOfDNS() bool      { return f.lookup != nil }
func (f failure) isRelay() bool      { return slices.ContainsFunc(relayFailures(), f.is) }
func (f failure) is(g failure) bool  { return f.name == g.name }
func (f failure) isOwnLimit() bool   { return slices.Contains(ownErrnos, f.errno) }
func (f failure) isUnresolved() bool { return f.isOfDNS() && f.name != nxdomain }

// isOwnTrouble reports whether the failure may be entirely the fault of the watcher's machine.
func (f failure) isOwnTrouble() bool { return f.isOwnLimit() || f.isUnresolved() }

// turnsAway reports whether a new connection is refused, or closed at once without an answer.
func (f failure) turnsAway() bool {
	return f.name == "relay-closes" || f.name == "relay-resets" || f.errno == syscall.ECONNREFUSED
}

// allFailures generates the failures, so that none is missing because nobody has thought of it.
func allFailures() []failure {
	all := slices.Concat(dnsFailures(), relayFailures())
	all = append(all, failure{name: "unknown-error", connect: failWith(errors.New("something else"))})
	all = append(all, failure{name: "packets-are-lost", connect: func(ctx context.Context, network, _ string) (net.Conn, error) {
		<-ctx.Done()
		return nil, &net.OpError{Op: "dial", Net: network, Err: ctx.Err()}
	}})
	for errno := syscall.Errno(1); errno <= lastErrno; errno++ {
		name := fmt.Sprintf("errno-%d", int(errno))
		all = append(all, failure{name: name, errno: errno, connect: failWith(os.NewSyscallError("connect", errno))})
	}
	return all
}

func failWith(err error) tcpdial.Func {
	return func(_ context.Context, network, _ string) (net.Conn, error) {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
}

// dnsFailures has the forms that Go's resolver gives its errors.
func dnsFailures() []failure {
	answer := func(e net.DNSError) func(context.Context, string) error {
		return func(_ context.Context, host string) error {
			named := e
			named.Name = host
			return &named
		}
	}
	return []failure{
		{name: nxdomain, lookup: answer(net.DNSError{Err: "no such host", IsNotFound: true})},
		{name: "SERVFAIL", lookup: answer(net.DNSError{Err: "server misbehaving", IsTemporary: true})},
		{name: "REFUSED", lookup: answer(net.DNSError{Err: "server misbehaving"})},
		{name: "resolver-gives-up", lookup: answer(net.DNSError{Err: "i/o timeout", IsTimeout: true, IsTemporary: true})},
		{name: dnsTimeout, lookup: func(ctx context.Context, host string) error {
			<-ctx.Done()
			return &net.DNSError{Err: "i/o timeout", Name: host, UnwrapErr: ctx.Err(), IsTimeout: true, IsTemporary: true}
		}},
	}
}

// relayFailures are what a TCP proxy may do with a connection when it cannot reach its server.
func relayFailures() []failure {
	const fatalInternalError = "\x15\x03\x03\x00\x02\x02\x50"
	const errorPage = "HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\n\r\n"
	return []failure{
		{name: "relay-closes", connect: relay("", io.EOF)},
		{name: "relay-resets", connect: relay("", &net.OpError{Op: "read", Net: "tcp", Err: syscall.ECONNRESET})},
		{name: silentRelay, connect: relay("", nil)},
		{name: "relay-sends-garbage", connect: relay(errorPage, io.EOF)},
		{name: alertOfRelay, connect: relay(fatalInternalError, io.EOF)},
	}
}

// relay accepts a connection, sends the answer, and then fails reads with end.  A nil end leaves the
// connection open.
func relay(answer string, end error) tcpdial.Func {
	return func(_ context.Context, _, address string) (net.Conn, error) {
		remote, err := net.ResolveTCPAddr("tcp", address)
		silent, _ := net.Pipe()
		return &relayedConn{Conn: silent, answer: bytes.NewBufferString(answer), end: end, remote: remote}, err
	}
}

type relayedConn struct {
	net.Conn // provides deadlines and Close
	answer   *bytes.Buffer
	end      error
	remote   net.Addr
}

func (c *relayedConn) RemoteAddr() net.Addr        { return c.remote }
func (c *relayedConn) Write(b []byte) (int, error) { return len(b), nil }

func (c *relayedConn) Read(b []byte) (int, error) {
	switch {
	case c.answer.Len() > 0:
		return c.answer.Read(b)
	case c.end != nil:
		return 0, c.end
	}
	return c.Conn.Read(b)
}
