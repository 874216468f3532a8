//go:build unix

package openfiles

import (
	"errors"
	"net"
	"syscall"
	"testing"
)

// numbered is a connection with a descriptor of the test's choice.
type numbered struct {
	net.Conn
	fd     uintptr
	closed bool
}

func (c *numbered) SyscallConn() (syscall.RawConn, error) { return rawConn{fd: c.fd}, nil }
func (c *numbered) Close() error                          { c.closed = true; return nil }

type rawConn struct {
	syscall.RawConn
	fd uintptr
}

func (c rawConn) Control(f func(uintptr)) error { f(c.fd); return nil }

func TestAdmit(t *testing.T) {
	for _, tt := range []struct {
		limit Limit
		use   Use
		first uintptr // the lowest descriptor that is refused
	}{
		{256, Client, 128}, {256, HTTP, 160}, {256, Outgoing, 192}, {256, Peer, 224},
		{64, Client, 32}, {4096, Client, 3584}, {100_000, Client, 98_976},
	} {
		below, at := &numbered{fd: tt.first - 1}, &numbered{fd: tt.first}
		if err := tt.limit.Admit(below, tt.use); err != nil || below.closed {
			t.Errorf("%+v: the descriptor below got %v", tt, err)
		}
		if err := tt.limit.Admit(at, tt.use); !errors.Is(err, syscall.EMFILE) || !at.closed {
			t.Errorf("%+v: got %v, want it closed with EMFILE", tt, err)
		}
	}
	if err := Limit(0).Admit(&numbered{fd: 1 << 20}, Client); err != nil {
		t.Errorf("without a limit: %v", err)
	}
}

func TestConnections(t *testing.T) {
	for limit, want := range map[Limit]int{0: 30_000, 100_000: 30_000, 1024: 760, 256: 78, 16: 1} {
		if got := limit.Connections(30_000); got != want {
			t.Errorf("limit %d: got %d, want %d", limit, got, want)
		}
	}
}
