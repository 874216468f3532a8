package transport

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// addressedConn is a connection of which only where it leads and whether it was closed matter.
type addressedConn struct {
	net.Conn
	address string
	closed  *atomic.Int32
}

func (c addressedConn) RemoteAddr() net.Addr { return tcpAddr(c.address) }
func (c addressedConn) Close() error         { c.closed.Add(1); return nil }

func tcpAddr(address string) net.Addr {
	return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(address))
}

func TestDialer(t *testing.T) {
	const name, ip = "node-1.test:9092", "192.0.2.1:9092"
	unresolved := &net.OpError{Op: "dial", Net: "tcp", Err: &net.DNSError{Err: "i/o timeout", Name: "node-1.test", IsTimeout: true}}
	refused := &net.OpError{Op: "dial", Addr: tcpAddr(ip), Err: errors.New("connection refused")}
	refusedElsewhere := &net.OpError{Op: "dial", Addr: tcpAddr("192.0.2.2:9092"), Err: refused.Err}
	type answer struct {
		after time.Duration
		err   error
	}
	const never = time.Hour
	tests := []struct {
		name        string
		known       bool
		byName, old answer
		took        time.Duration
		err         error
		closed      int32 // connections that lost
	}{
		{"nothing known", false, answer{50 * time.Millisecond, nil}, answer{}, 50 * time.Millisecond, nil, 0},
		{"nothing known, no name", false, answer{50 * time.Millisecond, unresolved}, answer{}, 50 * time.Millisecond, unresolved, 0},
		{"quick name", true, answer{50 * time.Millisecond, nil}, answer{0, nil}, 50 * time.Millisecond, nil, 0},
		{"slow name", true, answer{never, nil}, answer{time.Millisecond, nil}, stagger + time.Millisecond, nil, 0},
		{"name in the end", true, answer{time.Second, nil}, answer{never, nil}, time.Second, nil, 0},
		{"no name", true, answer{time.Millisecond, unresolved}, answer{time.Millisecond, nil}, 2 * time.Millisecond, nil, 0},
		{"no name after a while", true, answer{time.Second, unresolved}, answer{time.Minute, nil}, stagger + time.Minute, nil, 0},
		{"refused", true, answer{time.Millisecond, refused}, answer{0, nil}, time.Millisecond, refused, 0},
		{"refused after a while", true, answer{time.Second, refused}, answer{never, nil}, time.Second + stagger, refused, 0},
		{"refused at an old address", true, answer{time.Millisecond, refusedElsewhere}, answer{0, nil}, time.Millisecond, nil, 0},
		{"neither", true, answer{time.Millisecond, unresolved}, answer{time.Millisecond, refused}, 2 * time.Millisecond, unresolved, 0},
		{"old address refuses, name in the end", true, answer{time.Second, nil}, answer{0, refused}, time.Second, nil, 0},
		{"both at once", true, answer{stagger + time.Millisecond, nil}, answer{time.Millisecond, nil}, stagger + time.Millisecond, nil, 1},
	}
	for _, tc := range tests {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var closed atomic.Int32
				d := dialer{dial: func(ctx context.Context, _, address string) (net.Conn, error) {
					a := tc.byName
					if address == ip {
						a = tc.old
					}
					answersAt := time.Now().Add(a.after)
					select {
					case <-time.After(a.after):
					case <-ctx.Done():
					}
					// The clock decides, since select picks at random if both come in the same instant.
					if time.Now().Before(answersAt) {
						return nil, ctx.Err()
					}
					if a.err != nil {
						return nil, a.err
					}
					return addressedConn{nil, ip, &closed}, nil
				}}
				if tc.known {
					d.hints.noteOutbound(name, &Reply{}, tcpAddr(ip))
				}
				began := time.Now()
				var conn net.Conn
				err := d.Connect(t.Context(), name, "", greeter{accept: func(a attempt) error {
					conn = a.conn
					return nil
				}})
				if took := time.Since(began); took != tc.took || !errors.Is(err, tc.err) || (conn == nil) != (err != nil) {
					t.Errorf("got %v, %v after %v, want error %v after %v", conn, err, took, tc.err, tc.took)
				}
				synctest.Wait()
				if got := closed.Load(); got != tc.closed {
					t.Errorf("%d connections closed, want %d", got, tc.closed)
				}
			})
		})
	}
}

func TestHints(t *testing.T) {
	const name = "a.test:9092"
	var h hints
	inbound := func(incarnation uint64, source string) {
		h.noteInbound(&Hello{Address: name, History: []uint64{incarnation}}, tcpAddr(source))
	}
	outbound := func(incarnation uint64, at string) {
		h.noteOutbound(name, &Reply{History: []uint64{incarnation}}, tcpAddr(at))
	}
	for _, step := range []struct {
		what  string
		do    func()
		want  string
		moved bool
	}{
		{"a first connection", func() { inbound(1, "[2001:db8::1]:40000") }, "[2001:db8::1]:9092", false},
		{"a dial", func() { outbound(1, "192.0.2.1:9092") }, "192.0.2.1:9092", false},
		{"a connection through NAT", func() { inbound(1, "192.0.2.9:40000") }, "192.0.2.1:9092", false},
		{"a failure elsewhere", func() { h.forget(name, tcpAddr("192.0.2.9:9092")) }, "192.0.2.1:9092", false},
		{"a restart in place", func() { outbound(2, "192.0.2.1:9092") }, "192.0.2.1:9092", false},
		{"a second address", func() { outbound(2, "192.0.2.2:9092") }, "192.0.2.2:9092", false},
		{"a restart elsewhere", func() { inbound(3, "192.0.2.3:40000") }, "192.0.2.3:9092", false},
		{"a failure there", func() { h.forget(name, tcpAddr("192.0.2.3:9092")) }, "", false},
		{"a dial of the new process", func() { outbound(3, "192.0.2.4:9092") }, "192.0.2.4:9092", true},
	} {
		step.do()
		got, moved := h.get(name).address, !h.movedAt(name).IsZero()
		if got != step.want || moved != step.moved {
			t.Errorf("after %s: got %q, moved %v, want %q, %v", step.what, got, moved, step.want, step.moved)
		}
	}
}

// The search for a node that is down is bounded, and there is none for a node that was reached before.
func TestPeerServiceIsSpared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const name, service = "a.test:9092", "192.0.2.100:9092"
		unresolved := &net.DNSError{IsNotFound: true}
		d := dialer{dial: func(_ context.Context, _, address string) (net.Conn, error) {
			if address != service {
				return nil, unresolved
			}
			return addressedConn{address: service}, nil
		}}
		for _, want := range []int{serviceTries, 0} {
			got := 0
			err := d.Connect(t.Context(), name, service, greeter{accept: func(attempt) error {
				got++
				return errRefused
			}})
			if got != want || !errors.Is(err, unresolved) {
				t.Errorf("got %d connections and %v, want %d and the name's error", got, err, want)
			}
			d.hints.noteOutbound(name, &Reply{}, tcpAddr("192.0.2.1:9092"))
		}
	})
}

// A slow handshake lets other routes be tried, but is neither repeated nor cut short.
func TestSlowHandshake(t *testing.T) {
	const name, hinted, old = "a.test:9092", "192.0.2.1:9092", "192.0.2.2:9092"
	const slow = 2 * time.Second
	for what, test := range map[string]struct {
		inDNS      string // empty if the name's address refuses
		took       time.Duration
		handshakes int32
	}{
		"the name is right":            {hinted, slow, 1},
		"the name's address refuses":   {"", slow, 1},
		"the name's address is slower": {old, slowHandshake + slow, 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			var handshakes, closed atomic.Int32
			d := dialer{dial: func(_ context.Context, _, address string) (net.Conn, error) {
				if address == name {
					address = test.inDNS
				}
				if address == "" {
					return nil, errRefused
				}
				return addressedConn{nil, address, &closed}, nil
			}}
			d.hints.noteOutbound(name, &Reply{}, tcpAddr(hinted))
			shakeHands := func(ctx context.Context, a attempt) (net.Conn, *Reply, error) {
				handshakes.Add(1)
				if a.reached.String() == old {
					<-ctx.Done() // succeeds just too late
				} else {
					time.Sleep(slow)
				}
				return a.conn, nil, nil
			}
			began := time.Now()
			err := d.Connect(t.Context(), name, "", greeter{shakeHands, func(a attempt) error { return a.err }})
			synctest.Wait()
			took, open := time.Since(began), handshakes.Load()-closed.Load()
			if err != nil || took != test.took || handshakes.Load() != test.handshakes || open != 1 {
				t.Errorf("%s: got %v after %v and %d handshakes, with %d connections open", what, err, took, handshakes.Load(), open)
			}
		})
	}
}
